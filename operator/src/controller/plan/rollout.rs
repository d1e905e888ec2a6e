//! Rolling restarts, one pod at a time. Pure.
//!
//! The order is broken pods, learners, unready voters, followers by descending lag, and finally the
//! leader after a leadership transfer. A healthy voter is restarted only while every other desired
//! member is healthy, or is caught up and awaiting its own restart. The previously restarted member
//! must therefore be back.

use flower_api::{ids::MemberId, report::Lifecycle};

use super::{
    Facts, Hold, Step, Verdict, catch_up, compaction, expansion, limits::Limits, resize, scale,
    standby,
};
use crate::{conditions::Reason, controller::observe::raft_view::RaftView, names::Ordinal};

/// Advice for a group with one voter.
const ONLY_COPY: &str = "no other member has the data; set spec.replicas to 3 to replicate it first, or save it with `flower export`";
/// Advice for a group without a leader.
const NO_LEADER: &str = "there is no leader and this member may be needed to elect one; the volume will be replaced once the others have a leader";
/// Advice when the other voters are not a majority.
const NEEDED: &str =
    "the other healthy voters are not a majority; the volume will be replaced once they are";

/// The reason a pod needs a restart, if any.
pub fn stale(facts: Facts<'_>, ordinal: Ordinal) -> Option<&'static str> {
    let pod = facts.observed.pods.get(&ordinal)?;
    if pod.terminating {
        return None;
    }
    if let Some(why) = resize::needs_restart(facts, ordinal) {
        return Some(why);
    }
    if let Some(wanted) = facts.observed.restarted_at()
        && pod.restarted_at.as_deref() != Some(wanted)
    {
        return Some("a restart was requested");
    }
    claim_goes(facts, ordinal)
        .then_some("its volume claim was deleted")
        .or_else(|| expansion::needs_restart(facts, ordinal))
        .or_else(|| compaction::needs_restart(facts, ordinal))
}

/// Restarts a pod that cannot start, because it has an old template or its claim is gone. It is not
/// participating, so this is harmless. However, if the restart would delete its volume, the pod is
/// kept while its vote is or may soon be needed.
pub fn stuck(facts: Facts<'_>, view: Option<&RaftView>) -> Verdict {
    stuck_within(facts, view, &Limits::default())
}

pub(super) fn stuck_within(facts: Facts<'_>, view: Option<&RaftView>, limits: &Limits) -> Verdict {
    let mut kept = None;
    for (ordinal, pod) in &facts.observed.pods {
        if pod.terminating || pod.running || facts.observed.report(*ordinal).is_some() {
            continue;
        }
        let orphaned = !pod.started && !facts.observed.claims.contains_key(ordinal);
        let why = match stale(facts, *ordinal).filter(|_| !limits.keeps(facts, *ordinal)) {
            Some(why) => why,
            None if orphaned => "its volume claim no longer exists",
            None => continue,
        };
        let way_out = match view {
            None => Some(NO_LEADER),
            Some(view) => needed(facts, view, *ordinal).then_some(NEEDED),
        };
        let bound = facts
            .observed
            .claims
            .get(ordinal)
            .is_some_and(|claim| claim.volume.is_some() || claim.capacity.is_some());
        if let Some(way_out) =
            way_out.filter(|_| claim_goes(facts, *ordinal) && (bound || pod.started))
        {
            kept.get_or_insert_with(|| keep(facts, *ordinal, way_out));
            continue;
        }
        return Verdict::Do(Step::RestartPod {
            ordinal: *ordinal,
            uid: pod.uid.clone(),
            evict: false,
            why,
        });
    }
    kept.map_or(Verdict::Pass, Verdict::Wait)
}

/// In a group without a leader, restarts an unready pod whose image is neither the wanted one nor the
/// last that worked. If it takes part in elections, every other pod must do so too.
pub(super) fn abandoned(facts: Facts<'_>, limits: &Limits) -> Verdict {
    let observed = facts.observed;
    let takes_part = |at: Ordinal| {
        observed.pods.get(&at).is_some_and(|pod| !pod.terminating)
            && (observed.report(at)).is_some_and(|one| one.identity.lifecycle != Lifecycle::Broken)
    };
    let is_complete = (0..facts.cluster.replicas).all(takes_part);
    let known = [Some(&facts.cluster.image), observed.status.image.as_ref()];
    let step = observed.pods.iter().find_map(|(&ordinal, pod)| {
        let why = stale(facts, ordinal)?;
        let is_abandoned = pod.image.is_some() && !known.contains(&pod.image.as_ref());
        let is_kept = limits.keeps(facts, ordinal) || claim_goes(facts, ordinal);
        let is_spare = is_complete || !takes_part(ordinal);
        (is_abandoned && !pod.ready && is_spare && !is_kept).then(|| Step::RestartPod {
            ordinal,
            uid: pod.uid.clone(),
            evict: false,
            why,
        })
    });
    step.map_or(Verdict::Pass, Verdict::Do)
}

/// Whether the pod's claim is terminating. The claim and its data last only as long as the pod.
pub(super) fn claim_goes(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let claim = facts.observed.claims.get(&ordinal);
    claim.is_some_and(|claim| claim.terminating)
}

/// Whether the other voters lack a majority without this pod. A voter counts only if it is caught
/// up, not terminating, and responded in this reconciliation, because the leader is slow to notice
/// one that has just stopped.
pub(super) fn needed(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> bool {
    let voters = view.voters();
    let member = view.member_at(ordinal, facts.observed.member(ordinal));
    let others = facts.observed.reports().filter(|(at, report)| {
        let pod = facts.observed.pods.get(at);
        let votes = |id: MemberId| voters.contains(&id) && view.caught_up(id);
        *at != ordinal
            && pod.is_some_and(|pod| !pod.terminating)
            && report.identity.member.is_some_and(votes)
    });
    member.is_some_and(|id| voters.contains(&id)) && others.count() <= voters.len() / 2
}

/// The hold for a pod whose restart would delete its volume, with advice on saving the data.
fn keep(facts: Facts<'_>, ordinal: Ordinal, way_out: &str) -> Hold {
    let (pod, claim) = (facts.pod(ordinal), facts.claim(ordinal));
    let volume = facts.observed.claims.get(&ordinal);
    let volume = volume.and_then(|claim| claim.volume.as_ref()).map_or_else(
        || "its PersistentVolume".to_owned(),
        |name| format!("PersistentVolume {name}"),
    );
    Hold::new(
        Reason::ClaimDeletedInUse,
        format!(
            "claim {claim} was deleted, so restarting pod {pod} would destroy its volume: {way_out}. To protect the data meanwhile, set the reclaim policy of {volume} to Retain",
        ),
    )
}

/// The next pod of a rollout.
pub fn next(facts: Facts<'_>, view: &RaftView) -> Verdict {
    next_within(facts, view, &Limits::default())
}

pub(super) fn next_within(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    let mut candidates: Vec<Candidate> = facts
        .observed
        .pods
        .keys()
        .filter_map(|ordinal| Candidate::of(facts, view, *ordinal))
        .filter(|one| limits.allows_restart(facts, view, one.ordinal))
        // A pod that is about to be removed keeps its vote for the restarts of the others.
        .filter(|one| one.ordinal < facts.cluster.replicas)
        .collect();
    // A promoted standby serves before it risks a working pod on a new template.
    if !view.formed && standby::promoted(facts.observed).is_some() {
        candidates.retain(|candidate| facts.observed.report(candidate.ordinal).is_none());
    }
    candidates.sort_by_key(|one| one.rank);
    let Some(candidate) = candidates.first() else {
        return Verdict::Pass;
    };
    let voter = candidate.member.filter(|id| view.voters().contains(id));
    let healthy_voter = voter.filter(|id| view.alive.contains(id));
    if let Some(id) = healthy_voter {
        if let Some(hold) = others(facts, view, candidate.ordinal) {
            return Verdict::Wait(hold);
        }
        let alone = view.voters().len() == 1;
        if alone && claim_goes(facts, candidate.ordinal) {
            return Verdict::Block(keep(facts, candidate.ordinal, ONLY_COPY));
        }
        if !alone && !view.quorum_while_away(id) {
            return Verdict::Block(Hold::new(
                Reason::WouldLoseQuorum,
                format!(
                    "restarting pod {} would lose the quorum; waiting for the other voters to catch up",
                    facts.pod(candidate.ordinal)
                ),
            ));
        }
        if id == view.leader && !alone {
            return scale::transfer(facts, view, "the leader's pod needs a restart", |_| true);
        }
    }
    if claim_goes(facts, candidate.ordinal) && needed(facts, view, candidate.ordinal) {
        return Verdict::Block(keep(facts, candidate.ordinal, NEEDED));
    }
    let ready = facts
        .observed
        .pods
        .get(&candidate.ordinal)
        .is_some_and(|pod| pod.ready);
    Verdict::Do(Step::RestartPod {
        ordinal: candidate.ordinal,
        uid: candidate.uid.clone(),
        evict: ready,
        why: candidate.why,
    })
}

#[derive(Debug)]
struct Candidate {
    ordinal: Ordinal,
    uid: String,
    member: Option<MemberId>,
    why: &'static str,
    rank: (u8, u64, Ordinal),
}

impl Candidate {
    fn of(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<Self> {
        let why = stale(facts, ordinal)?;
        let pod = facts.observed.pods.get(&ordinal)?;
        let member = view.member_at(ordinal, facts.observed.member(ordinal));
        // Unready pods go first. The disruption budget already counts them as unavailable, and
        // would refuse to evict a ready pod.
        let ready = if pod.ready { 2 } else { 0 };
        let (class, lag) = match member {
            None => (0, 0),
            Some(id) if id == view.leader => (3 + ready, 0),
            Some(id) if !view.alive.contains(&id) => (0, 0),
            Some(id) if !view.voters().contains(&id) => (1, 0),
            Some(id) => (2 + ready, view.lag(id)),
        };
        Some(Self {
            ordinal,
            uid: pod.uid.clone(),
            member,
            why,
            rank: (class, u64::MAX - lag, ordinal),
        })
    }
}

/// Whether an unready pod follows the leader and is due for a restart that may fix it, as when it
/// has too little CPU. Uses the pod's own report, because the leader is slow to notice a member
/// that has just stopped.
fn awaits_cure(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> bool {
    let report = facts.observed.report(ordinal);
    let follows =
        report.is_some_and(|one| one.leader == Some(view.leader) && one.term == view.term);
    follows && stale(facts, ordinal).is_some()
}

/// A hold if another member's state forbids restarting a healthy one.
fn others(facts: Facts<'_>, view: &RaftView, target: Ordinal) -> Option<Hold> {
    let voters = view.voters();
    (0..facts.cluster.replicas)
        .filter(|ordinal| *ordinal != target)
        .find_map(|ordinal| {
            let pod = facts.observed.pods.get(&ordinal);
            let member = view.member_at(ordinal, facts.observed.member(ordinal));
            let what = match (pod, member) {
                (None, _) => "has not been created (see the StatefulSet's events)",
                (Some(pod), _) if pod.terminating => "is terminating",
                // The lag of a pod that awaits its restart is checked below.
                (Some(pod), _) if !pod.ready && !awaits_cure(facts, view, ordinal) => {
                    "is not ready"
                }
                (_, None) => "is not a member yet",
                (_, Some(id)) if !voters.contains(&id) => "is not a voter yet",
                (_, Some(id)) if !view.caught_up(id) => "has not caught up",
                _ => return None,
            };
            let what = catch_up::describe(facts, view, ordinal).unwrap_or_else(|| what.to_owned());
            let cause = pod.and_then(|pod| pod.waiting.as_ref());
            let cause = cause.map_or(String::new(), |cause| format!(": {cause}"));
            Some(Hold::new(
                Reason::MemberUnhealthy,
                format!(
                    "the restart of pod {} is waiting for pod {}, which {what}{cause}",
                    facts.pod(target),
                    facts.pod(ordinal)
                ),
            ))
        })
}
