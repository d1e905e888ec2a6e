//! Log purging. Once the log is large enough, everything behind a checkpoint is purged, except the
//! entries that a snapshot's receiver will need. If those grow too large, the transfer restarts.

use std::{sync::Arc, time::Duration};

use flower_api::report::Disk;
use flower_store::sabotage::{CoreBug, has_bug};
use openraft::{RaftMetrics, async_runtime::watch::WatchReceiver};

use crate::{
    consensus::{
        Raft, report::contact, settings::ConsensusSettings, snapshot::transfer::Outgoing,
        types::Types,
    },
    env::{Env, Fatal},
};

use super::{log::FlushedLog, space::Space, state::StateStore, unarchived::Unarchived};

/// How often a log above its limit is examined.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// A smaller log is examined after each apply, and this often because its size can change later.
const SMALL_LOG_EVERY: Duration = Duration::from_secs(1);
/// Timeout after which a compaction point is requested again.
const SNAPSHOT_LIMIT: Duration = Duration::from_secs(30);
/// Entries always kept before the compaction point, for slightly lagging followers.
const KEEP_ENTRIES: u64 = 16;
/// `1 / KEEP_PART` of the log is kept for the same reason.
const KEEP_PART: u64 = 4;
/// Purging waits, within limits, for followers that responded this recently.
pub(crate) const RECENT: Duration = Duration::from_secs(5);
/// It waits for those followers until the log reaches this multiple of its target size.
const FOLLOWER_LOG_GROWTH: u64 = 4;
/// It waits for a snapshot transfer, and then for its recipient, until this multiple.
const SNAPSHOT_LOG_GROWTH: u64 = 16;
/// The approximate maximum number of steps in one purge.
const PARTS: u64 = 16;

/// Starts checkpointing, measuring and purging. The result limits purging to archived entries.
pub(crate) fn start(
    env: &Env,
    raft: &Raft,
    state: &StateStore,
    log: &FlushedLog,
    outgoing: &Arc<Outgoing>,
    space: &Space,
    settings: &ConsensusSettings,
) -> Unarchived {
    let unarchived = Unarchived::default();
    let checkpoints =
        super::checkpoints::run(env.clone(), state.clone(), space.clone(), settings.clone());
    env.tasks.spawn("checkpoints", checkpoints);
    let measure = super::measure::run(env.clone(), state.clone());
    env.tasks.spawn("partition sizes", measure);
    let purge = Purge {
        env: env.clone(),
        raft: raft.clone(),
        state: state.clone(),
        log: log.clone(),
        outgoing: outgoing.clone(),
        space: space.clone(),
        unarchived: unarchived.clone(),
        after_bytes: settings.snapshot_after_log_bytes,
    };
    env.tasks.spawn("purge", purge.run());
    unarchived
}

struct Purge {
    env: Env,
    raft: Raft,
    state: StateStore,
    log: FlushedLog,
    outgoing: Arc<Outgoing>,
    space: Space,
    unarchived: Unarchived,
    after_bytes: u64,
}

impl Purge {
    async fn run(self) -> Result<(), Fatal> {
        loop {
            tokio::select! {
                () = self.due() => {}
                () = self.env.tasks.stopping() => return Ok(()),
            }
            let bytes = self.log.reader().log_bytes();
            if bytes < self.after_bytes || self.retains_for_snapshot(bytes) {
                continue;
            }
            tokio::select! {
                () = self.once() => {}
                () = self.env.tasks.stopping() => return Ok(()),
            }
        }
    }

    /// Waits until the log has reached its limit, and then for the next tick.
    async fn due(&self) {
        let mut applied = self.state.applied();
        let mut tick = self.env.tick(SMALL_LOG_EVERY);
        loop {
            self.release();
            if self.log.reader().log_bytes() >= self.after_bytes {
                break;
            }
            tokio::select! {
                biased;
                () = &mut tick => tick = self.env.tick(SMALL_LOG_EVERY),
                Ok(()) = applied.changed() => {}
            }
        }
        self.env.tick(CHECK_INTERVAL).await;
    }

    /// Frees the memory of entries that are applied here and replicated to all recent followers.
    fn release(&self) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied.map(|id| id.index);
        let done = recent(&metrics).fold(applied, |done, (_, matched)| done.min(matched));
        drop(metrics);
        if let Some(index) = done {
            self.log.release(index);
        }
    }

    /// The last entry that is not kept for the backup archive; `None` if all are.
    async fn archived(&self) -> Option<u64> {
        let (log, disk) = (self.log.reader(), self.space.disk());
        let must_keep = self
            .unarchived
            .must_keep(&self.env, log, self.after_bytes, &disk);
        let keep_from = match must_keep.await {
            true => self.unarchived.first(),
            false => u64::MAX,
        };
        let purged = log.bounds().purged.map(|at| at.index);
        keep_from.checked_sub(1).filter(|last| Some(*last) > purged)
    }

    /// Whether to retain the log for the recipient of a snapshot in transit.
    fn retains_for_snapshot(&self, log_bytes: u64) -> bool {
        let snapshot = self.outgoing.current();
        snapshot.is_some_and(|(_, snapshot)| {
            log_bytes
                < snapshot_log_limit(self.after_bytes, snapshot.total_bytes, &self.space.disk())
        })
    }

    /// Aborts a snapshot transfer because the entries that its recipient needs are being purged.
    fn abort_snapshot(&self, log_bytes: u64) {
        if let Some((member, snapshot)) = self.outgoing.current() {
            warn!(
                to = %member,
                image_bytes = snapshot.total_bytes,
                sent_bytes = snapshot.sent_bytes,
                log_bytes,
                "restarting a snapshot transfer because the log retained for it takes too \
                 much of the volume [setting: FLOWER_SNAPSHOT_AFTER_LOG_BYTES]"
            );
            self.outgoing.give_up();
        }
    }

    /// The log size up to which purging waits for recent followers. `eager` is the index through
    /// which the log would otherwise be purged.
    fn log_limit(&self, metrics: &RaftMetrics<Types>, eager: u64) -> u64 {
        let usual = self.after_bytes.saturating_mul(FOLLOWER_LOG_GROWTH);
        let Some((member, snapshot_bytes)) = self.outgoing.delivered() else {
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

    fn metrics(&self) -> RaftMetrics<Types> {
        self.raft.metrics().borrow_watched().clone()
    }

    async fn once(&self) {
        let Some(archived) = self.archived().await else {
            return self.unarchived.request_progress();
        };
        if !set_compaction_point(&self.env, &self.raft, &self.state).await {
            return;
        }
        let bounds = self.log.reader().bounds();
        let log = Log {
            purged: bounds.purged.map(|p| p.index),
            last: bounds.last.map(|p| p.index),
            bytes: self.log.reader().log_bytes(),
        };
        let metrics = self.metrics();
        let durable = self.state.checkpoint_position().map(|p| p.index);
        let compaction_point = metrics.snapshot.map(|id| id.index);
        let compaction_point = match has_bug(CoreBug::PurgePastCheckpoint) {
            false => compaction_point.min(durable),
            true => compaction_point,
        };
        let compaction_point = compaction_point.min(Some(archived));
        if self.retains_for_snapshot(log.bytes) {
            return;
        }
        let Some(eager) = purge_upto(log, compaction_point, None, 0) else {
            return;
        };
        self.abort_snapshot(log.bytes);
        let matched = recent(&metrics).map(|(_, matched)| matched).min();
        let log_limit = self.log_limit(&metrics, eager);
        if let Some(upto) = purge_upto(log, compaction_point, matched, log_limit) {
            info!(upto, log_bytes = log.bytes, "purging the log");
            for part in parts(log, upto, self.after_bytes) {
                self.outgoing.release_log(part);
                let _ = self.raft.trigger().purge_log(part).await;
                if part < upto {
                    self.env.sleep(CHECK_INTERVAL).await;
                }
            }
        }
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
    let keep = (entries / KEEP_PART).max(KEEP_ENTRIES);
    let mut upto = compaction_point?.min(last.checked_sub(keep)?);
    if let Some(matched) = matched
        && log.bytes < log_limit
    {
        upto = upto.min(matched?);
    }
    (upto >= first).then_some(upto)
}

/// Splits a purge through `upto` into steps of about `after_bytes`, because the next log flush
/// deletes the purged entries and writes wait for it. The number of steps is bounded, or a long log
/// would grow faster than it is purged.
fn parts(log: Log, upto: u64, after_bytes: u64) -> impl Iterator<Item = u64> {
    let first = log.purged.map_or(0, |purged| purged + 1);
    let entries = log.last.map_or(0, |last| last + 1).saturating_sub(first);
    let part_bytes = after_bytes.max(log.bytes / PARTS);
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
            (log(None, 999, 4_000), Some(999), Some(Some(100)), Some(749)),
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
            let got: Vec<u64> = parts(log, upto, 1_000).collect();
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
