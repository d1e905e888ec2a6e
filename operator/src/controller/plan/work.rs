//! Everything that the planner has yet to do to the pods and volumes of a group, by the same rules
//! that choose its next step. Pure.

use super::{
    Facts, compaction,
    limits::Limits,
    replacement, resize, rollout,
    storage::{self, Remedy},
};
use crate::controller::observe::raft_view::RaftView;

/// One pending change of a pod or its volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::controller) struct PendingChange {
    pub pod: String,
    pub kind: WorkKind,
}

/// The texts are reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::controller) enum WorkKind {
    /// A pod of a new group.
    Creation,
    Hibernation,
    Wake,
    Addition,
    Removal,
    Resize,
    /// The restart of a working member.
    Restart(&'static str),
    /// Any other restart.
    Repair,
    Expansion,
    Replacement(&'static str),
    /// A change of the volume that cannot be made.
    Refusal(&'static str),
}

pub(super) fn remaining(
    facts: Facts<'_>,
    view: Option<&RaftView>,
    limits: &Limits,
) -> Vec<PendingChange> {
    let (observed, replicas) = (facts.observed, facts.cluster.replicas);
    let all = |kind| (0..replicas).map(|ordinal| (ordinal, kind)).collect();
    let mut work: Vec<_> = match observed.statefulset_replicas() {
        _ if facts.cluster.hibernated => {
            let pods = observed.pods.keys();
            pods.map(|at| (*at, WorkKind::Hibernation)).collect()
        }
        None if observed.pods.is_empty() => all(WorkKind::Creation),
        Some(0) => all(WorkKind::Wake),
        live => {
            let added = live.unwrap_or(replicas)..replicas;
            let added = added.map(|ordinal| (ordinal, WorkKind::Addition));
            let pods = observed.pods.keys().copied();
            let changed = pods.filter_map(|at| Some((at, of_pod(facts, view, limits, at)?)));
            added.chain(changed).collect()
        }
    };
    for (&ordinal, claim) in observed.claims.range(..replicas) {
        let kind = match (storage::obstacle(facts), storage::remedy(facts, claim)) {
            (Some(why), _) => WorkKind::Refusal(why),
            (_, Some(Remedy::Expansion)) => WorkKind::Expansion,
            (_, Some(Remedy::Replacement(why))) => {
                let obstacle = replacement::obstacle(facts).filter(|_| view.is_some());
                obstacle.map_or(WorkKind::Replacement(why), WorkKind::Refusal)
            }
            (None, None) => continue,
        };
        work.push((ordinal, kind));
    }
    let compacted = view.and_then(|view| compaction::candidate(facts, view));
    work.extend(compacted.map(|at| (at, WorkKind::Restart("its state file needs a compaction"))));
    let named = work.into_iter().map(|(ordinal, kind)| PendingChange {
        pod: facts.pod(ordinal),
        kind,
    });
    named.collect()
}

fn of_pod(facts: Facts<'_>, view: Option<&RaftView>, limits: &Limits, at: u32) -> Option<WorkKind> {
    if at >= facts.cluster.replicas {
        return Some(WorkKind::Removal);
    }
    match rollout::stale(facts, at) {
        Some(why) if limits.defers_template && limits.keeps(facts, at) => {
            Some(WorkKind::Restart(why))
        }
        Some(_) if view.is_none_or(|view| limits.is_repair(facts, view, at)) => {
            Some(WorkKind::Repair)
        }
        Some(why) => Some(WorkKind::Restart(why)),
        None => resize::is_pending(facts, at).then_some(WorkKind::Resize),
    }
}
