//! Members that need a snapshot and cannot get it for lack of disk space. Pure.
//!
//! A snapshot is written beside the old state. If the volume cannot grow to hold both, the member
//! is removed, and `volumes::wipe` gives its pod an empty volume. It is never emptied in place,
//! because a voter must not forget what it has acknowledged.

use flower_api::{ids::MemberId, report::catch_up::Method};

use super::{
    Facts, Hold, Step, Verdict, damage, growth,
    limits::Limits,
    replacement, rollout, scale,
    space::{self, SnapshotSpace},
};
use crate::{
    conditions::Reason,
    controller::observe::{observed::Observed, raft_view::RaftView},
    names::Ordinal,
};

/// Time for a member to free the space by itself, as when it drops its log.
const GRACE_SECONDS: u64 = 15;
/// Time for an expansion, which a quota or the storage system may never grant. A node may try
/// a whole transfer again after ten minutes, which restarts its count.
const GROWTH_SECONDS: u64 = 480;

/// Whether a node refuses snapshots and will go on doing so. A refusal outlasts the expansion that
/// ends it, so the free space decides, unless that has been proved wrong for long.
pub(in crate::controller) fn is_stranded(observed: &Observed, ordinal: Ordinal) -> bool {
    let refusal = observed.snapshot_refusal(ordinal);
    refusal
        .zip(SnapshotSpace::of(observed, ordinal))
        .is_some_and(|(refusal, space)| {
            space.missing_bytes() > 0 || (refusal.seconds >= GROWTH_SECONDS && !space.is_receiving)
        })
}

/// Removes one member that has no room for its snapshot, or says what that waits for.
pub(super) fn replace(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    let mut hold = None;
    for (&member, &ordinal) in &view.ordinals {
        // A new leader may still have the log that the member lacks.
        let replays = view
            .catch_up(facts.observed, member)
            .is_some_and(|follower| follower.method == Method::Replay);
        if facts.observed.member(ordinal) != Some(member)
            || !is_stranded(facts.observed, ordinal)
            || view.caught_up(member)
            || replays
        {
            continue;
        }
        let successor = limits.successor_obstacle(ordinal);
        let Some(obstacle) = obstacle(facts, view, ordinal, member).or(successor.as_deref()) else {
            return Verdict::Do(Step::Remove {
                ordinal,
                member,
                why: "its volume has no room for the snapshot that it needs",
            });
        };
        let pod = facts.pod(ordinal);
        let message = format!("pod {pod} has no room for the snapshot that it needs; {obstacle}");
        hold.get_or_insert(Hold::new(Reason::SnapshotRefused, message));
    }
    hold.map_or(Verdict::Pass, Verdict::Wait)
}

/// Restarts a stranded pod whose replacement waits for some pod to start with a new template. The
/// rollout would not, while a second member is stranded.
pub(super) fn try_template(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    if limits.start_obstacle.is_none() {
        return Verdict::Pass;
    }
    let step = facts.observed.pods.iter().find_map(|(&ordinal, pod)| {
        let why = rollout::stale(facts, ordinal)?;
        let is_spare = is_stranded(facts.observed, ordinal)
            && !view.caught_up(facts.observed.member(ordinal)?)
            && !rollout::needed(facts, view, ordinal);
        (is_spare && limits.allows_restart(facts, view, ordinal)).then(|| Step::RestartPod {
            ordinal,
            uid: pod.uid.clone(),
            evict: false,
            why,
        })
    });
    step.map_or(Verdict::Pass, Verdict::Do)
}

fn obstacle(
    facts: Facts<'_>,
    view: &RaftView,
    ordinal: Ordinal,
    member: MemberId,
) -> Option<&'static str> {
    let refusal = facts.observed.snapshot_refusal(ordinal).unwrap_or_default();
    let is_healthy = |other: &Ordinal| {
        replacement::is_sound(facts, view, *other)
            && damage::of(facts, *other).is_none()
            && !rollout::claim_goes(facts, *other)
    };
    let healthy = view.ordinals.values().copied().filter(is_healthy).count();
    let would_help = fits_new_volume(facts, view, ordinal) == Some(true);
    if growth::is_expected(facts, ordinal) && (refusal.seconds < GROWTH_SECONDS || !would_help) {
        Some("its volume is being expanded")
    } else if !would_help {
        Some("an empty volume would not hold it either, so raise spec.storage.size")
    } else if healthy <= view.voters().len() / 2 {
        Some("it is kept until a majority of the voters is healthy")
    } else if refusal.seconds < GRACE_SECONDS {
        Some("spec.storage.autoGrow is absent or cannot make room, so it is about to be replaced")
    } else {
        damage::rebuild_obstacle(facts, view, member)
    }
}

/// Whether the snapshot would fit on the volume of a successor. A member without any state is never
/// replaced, so that a wrong estimate cannot cause a loop.
fn fits_new_volume(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<bool> {
    let observed = facts.observed;
    let claim = observed.claims.get(&ordinal)?;
    let mut usable_bytes = u128::from(facts.disk(ordinal)?.capacity_bytes);
    if let Some(requested) = claim.requested.min(claim.capacity_bytes()) {
        let largest = growth::largest_new_size(facts, ordinal, claim);
        usable_bytes = usable_bytes * u128::from(largest) / u128::from(requested.max(1));
    }
    // The node's figure may be a projection, whereas the leader's volume does hold the state.
    let leader = facts.disk(view.leader_ordinal)?;
    let proven_bytes =
        leader.capacity_bytes.saturating_sub(leader.free_bytes) + leader.reserve_bytes;
    let needed_bytes = observed
        .snapshot_refusal(ordinal)?
        .needed_bytes
        .min(proven_bytes);
    Some(!growth::is_empty(facts, ordinal) && u128::from(needed_bytes) <= usable_bytes)
}

/// Moves leadership away from a member that is too full to send a snapshot that another needs.
pub(super) fn find_sender(facts: Facts<'_>, view: &RaftView, limits: &Limits) -> Verdict {
    let is_needed = view.alive.iter().any(|member| {
        view.catch_up(facts.observed, *member)
            .is_some_and(|follower| follower.method != Method::Replay)
    });
    let mut transfers = view.followers.values().filter_map(|lag| lag.image);
    let is_sending = transfers.any(|transfer| transfer.sent_bytes > 0);
    if !is_needed || is_sending || space::can_send(facts, view.leader_ordinal) {
        return Verdict::Pass;
    }
    let can_lead = |ordinal| {
        space::can_send(facts, ordinal)
            && damage::of(facts, ordinal).is_none()
            && !limits.cordoned.contains(&ordinal)
    };
    let why = "the leader has too little free space to send a snapshot";
    match scale::transfer(facts, view, why, can_lead) {
        step @ Verdict::Do(_) => step,
        _ => Verdict::Pass,
    }
}
