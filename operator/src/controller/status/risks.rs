//! Risks to a cluster whose members all respond: full volumes, unsound state and shared Kubernetes
//! nodes. Pure.

use std::collections::BTreeMap;

use flower_api::integrity::divergence;

use super::Inputs;
use crate::{conditions::Reason, names::Ordinal};

/// Volumes with less free space than their reserve.
pub(crate) struct FullVolumes {
    /// The leader's volume is full, or those with space are not a majority.
    pub writes_refused: bool,
    /// Describes the full volumes and the remedy.
    pub message: String,
}

pub(crate) fn full_volumes(inputs: &Inputs<'_>) -> Option<FullVolumes> {
    let full: Vec<Ordinal> = inputs
        .observed
        .reports()
        .filter(|(_, report)| {
            report.disk.capacity_bytes > 0 && report.disk.free_bytes < report.disk.reserve_bytes
        })
        .map(|(ordinal, _)| ordinal)
        .collect();
    if full.is_empty() {
        return None;
    }
    let writes_refused = inputs.view.is_some_and(|view| {
        let voters = view.voters();
        let with_space = voters
            .iter()
            .filter_map(|id| view.ordinals.get(id))
            .filter(|ordinal| !full.contains(ordinal));
        full.contains(&view.leader_ordinal) || with_space.count() <= voters.len() / 2
    });
    let cluster = inputs.cluster;
    let claims: Vec<String> = full
        .iter()
        .map(|ordinal| cluster.name.claim(cluster.group, *ordinal))
        .collect();
    let effect = if writes_refused {
        "all mutations are refused, including deletes"
    } else {
        "mutations will be refused if the leader or a majority runs out of space"
    };
    let message = format!(
        "volume full ({}): {effect}. Raise spec.storage.size above the claims' capacity if their StorageClass allows expansion; otherwise move to a larger cluster with `flower export` and `flower import`",
        claims.join(", ")
    );
    Some(FullVolumes {
        writes_refused,
        message,
    })
}

/// A warning if losing one Kubernetes node would lose the quorum of a replicated group.
pub(crate) fn colocated_voters(inputs: &Inputs<'_>) -> Option<String> {
    let view = inputs.view?;
    let voters = view.voters();
    let mut hosts = BTreeMap::<&str, usize>::new();
    for ordinal in voters.iter().filter_map(|id| view.ordinals.get(id)) {
        if let Some(host) = inputs
            .observed
            .pods
            .get(ordinal)
            .and_then(|pod| pod.host.as_deref())
        {
            *hosts.entry(host).or_default() += 1;
        }
    }
    let (host, count) = hosts.into_iter().max_by_key(|(_, count)| *count)?;
    let total = voters.len();
    (count > 1 && total - count <= total / 2).then(|| format!(
"{count} of {total} voters run on node {host}, so losing that node loses the quorum; add nodes or adjust spec.pod.affinity, then move the pods one at a time"))
}

/// Members whose states differ, or else a damaged state file.
pub(crate) fn unsound_state(inputs: &Inputs<'_>) -> Option<(Reason, String)> {
    let reports: Vec<_> = inputs
        .observed
        .reports()
        .map(|(_, report)| report)
        .collect();
    if let Some(difference) = divergence(&reports) {
        let message = format!(
            "{difference}. No member is replaced, because it is unknown which is right; see the FlowerStatesDiffer runbook"
        );
        return Some((Reason::StatesDiffer, message));
    }
    reports.iter().find_map(|report| {
        let (pod, why) = (&report.identity.name, &report.damage()?.why);
        let message = format!("the state file of pod {pod} is damaged: {why}");
        Some((Reason::StorageDamaged, message))
    })
}
