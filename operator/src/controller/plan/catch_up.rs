//! Snapshot catch-up for lagging followers, and the snapshot bandwidth limit. Pure.

use flower_api::{
    human::{duration_text, size_text},
    report::catch_up::{FollowerCatchUp, Method},
};

use super::{Facts, space, tasks::Task};
use crate::{
    catch_up_text::{method_text, percent_done},
    controller::observe::raft_view::RaftView,
    labels,
    names::Ordinal,
};

/// Minimum time between automatic requests for one pod.
const COOLDOWN_SECONDS: i64 = 600;
/// A replay must take this percentage of a snapshot's time to be given up, as both are estimates.
const REPLAY_COST_PERCENT: u64 = 150;
/// Below the default thresholds, a snapshot must be this many times as fast, and save this much.
const SHORTCUT_FACTOR: u64 = 2;
const SHORTCUT_SAVING_MS: u64 = 5_000;

/// Nodes forget the limit when they restart, so it is compared in every reconciliation.
pub(super) fn tune(facts: Facts<'_>) -> Vec<Task> {
    facts
        .ordinals()
        .filter_map(|ordinal| {
            let bandwidth = facts.cluster.capacity.bandwidth?;
            let member = facts.observed.member(ordinal)?;
            (facts.capacity(ordinal)?.snapshot_bandwidth_bytes != bandwidth).then_some(Task::Tune {
                ordinal,
                member,
                bandwidth,
            })
        })
        .collect()
}

/// At most one request, because the leader sends one snapshot at a time.
pub(super) fn task(facts: Facts<'_>, view: &RaftView) -> Option<Task> {
    if view.followers.values().any(|lag| lag.image.is_some()) {
        return None;
    }
    match facts
        .ordinals()
        .find(|ordinal| facts.requested(*ordinal, labels::CATCH_UP))
    {
        Some(ordinal) => Some(
            request(facts, view, ordinal).unwrap_or_else(|why| Task::Decline {
                ordinal,
                request: labels::CATCH_UP,
                why,
            }),
        ),
        None => facts
            .ordinals()
            .filter(|ordinal| is_due(facts, view, *ordinal) == Some(true))
            .find_map(|ordinal| request(facts, view, ordinal).ok()),
    }
}

fn request(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Result<Task, &'static str> {
    let member = view.member_at(ordinal, facts.observed.member(ordinal));
    let member = member
        .filter(|id| *id != view.leader)
        .ok_or("the pod is not a follower")?;
    if !space::can_send(facts, view.leader_ordinal) {
        return Err("the leader has too little free space; raise spec.storage.size");
    }
    if !space::can_receive(facts, ordinal) {
        return Err("the pod has no room for a snapshot; raise spec.storage.size");
    }
    let costs = costs(facts, view, ordinal);
    Ok(Task::CatchUp {
        ordinal,
        member,
        costs,
    })
}

/// The leader's figures for the member at this ordinal, if that is behind.
fn follower(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<FollowerCatchUp> {
    let member = view.member_at(ordinal, facts.observed.member(ordinal))?;
    view.catch_up(facts.observed, member)
}

fn snapshot_bytes(facts: Facts<'_>, view: &RaftView) -> Option<u64> {
    let leader = facts.observed.report(view.leader_ordinal)?;
    Some(leader.catch_up.as_ref()?.snapshot_bytes)
}

fn costs(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<String> {
    let follower = follower(facts, view, ordinal).filter(|found| found.method == Method::Replay)?;
    let replay = match follower.replay_ms {
        Some(ms) => format!("would take about {}", duration_text(ms)),
        None => "is not gaining on the leader".to_owned(),
    };
    Some(format!(
        "sending {} takes about {}, and replaying {} of log {replay}",
        size_text(snapshot_bytes(facts, view)?),
        duration_text(follower.snapshot_ms),
        size_text(follower.remaining_bytes)
    ))
}

/// Whether a snapshot is in transit, or a member is so far behind that it may need one.
pub(super) fn is_under_way(facts: Facts<'_>, view: &RaftView) -> bool {
    view.followers.values().any(|lag| {
        let is_behind = view.catch_up(facts.observed, lag.member).is_some();
        lag.image.is_some() || (is_behind && !view.caught_up(lag.member))
    })
}

/// How a responding pod catches up, as a phrase that follows its name. The progress is coarse,
/// because every change of the status triggers a reconciliation.
pub(super) fn describe(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<String> {
    let follower = view.catch_up(facts.observed, facts.observed.member(ordinal)?)?;
    let awaits_snapshot = follower.method != Method::Replay && follower.done_bytes == 0;
    if awaits_snapshot && !space::can_send(facts, view.leader_ordinal) {
        return Some(format!(
            "needs a snapshot, but the leader {} has too little free space to send one; raise spec.storage.size if the StorageClass allows expansion, or else see the FlowerDiskFull runbook",
            facts.pod(view.leader_ordinal)
        ));
    }
    Some(format!(
        "is catching up {} ({}% done)",
        method_text(follower.method),
        percent_done(&follower) / 10 * 10
    ))
}

/// Whether a snapshot is clearly faster than a follower's replay, and the follower is beyond a
/// threshold or the gain is large. It need not respond: once it is back, the replay would be under
/// way before the request.
fn is_due(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<bool> {
    let threshold = facts.cluster.capacity.catch_up?;
    let last = facts
        .annotation(ordinal, labels::CATCH_UP_AT)
        .and_then(|at| at.parse().ok());
    if last.is_some_and(|at| facts.seconds_since(at) < COOLDOWN_SECONDS) {
        return Some(false);
    }
    let Some(snapshot_bytes) = snapshot_bytes(facts, view) else {
        return is_due_by_size(facts, view, ordinal);
    };
    let follower = follower(facts, view, ordinal).filter(|found| found.method == Method::Replay)?;
    let is_faster = match follower.replay_ms {
        Some(ms) => ms > follower.snapshot_ms.saturating_mul(REPLAY_COST_PERCENT) / 100,
        // A short stall must not cost a copy of a large database.
        None => follower.remaining_bytes > snapshot_bytes,
    };
    let entries = view.followers.get(&follower.member)?.lag_entries;
    let is_beyond = entries > threshold.entries || follower.remaining_bytes > threshold.bytes;
    Some(is_faster && (is_beyond || threshold.is_default && is_far_faster(&follower)))
}

fn is_far_faster(follower: &FollowerCatchUp) -> bool {
    follower.replay_ms.is_some_and(|ms| {
        ms / SHORTCUT_FACTOR >= follower.snapshot_ms
            && ms.saturating_sub(follower.snapshot_ms) >= SHORTCUT_SAVING_MS
    })
}

/// For leaders that report no costs: whether a reachable follower is beyond a threshold, with more
/// log to fetch than a snapshot holds.
fn is_due_by_size(facts: Facts<'_>, view: &RaftView, ordinal: Ordinal) -> Option<bool> {
    let threshold = facts.cluster.capacity.catch_up?;
    let member = facts
        .observed
        .member(ordinal)
        .filter(|id| view.alive.contains(id))?;
    let lag = view.followers.get(&member)?;
    let leader = facts.observed.report(view.leader_ordinal)?;
    let entries = leader.positions.last_log.saturating_sub(view.purged);
    let entry_bytes = leader.capacity.as_ref()?.log_bytes.checked_div(entries)?;
    let backlog = lag.lag_entries.saturating_mul(entry_bytes);
    // A follower behind the purge point gets a snapshot anyway.
    Some(
        lag.matched? >= view.purged
            && (lag.lag_entries > threshold.entries || backlog > threshold.bytes)
            && backlog > leader.footprint.stored_bytes,
    )
}
