//! Membership changes: at most one at a time, and only after the previous one has committed. Pure.
//!
//! A member whose data is gone is removed *before* its successor is added. With n voters of which d
//! are lost, the group survives n − d − ⌊n/2⌋ − 1 more failures. Removing a lost voter first never
//! lowers that number (3 voters, 1 lost: 0 before, 0 after; 4 and 1: 0, then 1), and avoids a
//! period in which the quorum exceeds the live members.

use flower_api::{
    ids::MemberId,
    report::{Lifecycle, Report, StoredOwner},
};

use super::{Facts, Hold, Step, Verdict, catch_up, standby};
use crate::{
    conditions::Reason,
    controller::observe::{observed::NodeView, raft_view::RaftView},
    names::Ordinal,
};

/// Waits while a membership change is in progress, or while the leader is not in contact with a
/// majority. Even with a valid lease, it could not commit a new change then.
pub fn settled(view: &RaftView) -> Verdict {
    if view.configuration.is_joint() || !view.configuration.committed {
        return Verdict::Block(Hold::new(
            Reason::ConfigurationChanging,
            "a membership change is being committed",
        ));
    }
    let voters = view.voters();
    let together = voters.iter().filter(|id| view.alive.contains(id)).count();
    if together <= voters.len() / 2 {
        return Verdict::Block(Hold::new(
            Reason::WouldLoseQuorum,
            format!(
                "only {together} of {} voters are reachable; waiting for the others",
                voters.len()
            ),
        ));
    }
    Verdict::Pass
}

/// Removes a member whose data is known to be lost or unreadable: the pod at its address reports
/// that, or its volume is pinned to a deleted Kubernetes node. An unreachable pod is not enough.
pub fn replace(facts: Facts<'_>, view: &RaftView) -> Verdict {
    for (member, ordinal) in &view.ordinals {
        if *member == view.leader {
            continue;
        }
        let why = match facts.observed.report(*ordinal) {
            Some(report) => gone(report, *member),
            None if view.alive.contains(member) => None,
            None => gone_with_its_node(facts, *ordinal),
        };
        let Some(why) = why else {
            continue;
        };
        if view.voters().contains(member) && !view.carries_without(*member) {
            return Verdict::Block(Hold::new(
                Reason::WouldLoseQuorum,
                format!(
                    "member {member} in pod {} must be replaced ({why}); waiting for a majority of the remaining voters to catch up",
                    facts.pod(*ordinal)
                ),
            ));
        }
        return Verdict::Do(Step::Remove {
            ordinal: *ordinal,
            member: *member,
            why,
        });
    }
    Verdict::Pass
}

fn gone(report: &Report, member: MemberId) -> Option<&'static str> {
    if report.identity.lifecycle == Lifecycle::Broken {
        return Some("its data is unreadable");
    }
    match report.identity.member {
        Some(now) if now != member => Some("its volume was lost"),
        _ => None,
    }
}

/// The reason for abandoning a volume, if its Kubernetes node was deleted.
pub(super) fn gone_with_its_node(facts: Facts<'_>, ordinal: Ordinal) -> Option<&'static str> {
    let claim = facts.observed.claims.get(&ordinal)?;
    claim
        .gone_with
        .is_some()
        .then_some("the node that held its volume no longer exists")
}

/// Removes learners of ordinals that are no longer wanted.
pub fn drop_learners(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let surplus = view.learners().into_iter().find_map(|member| {
        let ordinal = *view.ordinals.get(&member)?;
        (ordinal >= facts.cluster.replicas).then_some((ordinal, member))
    });
    match surplus {
        Some((ordinal, member)) => Verdict::Do(Step::Remove {
            ordinal,
            member,
            why: "scaling down",
        }),
        None => Verdict::Pass,
    }
}

/// Promotes a learner that has caught up.
pub fn promote(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let mut behind = None;
    let voters = view.voters();
    let mut learners: Vec<(Ordinal, MemberId)> = view
        .learners()
        .into_iter()
        .filter_map(|id| Some((*view.ordinals.get(&id)?, id)))
        .collect();
    learners.sort_unstable();
    for (ordinal, member) in learners {
        if !view.caught_up(member) {
            behind.get_or_insert_with(|| lagging(facts, view, ordinal, member));
            continue;
        }
        let good = voters.iter().filter(|id| view.caught_up(**id)).count() + 1;
        if good <= voters.len().div_ceil(2) {
            return Verdict::Block(Hold::new(
                Reason::WouldLoseQuorum,
                format!(
                    "pod {} cannot be promoted until enough voters have caught up to form the larger quorum",
                    facts.pod(ordinal)
                ),
            ));
        }
        return Verdict::Do(Step::Promote { ordinal, member });
    }
    behind.map_or(Verdict::Pass, Verdict::Wait)
}

fn lagging(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal, member: MemberId) -> Hold {
    if let Some(progress) = catch_up::describe(facts, view, ordinal) {
        let message = format!("pod {} {progress}", facts.pod(ordinal));
        return Hold::new(Reason::LearnerBehind, message);
    }
    let how = match view.followers.get(&member) {
        Some(lag) => match &lag.image {
            Some(image) if image.total_bytes > 0 => format!(
                "snapshot transfer is {}% complete",
                image.sent_bytes.min(image.total_bytes) * 100 / image.total_bytes / 10 * 10
            ),
            Some(_) => "a snapshot is being sent".to_owned(),
            None if lag.matched.is_none() => "it has not responded to the leader yet".to_owned(),
            None => "it is receiving the log".to_owned(),
        },
        None => "replication has not started yet".to_owned(),
    };
    Hold::new(
        Reason::LearnerBehind,
        format!(
            "pod {} is catching up before promotion: {how}",
            facts.pod(ordinal)
        ),
    )
}

/// Adds a running pod that is not in the configuration as a learner. While the log is unpurged,
/// several learners catch up concurrently; if they need snapshots, they join one at a time.
pub fn join(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let learners = view.learners();
    let busy = learners
        .iter()
        .find(|id| view.alive.contains(id) && !view.caught_up(**id));
    for ordinal in 0..facts.cluster.replicas {
        let Some(member) = joinable(facts, view, ordinal) else {
            continue;
        };
        if view.purged > 0
            && let Some(busy) = busy
        {
            let at = view.ordinals.get(busy).copied().unwrap_or_default();
            return Verdict::Wait(Hold::new(
                Reason::CatchingUp,
                format!(
                    "pod {} will join after pod {} has caught up, because snapshots are sent one at a time",
                    facts.pod(ordinal),
                    facts.pod(at)
                ),
            ));
        }
        return Verdict::Do(Step::AddLearner { ordinal, member });
    }
    Verdict::Pass
}

fn joinable(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<MemberId> {
    let observed = facts.observed;
    if observed
        .pods
        .get(&ordinal)
        .is_none_or(|pod| pod.terminating)
        || observed
            .claims
            .get(&ordinal)
            .is_some_and(|claim| claim.terminating)
        || view.member_at(ordinal, None).is_some()
    {
        return None;
    }
    let identity = &observed.report(ordinal)?.identity;
    let fresh = matches!(
        identity.lifecycle,
        Lifecycle::Uninitialized | Lifecycle::Joining
    );
    let ours = identity.cluster.is_none() || identity.cluster == observed.status.cluster_id;
    identity
        .member
        .filter(|id| fresh && ours && !view.configuration.members.contains_key(id))
}

/// Marks the group as formed once all desired replicas are voters. After that, records each new
/// generation in the group before changing the application, a pod or a claim for it. Many changes
/// involve no other admin call, and a Kubernetes etcd restore would otherwise undo them.
pub fn form(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let cluster = facts.cluster;
    if !view.formed {
        // The source of a promoted standby has stopped, so one missing pod must not keep it waiting.
        let needed = match standby::promoted(facts.observed) {
            Some(status) if (cluster.group.0 as usize) < status.groups.len() => {
                cluster.replicas / 2 + 1
            }
            _ => cluster.replicas,
        };
        return match wanted_voters(facts, view) >= needed as usize {
            true => Verdict::Do(Step::MarkFormed),
            false => Verdict::Pass,
        };
    }
    let known =
        |owner: &StoredOwner| owner.uid == cluster.uid && owner.generation >= cluster.generation;
    match view.owner.as_ref().is_some_and(known) {
        true => Verdict::Pass,
        false => Verdict::Do(Step::NoteGeneration),
    }
}

/// The number of voters at the desired ordinals.
pub fn wanted_voters(facts: Facts<'_>, view: &RaftView) -> usize {
    view.voters()
        .iter()
        .filter(|id| {
            view.ordinals
                .get(id)
                .is_some_and(|ordinal| *ordinal < facts.cluster.replicas)
        })
        .count()
}

/// Reports missing members, as a fallback when no other rule applies.
pub fn missing(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let hold = (0..facts.cluster.replicas).find_map(|ordinal| {
        let message = absent(facts, view, ordinal)?;
        Some(match catch_up::describe(facts, view, ordinal) {
            Some(progress) => Hold::new(
                Reason::CatchingUp,
                format!("pod {} {progress}", facts.pod(ordinal)),
            ),
            None => Hold::new(Reason::WaitingForPods, message),
        })
    });
    hold.map_or(Verdict::Pass, Verdict::Wait)
}

fn absent(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<String> {
    let name = facts.pod(ordinal);
    let Some(pod) = facts.observed.pods.get(&ordinal) else {
        return Some(format!(
            "pod {name} has not been created (see the StatefulSet's events)"
        ));
    };
    if pod.terminating {
        return Some(format!("pod {name} is terminating and will be recreated"));
    }
    match facts.observed.nodes.get(&ordinal) {
        None => {
            let why = pod.waiting.as_deref().unwrap_or("it has not started");
            return Some(format!("pod {name} is not running: {why}"));
        }
        Some(NodeView::Unreachable { why }) => {
            return Some(format!("pod {name} is not responding ({why})"));
        }
        Some(NodeView::Reported(_)) => {}
    }
    let member = view.member_at(ordinal, facts.observed.member(ordinal));
    if !member.is_some_and(|id| view.voters().contains(&id)) {
        return Some(format!("pod {name} is not a voter yet"));
    }
    (!pod.ready).then(|| format!("pod {name} is not ready"))
}
