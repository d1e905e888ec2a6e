//! Volumes copied from another FlowerCluster. They stay untouched until the user requests a fork,
//! which turns exactly one of them into a new cluster. Pure.

use std::cmp::Reverse;

use flower_api::report::{CopiedData, Lifecycle, Report};

use super::{Facts, Hold, Step, Verdict, groups, rollout};
use crate::{
    conditions::Reason,
    controller::{observe::observed::Observed, validate::ValidatedCluster},
    crd::status::ForkStatus,
    labels::FORK,
    names::Ordinal,
};

/// Plans for a leaderless group whose volumes may be copies.
pub fn fork(facts: Facts<'_>) -> Verdict {
    let Facts {
        cluster, observed, ..
    } = facts;
    let has_members = observed
        .reports()
        .any(|(_, report)| report.identity.lifecycle == Lifecycle::Member);
    let Some((_, _, copy)) = copies(observed).next().filter(|_| !has_members) else {
        return Verdict::Pass;
    };
    if let Some(restart) = update_pods(facts) {
        return restart;
    }
    if !cluster.fork_requested {
        return hold(format!(
            "the volumes are copies from {} and stay offline to protect the source; to make them an independent cluster, run `kubectl annotate flower {} {FORK}={} -n {} --overwrite`",
            copy.source_address,
            cluster.name,
            cluster.path(),
            cluster.namespace
        ));
    }
    // Until group 0 is forked, the status may hold the source's cluster id.
    if !cluster.is_first_group() && observed.topology.registered.is_none() {
        return Verdict::Block(groups::waiting());
    }
    match saved(cluster, observed) {
        Some(saved) => resume(facts, saved),
        None => choose(facts),
    }
}

/// Chooses the most complete copy, once every volume has reported.
fn choose(facts: Facts<'_>) -> Verdict {
    let observed = facts.observed;
    if let Some(silent) = observed
        .claims
        .keys()
        .find(|ordinal| observed.report(**ordinal).is_none())
    {
        return hold(format!(
            "the fork is waiting for pod {} to respond, because its copy may be the most complete",
            facts.pod(*silent)
        ));
    }
    let best = copies(observed)
        .filter(|(ordinal, ..)| keeps_volume(observed, *ordinal))
        .max_by_key(|(ordinal, _, copy)| (copy.last_log, Reverse(*ordinal)))
        .and_then(|(ordinal, report, _)| {
            Some((
                ordinal,
                report.identity.member?,
                report.identity.cluster.clone(),
            ))
        });
    let Some((ordinal, member, source)) = best else {
        return hold("cannot fork: the claims of all copies are being deleted".to_owned());
    };
    if copies(observed).any(|(_, report, _)| report.identity.cluster != source) {
        return hold("cannot fork: the volumes are copies of different clusters; delete the unwanted claims and their pods".to_owned());
    }
    Verdict::Do(Step::SaveFork {
        ordinal,
        member,
        source,
    })
}

/// Forks the saved choice and never another copy, because the first may have accepted writes.
fn resume(facts: Facts<'_>, saved: &ForkStatus) -> Verdict {
    let member = saved.member;
    match (
        pending(facts.observed, saved),
        facts.observed.status.cluster_id.clone(),
    ) {
        (Some(ordinal), Some(cluster)) => Verdict::Do(Step::Fork {
            ordinal,
            member,
            cluster,
        }),
        _ => hold(format!(
            "waiting for the forked member {member} to start; if its volume is lost, remove the {FORK} annotation and add it again to fork another copy"
        )),
    }
}

/// The pod of the chosen copy, while it has not been forked.
fn pending(observed: &Observed, saved: &ForkStatus) -> Option<Ordinal> {
    // One volume restored into several claims gives them all the same member id.
    let identity = &observed.report(saved.ordinal)?.identity;
    let chosen = identity.copy.is_some() && identity.member == Some(saved.member);
    (chosen && !saved.completed).then_some(saved.ordinal)
}

/// Lets a changed template, such as a newer image, reach pods that hold copies.
fn update_pods(facts: Facts<'_>) -> Option<Verdict> {
    if let restart @ Verdict::Do(_) = rollout::stuck(facts, None) {
        return Some(restart);
    }
    let observed = facts.observed;
    copies(observed)
        .map(|(ordinal, ..)| ordinal)
        .filter(|ordinal| keeps_volume(observed, *ordinal))
        .find_map(|ordinal| {
            Some(Verdict::Do(Step::RestartPod {
                ordinal,
                why: rollout::stale(facts, ordinal)?,
                uid: observed.pods.get(&ordinal)?.uid.clone(),
                evict: false,
            }))
        })
}

/// Whether a node holds a copy of this cluster or of the one that it was forked from.
pub(super) fn is_replaceable(facts: Facts<'_>, report: &Report) -> bool {
    let id = &report.identity.cluster;
    let forked = saved(facts.cluster, facts.observed).is_some_and(|fork| fork.source == *id);
    report.identity.copy.is_some() && (forked || *id == facts.observed.status.cluster_id)
}

/// The fork record for the next status. Removing the annotation drops it, and so allows another
/// fork, only when every volume has reported and none is the forked one.
pub fn fork_status(
    cluster: &ValidatedCluster,
    observed: &Observed,
    has_leader: bool,
) -> Option<ForkStatus> {
    let mut fork = saved(cluster, observed)?.clone();
    fork.completed |= has_leader;
    let lost = pending(observed, &fork).is_none()
        && observed.claims.keys().all(|ordinal| {
            observed
                .report(*ordinal)
                .is_some_and(|report| report.identity.lifecycle != Lifecycle::Member)
        });
    (cluster.fork_requested || !lost).then_some(fork)
}

/// This object's fork record. One that was copied along with the status names another object.
fn saved<'a>(cluster: &ValidatedCluster, observed: &'a Observed) -> Option<&'a ForkStatus> {
    let fork = observed.group(cluster.group)?.fork.as_ref()?;
    (fork.target == cluster.path()).then_some(fork)
}

fn copies(observed: &Observed) -> impl Iterator<Item = (Ordinal, &Report, &CopiedData)> {
    observed
        .reports()
        .filter_map(|(ordinal, report)| Some((ordinal, report, report.identity.copy.as_ref()?)))
}

fn keeps_volume(observed: &Observed, ordinal: Ordinal) -> bool {
    observed
        .claims
        .get(&ordinal)
        .is_some_and(|claim| !claim.terminating)
}

fn hold(message: String) -> Verdict {
    Verdict::Block(Hold::new(Reason::CopiedVolumes, message))
}
