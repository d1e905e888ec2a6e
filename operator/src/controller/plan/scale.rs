//! The StatefulSet's replica count, and scaling down. Pure.
//!
//! The desired size comes from the spec. Which pods may be removed follows from the Raft
//! configuration, never from counting pods or members.

use flower_api::ids::MemberId;

use super::{Facts, Hold, Step, Verdict, rollout, withdrawal};
use crate::{conditions::Reason, controller::observe::raft_view::RaftView, names::Ordinal};

/// Replicas of the StatefulSet: enough for the spec and for every member still in the
/// configuration. Without a leader, also enough for every existing claim, whose vote may be needed.
pub fn replicas(facts: Facts<'_>, view: Option<&RaftView>) -> u32 {
    let observed = facts.observed;
    let group = facts.cluster.group;
    let name = &facts.cluster.name;
    let needed: Option<Ordinal> = match view {
        Some(view) => view.ordinals.values().max().copied(),
        None => {
            let by_config = observed
                .reports()
                .filter_map(|(_, report)| report.configuration.as_ref())
                .flat_map(|configuration| configuration.members.values())
                .filter_map(|address| name.ordinal_of_address(group, address));
            by_config.chain(observed.claims.keys().copied()).max()
        }
    };
    let wanted = needed
        .map_or(0, |highest| highest + 1)
        .max(facts.cluster.replicas);
    // A recreated StatefulSet must keep the pods that it adopts.
    let running = observed.pods.keys().max().map_or(0, |highest| highest + 1);
    let current = observed.statefulset_replicas().unwrap_or(running);
    // A pod created while its claim is terminating would wait for a volume that is being deleted.
    (current..wanted)
        .find(|ordinal| {
            observed
                .claims
                .get(ordinal)
                .is_some_and(|claim| claim.terminating)
        })
        .unwrap_or(wanted)
}

/// Removes the voter of the highest ordinal that is no longer wanted, once its clients have left.
pub fn shrink(facts: Facts<'_>, view: &RaftView) -> Verdict {
    match next_removal(facts, view) {
        Err(verdict) => verdict,
        Ok((ordinal, _)) if withdrawal::is_releasing(facts, view, ordinal) => {
            let pod = facts.pod(ordinal);
            let message = format!("pod {pod} is releasing its clients before it is removed");
            Verdict::Block(Hold::new(Reason::Scaling, message))
        }
        Ok((ordinal, member)) => Verdict::Do(Step::Remove {
            ordinal,
            member,
            why: "scaling down",
        }),
    }
}

/// The voter that can be removed next, or what must happen first. A removed member learns of no
/// later leader, so leadership leaves all surplus pods before the first one goes.
pub(super) fn next_removal(
    facts: Facts<'_>,
    view: &RaftView,
) -> Result<(Ordinal, MemberId), Verdict> {
    let (voters, replicas) = (view.voters(), facts.cluster.replicas);
    let surplus = voters
        .iter()
        .filter_map(|id| Some((*view.ordinals.get(id)?, *id)))
        .filter(|(ordinal, _)| *ordinal >= replicas)
        .max();
    let (ordinal, member) = surplus.ok_or(Verdict::Pass)?;
    if voters.len() <= replicas as usize {
        return Err(Verdict::Wait(Hold::new(
            Reason::Scaling,
            format!(
                "pod {} remains a voter until the first {replicas} pods are all voters",
                facts.pod(ordinal),
            ),
        )));
    }
    if let Some(hold) = lasting_claims(facts) {
        return Err(replace_one_of_two(facts, view).unwrap_or(Verdict::Wait(hold)));
    }
    if let Some(hold) = current_pods(facts, view) {
        return Err(Verdict::Wait(hold));
    }
    if view.leader_ordinal >= replicas {
        let why = "the leader's pod is being removed";
        return Err(transfer(facts, view, why, |to| to < replicas));
    }
    if !view.carries_without(member) {
        return Err(Verdict::Block(Hold::new(
            Reason::WouldLoseQuorum,
            format!(
                "removing pod {} would lose the quorum; waiting for the other voters to catch up",
                facts.pod(ordinal)
            ),
        )));
    }
    Ok((ordinal, member))
}

/// A hold while a pod that stays has yet to restart, which the larger group bridges. If a surplus
/// voter is down, or only two are left, no restart is possible before the removal.
fn current_pods(facts: Facts<'_>, view: &RaftView) -> Option<Hold> {
    let (voters, replicas) = (view.voters(), facts.cluster.replicas);
    let is_surplus = |id: &MemberId| view.ordinals.get(id).is_some_and(|at| *at >= replicas);
    let is_down = |id: &MemberId| is_surplus(id) && !view.alive.contains(id);
    if voters.len() <= 2 || voters.iter().any(is_down) {
        return None;
    }
    let is_restarting = |at: &Ordinal| {
        let pod = facts.observed.pods.get(at);
        rollout::stale(facts, *at).is_some() || pod.is_none_or(|pod| pod.terminating)
    };
    let pod = facts.pod((0..replicas).find(is_restarting)?);
    let message = format!("scaling down waits until pod {pod} has restarted");
    Some(Hold::new(Reason::Scaling, message))
}

/// Of two voters, neither can restart. So the one whose claim was deleted leaves the group, and its
/// pod joins again with a new volume.
fn replace_one_of_two(facts: Facts<'_>, view: &RaftView) -> Option<Verdict> {
    let voters = view.voters();
    let placed = voters
        .iter()
        .filter_map(|id| Some((*view.ordinals.get(id)?, *id)));
    let (going, lasting): (Vec<_>, Vec<_>) =
        placed.partition(|(at, _)| rollout::claim_goes(facts, *at));
    let (&[(ordinal, member)], &[(other, _)]) = (&going[..], &lasting[..]) else {
        return None;
    };
    let why = "its volume claim was deleted";
    match member == view.leader {
        true => Some(transfer(facts, view, why, |to| to == other)),
        false => Some(Verdict::Do(Step::Remove {
            ordinal,
            member,
            why,
        })),
    }
}

/// A hold while a pod that stays is about to lose its volume. The surplus volumes may then be the only
/// ones that last.
pub(super) fn lasting_claims(facts: Facts<'_>) -> Option<Hold> {
    let ordinal = (0..facts.cluster.replicas).find(|at| rollout::claim_goes(facts, *at))?;
    let message = format!(
        "claim {} was deleted, so scaling down waits until its replacement has the data",
        facts.claim(ordinal)
    );
    Some(Hold::new(Reason::Scaling, message))
}

/// Transfers leadership to the voter with the least lag among the ordinals that `may` accepts,
/// preferring one that already runs the desired template.
pub fn transfer(
    facts: Facts<'_>,
    view: &RaftView,
    why: &'static str,
    may: impl Fn(Ordinal) -> bool,
) -> Verdict {
    let (skewed, fit): (Vec<_>, Vec<_>) = view
        .voters()
        .into_iter()
        .filter(|id| *id != view.leader && view.caught_up(*id))
        .filter_map(|id| Some((*view.ordinals.get(&id)?, id)))
        .filter(|(ordinal, _)| may(*ordinal))
        .filter(|(ordinal, _)| {
            let pod = facts.observed.pods.get(ordinal);
            pod.is_some_and(|pod| pod.ready && !pod.terminating)
        })
        .partition(|(ordinal, _)| has_wrong_clock(facts, *ordinal));
    let best = fit.into_iter().min_by_key(|(ordinal, id)| {
        let stale = rollout::stale(facts, *ordinal).is_some();
        (stale, view.lag(*id), *ordinal)
    });
    if let Some((ordinal, member)) = best {
        return Verdict::Do(Step::Transfer {
            ordinal,
            member,
            why,
        });
    }
    let obstacle = match skewed.iter().min() {
        Some((ordinal, _)) => format!(
            "the clock of pod {} disagrees with the other voters; correct it on the pod's host",
            facts.pod(*ordinal)
        ),
        None => "no other voter is ready and caught up".into(),
    };
    let leader = facts.pod(view.leader_ordinal);
    let message = format!("cannot transfer leadership from pod {leader} ({why}): {obstacle}");
    Verdict::Block(Hold::new(Reason::NoTransferTarget, message))
}

/// Whether a member would hand leadership back at once.
pub(super) fn has_wrong_clock(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let report = facts.observed.report(ordinal);
    (report.and_then(|report| report.health.as_ref())).is_some_and(|health| health.has_wrong_clock)
}
