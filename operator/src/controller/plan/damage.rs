//! Replacement of members whose state file is damaged. Pure.
//!
//! A damaged member still votes, and most of its data is intact. It is therefore given up only when
//! the others have shown that they hold a sound copy. Only its membership is removed here;
//! `volumes::wipe` then deletes its claim.

use flower_api::{ids::MemberId, integrity::Damage};

use super::{Facts, Hold, Step, Verdict, limits::Limits, space, storage};
use crate::{conditions::Reason, controller::observe::raft_view::RaftView, names::Ordinal};

/// The damage that the member at this ordinal reports.
pub(super) fn of(facts: Facts<'_>, ordinal: Ordinal) -> Option<&Damage> {
    facts.observed.report(ordinal)?.damage()
}

/// Removes one damaged member, or says what that waits for.
pub(super) fn replace(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    let mut hold = None;
    for (&member, &ordinal) in &view.ordinals {
        let is_current = facts.observed.member(ordinal) == Some(member);
        let Some(damage) = of(facts, ordinal).filter(|_| is_current) else {
            continue;
        };
        let successor = limits.successor_obstacle(ordinal);
        let Some(obstacle) = obstacle(facts, view, member, damage).or(successor.as_deref()) else {
            return Verdict::Do(Step::Remove {
                ordinal,
                member,
                why: "its state file is damaged",
            });
        };
        let pod = facts.pod(ordinal);
        let message = format!("the state file of pod {pod} is damaged, but {obstacle}");
        hold.get_or_insert(Hold::new(Reason::StorageDamaged, message));
    }
    hold.map_or(Verdict::Pass, Verdict::Wait)
}

fn obstacle(
    facts: Facts<'_>,
    view: &RaftView,
    member: MemberId,
    damage: &Damage,
) -> Option<&'static str> {
    let voters = view.voters();
    let is_verified = |id: &&MemberId| {
        let report = view
            .ordinals
            .get(id)
            .and_then(|at| facts.observed.report(*at));
        damage.verified_members.contains(id)
            && view.caught_up(**id)
            && report.is_some_and(|one| one.identity.member == Some(**id) && one.damage().is_none())
    };
    if voters.len() == 1 && voters.contains(&member) {
        Some("it holds the only copy of the data; see the FlowerStorageDamaged runbook")
    } else if voters.iter().filter(is_verified).count() <= voters.len() / 2 {
        Some("it is kept until a majority of the voters has caught up and passed a scrub")
    } else {
        rebuild_obstacle(facts, view, member)
    }
}

/// Why the group could not rebuild a member that it removes now.
pub(super) fn rebuild_obstacle(
    facts: Facts<'_>,
    view: &RaftView,
    member: MemberId,
) -> Option<&'static str> {
    let voters = view.voters();
    if voters.contains(&member) && voters.len() < facts.cluster.replicas as usize {
        Some("it is kept until the group has all of its voters")
    } else if of(facts, view.leader_ordinal).is_some() {
        Some("it is kept until a member with a sound file leads")
    } else if !space::can_send(facts, view.leader_ordinal) {
        Some(
            "the leader has too little free space to send a snapshot; see the FlowerDiskFull runbook",
        )
    } else if facts.cluster.storage_class.is_some() && storage::class_exists(facts) == Some(false) {
        Some(storage::NO_CLASS)
    } else {
        None
    }
}
