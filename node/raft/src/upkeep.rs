//! Log purging. Once the log is large enough, everything behind a checkpoint is purged, except the
//! entries that a voter, the backup archive or a snapshot's receiver will need. Each has a limit.

pub(crate) mod checkpoints;
pub(crate) mod measure;
pub(crate) mod retained;
pub mod unarchived;
pub(crate) mod volume;

use std::{sync::Arc, time::Duration};

use flower_api::report::Disk;
use flower_runtime::env::{Env, Fatal};
use flower_store::sabotage::{Bug, has_bug};
use openraft::{RaftMetrics, async_runtime::watch::WatchReceiver};

use crate::{
    local::LocalRaft,
    settings::ConsensusSettings,
    status::contact,
    storage::{
        space::Space,
        state::{Raft, StateStore},
    },
    types::Types,
};

use retained::RetainedLog;
use unarchived::Unarchived;

/// How often a log above its limit is examined.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A smaller log is examined after each apply, and this often because its size can change later.
const SMALL_LOG_EVERY: Duration = Duration::from_secs(1);
/// Timeout after which a compaction point is requested again.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(30);
/// Entries always kept before the compaction point, for slightly lagging followers.
const KEEP_ENTRIES: u64 = 16;
/// `1 / KEEP_PART` of the log is kept for the same reason, up to half of its usual size.
const KEEP_PART: u64 = 4;
/// Purging waits, within limits, for followers that responded this recently.
pub(crate) const RECENT: Duration = Duration::from_secs(5);
/// It waits for those followers until the log reaches this multiple of its target size.
const FOLLOWER_LOG_GROWTH: u64 = 4;
/// It waits for a snapshot transfer, and then for its recipient, until this multiple.
const SNAPSHOT_LOG_GROWTH: u64 = 16;
/// The approximate maximum number of steps in one purge, unless they would exceed [`PART_BYTES`].
const PARTS: u64 = 16;
const PART_BYTES: u64 = 32 << 20;

/// Starts checkpointing, measuring and purging. The result limits purging to archived entries.
pub(crate) fn start(
    local: &Arc<LocalRaft>,
    retained: &Arc<RetainedLog>,
    space: &Space,
    settings: &ConsensusSettings,
) -> Unarchived {
    let LocalRaft { env, state, .. } = &**local;
    let unarchived = Unarchived::default();
    let checkpoints = checkpoints::run(env.clone(), state.clone(), space.clone(), settings.clone());
    env.tasks.spawn("checkpoints", checkpoints);
    let measure = measure::run(env.clone(), state.clone());
    env.tasks.spawn("partition sizes", measure);
    let purge = Purge {
        local: local.clone(),
        retained: retained.clone(),
        space: space.clone(),
        unarchived: unarchived.clone(),
        after_bytes: settings.snapshot_after_log_bytes,
    };
    env.tasks.spawn("purge", purge.run());
    unarchived
}

struct Purge {
    local: Arc<LocalRaft>,
    retained: Arc<RetainedLog>,
    space: Space,
    unarchived: Unarchived,
    after_bytes: u64,
}

impl Purge {
    async fn run(self) -> Result<(), Fatal> {
        loop {
            let round = async {
                self.due().await?;
                if self.local.log.reader().log_bytes() >= self.after_bytes {
                    self.once().await;
                }
                Ok::<(), Fatal>(())
            };
            tokio::select! {
                biased;
                () = self.local.env.tasks.stopping() => return Ok(()),
                result = round => result?,
            }
        }
    }

    /// Waits until the log has reached its limit, and then for the next tick.
    async fn due(&self) -> Result<(), Fatal> {
        let mut applied = self.local.state.applied();
        let mut tick = self.local.env.tick(SMALL_LOG_EVERY);
        loop {
            self.release();
            self.retained.set_first_unarchived(self.unarchived.first());
            let log_bytes = self.local.log.reader().log_bytes();
            self.retained.give_back(log_bytes).await?;
            if log_bytes >= self.after_bytes {
                break;
            }
            tokio::select! {
                biased;
                () = &mut tick => tick = self.local.env.tick(SMALL_LOG_EVERY),
                Ok(()) = applied.changed() => {}
            }
        }
        self.local.env.tick(CHECK_INTERVAL).await;
        Ok(())
    }

    /// Frees the memory of entries that are applied here and replicated to all recent followers.
    fn release(&self) {
        let metrics = self.local.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied.map(|id| id.index);
        let done = recent(&metrics).fold(applied, |done, (_, matched)| done.min(matched));
        drop(metrics);
        if let Some(index) = done {
            self.local.log.release(index);
        }
    }

    /// The last entry that is not kept for the backup archive; `None` if all are.
    async fn archived(&self) -> Option<u64> {
        let log = self.local.log.reader();
        let purged = log.bounds().purged.map(|at| at.index);
        let last_archived = || {
            self.unarchived
                .first()
                .checked_sub(1)
                .filter(|last| Some(*last) > purged)
        };
        // Those go first, so that entries retained for a voter never count against the archive.
        if let Some(last) = last_archived() {
            return Some(last);
        }
        let disk = self.retained.available();
        match self
            .unarchived
            .must_keep(&self.local.env, log, self.after_bytes, &disk)
            .await
        {
            true => last_archived(),
            false => Some(u64::MAX),
        }
    }

    /// The last entry that is not kept for the recipient of a snapshot in transit.
    fn last_before_transfer(&self, log: Log) -> u64 {
        let Some((_, snapshot)) = self.local.outgoing.current() else {
            return u64::MAX;
        };
        let index = self.local.outgoing.snapshot_index();
        let limit = snapshot_log_limit(self.after_bytes, snapshot.total_bytes, &self.space.disk());
        // Earlier entries go first, so that they do not count against the transfer. Other holds
        // on them have limits of their own.
        match log.bytes < limit || log.purged < Some(index) {
            true => index,
            false => u64::MAX,
        }
    }

    /// Aborts a snapshot transfer if a purge through `upto` takes entries that its recipient needs.
    fn abort_snapshot(&self, upto: u64, log_bytes: u64) {
        if let Some((member, snapshot)) = self.local.outgoing.current()
            && upto > self.local.outgoing.snapshot_index()
        {
            warn!(
                to = %member,
                image_bytes = snapshot.total_bytes,
                sent_bytes = snapshot.sent_bytes,
                log_bytes,
                "restarting a snapshot transfer because the log retained for it takes too \
                 much of the volume [setting: FLOWER_SNAPSHOT_AFTER_LOG_BYTES]"
            );
            self.local.outgoing.give_up();
        }
    }

    /// The log size up to which purging waits for recent followers. `eager` is the index through
    /// which the log would otherwise be purged.
    fn log_limit(&self, metrics: &RaftMetrics<Types>, eager: u64) -> u64 {
        let usual = self.after_bytes.saturating_mul(FOLLOWER_LOG_GROWTH);
        let Some((member, snapshot_bytes)) = self.local.outgoing.delivered() else {
            return usual;
        };
        // Otherwise the snapshot would be wasted whenever much was written during its transfer.
        let catches_up =
            recent(metrics).any(|(id, matched)| id == member.0 && matched < Some(eager));
        match catches_up {
            true => usual.max(snapshot_log_limit(
                self.after_bytes,
                snapshot_bytes,
                &self.space.disk(),
            )),
            false => usual,
        }
    }

    async fn once(&self) {
        let local = &*self.local;
        let log = Log::of(local, self.after_bytes);
        let applied = local.view().applied().map(|at| at.index);
        let applied = applied.min(Some(self.last_before_transfer(log)));
        let Some(mut wanted) = purge_upto(log, applied, None, 0) else {
            return;
        };
        if let Some(needed) = self.retained.first_retained(wanted).await {
            // The end of that voter's log may be a former leader's, and may have to be replaced.
            let spare = needed.checked_sub(KEEP_ENTRIES + 1);
            match spare.filter(|last| Some(*last) > log.purged) {
                Some(last) => wanted = last,
                None => return,
            }
        }
        let Some(archived) = self.archived().await else {
            return self.unarchived.request_progress();
        };
        let wanted = Some(wanted.min(archived));
        if compaction_point(local) < wanted
            && !set_compaction_point(&local.env, &local.raft, &local.state).await
        {
            return;
        }
        let log = Log::of(local, self.after_bytes);
        let purgeable = compaction_point(local)
            .min(wanted)
            .min(Some(self.last_before_transfer(log)));
        let Some(eager) = purge_upto(log, purgeable, None, 0) else {
            return;
        };
        let metrics = local.metrics();
        let matched = recent(&metrics).map(|(_, matched)| matched).min();
        let log_limit = self.log_limit(&metrics, eager);
        if let Some(upto) = purge_upto(log, purgeable, matched, log_limit) {
            self.abort_snapshot(upto, log.bytes);
            info!(upto, log_bytes = log.bytes, "purging the log");
            purge(local, upto, self.after_bytes).await;
        }
    }
}

/// Purges the log through `upto`, in steps.
pub(crate) async fn purge(local: &LocalRaft, upto: u64, after_bytes: u64) {
    for part in parts(Log::of(local, after_bytes), upto) {
        local.outgoing.release_log(part);
        // Both calls fail only if the node is stopping.
        let _ = local.raft.trigger().purge_log(part).await;
        if part < upto {
            local.env.sleep(CHECK_INTERVAL).await;
            let _ = local.log.flush().await;
        }
    }
}

/// The last entry that both openraft's compaction point and a checkpoint cover.
pub(crate) fn compaction_point(local: &LocalRaft) -> Option<u64> {
    let snapshot = local.raft.metrics().borrow_watched().snapshot;
    let index = snapshot.map(|id| id.index);
    match has_bug(Bug::PurgePastCheckpoint) {
        false => index.min(local.state.checkpoint_position().map(|at| at.index)),
        true => index,
    }
}

/// Checkpoints the state and tells openraft that the applied log may be purged; false on failure.
pub(crate) async fn set_compaction_point(env: &Env, raft: &Raft, state: &StateStore) -> bool {
    let Some(applied) = state.view().applied() else {
        return false;
    };
    if raft.trigger().snapshot().await.is_err() {
        return false;
    }
    let mut progress = raft.metrics();
    let compaction_point = async {
        loop {
            let snapshot = progress.borrow_watched().snapshot.map(|id| id.index);
            if snapshot >= Some(applied.index) || progress.changed().await.is_err() {
                return;
            }
        }
    };
    let done = env.within(SNAPSHOT_LIMIT, compaction_point).await.is_some();
    if !done {
        warn!("setting the log compaction point timed out; will retry");
    }
    done
}

/// The members that responded recently, with their matched indexes.
fn recent(metrics: &RaftMetrics<Types>) -> impl Iterator<Item = (u64, Option<u64>)> {
    let others = metrics.replication.iter().flatten();
    others
        .filter(|(id, _)| {
            **id != metrics.id && contact(metrics, **id).is_some_and(|age| age < RECENT)
        })
        .map(|(id, matched)| (*id, matched.as_ref().map(|id| id.index)))
}

/// The log size up to which purging waits for a snapshot: [`SNAPSHOT_LOG_GROWTH`] times the target,
/// or the snapshot's size if that is larger, since beyond it a new snapshot is cheaper. That
/// extension is capped at the remaining free space, so it takes at most half of what was free.
fn snapshot_log_limit(after_bytes: u64, snapshot_bytes: u64, disk: &Disk) -> u64 {
    let known = disk.capacity_bytes > 0;
    let spare = disk.free_bytes.saturating_sub(disk.reserve_bytes);
    if known && spare == 0 {
        return 0;
    }
    let usual = after_bytes.saturating_mul(SNAPSHOT_LOG_GROWTH);
    usual.max(snapshot_bytes.min(spare))
}

#[derive(Debug, Clone, Copy)]
struct Log {
    purged: Option<u64>,
    last: Option<u64>,
    bytes: u64,
    /// The size at which it is purged.
    usual_bytes: u64,
}

impl Log {
    fn of(local: &LocalRaft, usual_bytes: u64) -> Self {
        let bounds = local.log.reader().bounds();
        Self {
            purged: bounds.purged.map(|at| at.index),
            last: bounds.last.map(|at| at.index),
            bytes: local.log.reader().log_bytes(),
            usual_bytes,
        }
    }
}

/// The index through which to purge, if any. `compaction_point` is covered by both the compaction point
/// and a checkpoint. `matched` is the slowest recent follower's position, which is respected while
/// the log is smaller than `log_limit`.
fn purge_upto(
    log: Log,
    compaction_point: Option<u64>,
    matched: Option<Option<u64>>,
    log_limit: u64,
) -> Option<u64> {
    let last = log.last?;
    let first = log.purged.map_or(0, |purged| purged + 1);
    let entries = (last + 1).saturating_sub(first);
    let usual_entries = entries.saturating_mul(log.usual_bytes) / log.bytes.max(1);
    let keep = (entries / KEEP_PART)
        .min(usual_entries / 2)
        .max(KEEP_ENTRIES);
    let mut upto = compaction_point?.min(last.checked_sub(keep)?);
    if let Some(matched) = matched
        && log.bytes < log_limit
    {
        upto = upto.min(matched?);
    }
    (upto >= first).then_some(upto)
}

/// Splits a purge through `upto` into steps of about its usual size, because the next log flush
/// deletes the purged entries and writes wait for it. The number of steps is bounded, or a long log
/// would grow faster than it is purged.
fn parts(log: Log, upto: u64) -> impl Iterator<Item = u64> {
    let first = log.purged.map_or(0, |purged| purged + 1);
    let entries = log.last.map_or(0, |last| last + 1).saturating_sub(first);
    let part_bytes = log.usual_bytes.max((log.bytes / PARTS).min(PART_BYTES));
    let most = (entries.saturating_mul(part_bytes) / log.bytes.max(1)).max(1);
    (first..=upto)
        .step_by(most as usize)
        .map(move |from| from.saturating_add(most - 1).min(upto))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purging_respects_the_compaction_point_margin_and_recent_followers() {
        let log = |purged, last, bytes| Log {
            purged,
            last: Some(last),
            bytes,
            usual_bytes: 1_000,
        };
        let log_limit = 4_000;
        for (log, compaction_point, matched, expected) in [
            // Nothing is purged without a compaction point.
            (log(None, 999, 1_000), None, None, None),
            // A quarter is kept, and never less than the fixed margin.
            (log(None, 999, 1_000), Some(999), None, Some(749)),
            (log(None, 29, 1_000), Some(29), None, Some(13)),
            (log(None, 9, 1_000), Some(9), None, None),
            // Never past the compaction point.
            (log(None, 999, 1_000), Some(500), None, Some(500)),
            // Purging waits for a recent follower, even one with an empty log.
            (log(None, 999, 1_000), Some(999), Some(Some(100)), Some(100)),
            (log(None, 999, 1_000), Some(999), Some(None), None),
            // But only up to the size limit.
            (log(None, 999, 4_000), Some(999), Some(Some(100)), Some(874)),
            // Entries that are already purged do not count.
            (log(Some(800), 999, 1_000), Some(999), None, Some(950)),
            (log(Some(980), 999, 1_000), Some(999), None, Some(983)),
            (log(Some(990), 999, 1_000), Some(999), None, None),
        ] {
            let got = purge_upto(log, compaction_point, matched, log_limit);
            assert_eq!(got, expected, "{log:?} {compaction_point:?} {matched:?}");
        }
    }

    #[test]
    fn purges_a_long_log_in_steps() {
        let log = |purged, last, bytes| Log {
            purged,
            last: Some(last),
            bytes,
            usual_bytes: 1_000,
        };
        for (log, upto, expected) in [
            (log(None, 999, 1_000), 749, vec![749]),
            (log(None, 999, 4_000), 749, vec![249, 499, 749]),
            (log(Some(99), 1_099, 4_000), 700, vec![349, 599, 700]),
            (log(None, 999, 4_000), 0, vec![0]),
            (log(None, 159, 160_000), 29, vec![9, 19, 29]),
            // At least one entry per step, however large.
            (log(None, 19, 900_000), 3, vec![0, 1, 2, 3]),
        ] {
            let got: Vec<u64> = parts(log, upto).collect();
            assert_eq!(got, expected, "{log:?} {upto}");
        }
    }

    #[test]
    fn log_retention_for_a_snapshot_depends_on_its_size_and_free_space() {
        let disk = |free_bytes| Disk {
            capacity_bytes: 1_000_000,
            free_bytes,
            reserve_bytes: 1_000,
        };
        for (snapshot, disk, expected) in [
            (100, disk(500_000), 1_600),
            (50_000, disk(500_000), 50_000),
            // The log shares the free space with the state.
            (50_000, disk(21_000), 20_000),
            (50_000, disk(1_001), 1_600),
            // Waiting never uses the reserve.
            (50_000, disk(1_000), 0),
            (50_000, Disk::default(), 1_600),
        ] {
            assert_eq!(
                snapshot_log_limit(100, snapshot, &disk),
                expected,
                "{disk:?}"
            );
        }
    }
}
