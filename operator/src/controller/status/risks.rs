//! Risks to a cluster whose members all respond: full volumes, unsound state, unhealthy members
//! and shared Kubernetes nodes. Pure.

use std::collections::BTreeMap;

use flower_api::{integrity::divergence, report::health::FaultKind};

use super::Inputs;
use crate::{
    conditions::Reason,
    controller::plan::{space::SnapshotSpace, stranded},
    names::Ordinal,
};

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
        .disks()
        .filter(|(_, disk)| disk.free_bytes < disk.reserve_bytes)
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

/// A member that cannot catch up, because its snapshot does not fit.
pub(super) fn refused_snapshot(inputs: &Inputs<'_>) -> Option<String> {
    let mut ordinals = inputs.observed.nodes.keys();
    let ordinal = ordinals.find(|ordinal| stranded::is_stranded(inputs.observed, **ordinal))?;
    let pod = inputs.cluster.name.pod(inputs.cluster.group, *ordinal);
    Some(match &inputs.plan.hold {
        Some(hold) if hold.reason == Reason::SnapshotRefused => hold.message.clone(),
        _ => format!("pod {pod} has no room for the snapshot that it needs"),
    })
}

/// A warning about members that could not receive a snapshot if they needed one.
pub(super) fn no_room_for_snapshot(inputs: &Inputs<'_>) -> Option<String> {
    let Inputs {
        cluster, observed, ..
    } = inputs;
    let mut conditions = observed.status.conditions.iter();
    let earlier = conditions.find(|condition| condition.reason == Reason::NoRoomForSnapshot.name());
    let pods = Vec::from_iter(observed.disks().filter_map(|(ordinal, disk)| {
        let space = SnapshotSpace::of(observed, ordinal).filter(|_| observed.is_member(ordinal))?;
        let pod = cluster.name.pod(cluster.group, ordinal);
        // The log's file grows and shrinks, which must not switch the warning on and off.
        let margin = match earlier.is_some_and(|condition| condition.message.contains(&pod)) {
            true => disk.reserve_bytes / 2,
            false => 0,
        };
        (space.free_bytes < space.needed_bytes + margin).then_some(pod)
    }));
    let remedy = match cluster.capacity.auto_grow {
        Some(_) => "must wait for its volume to grow, or be replaced; raise spec.storage.size",
        None => "must be replaced; raise spec.storage.size or set spec.storage.autoGrow",
    };
    (cluster.replicas > 1 && !pods.is_empty()).then(|| {
        format!(
            "a snapshot may not fit beside the data on {}; if it does not, a member that falls too far behind {remedy}",
            pods.join(", ")
        )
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
"{count} of {total} voters run on node {host}, so losing that node loses the quorum; add nodes that spec.pod allows, then move the pods one at a time"))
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

/// A member that responds to the operator, but cannot serve. Catching up is no fault of the cluster.
pub(super) fn unhealthy_member(inputs: &Inputs<'_>) -> Option<String> {
    let faults = (inputs.observed.reports())
        .filter_map(|(ordinal, report)| Some((ordinal, report.fault()?)))
        .filter(|(_, fault)| fault.kind != FaultKind::Lagging);
    let messages = Vec::from_iter(faults.map(|(ordinal, fault)| {
        let pod = inputs.cluster.name.pod(inputs.cluster.group, ordinal);
        format!("pod {pod} is unhealthy: {}", fault.detail)
    }));
    (!messages.is_empty()).then(|| messages.join("; "))
}
