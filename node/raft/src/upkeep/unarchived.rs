//! Keeps log entries until they are archived, within a limit that protects the volume. Bulk
//! writes, such as moves, imports and backfills, wait for a working archiver to stay within it.

use std::{sync::Arc, time::Duration};

use flower_api::{limits::MIB, report::Disk};
use flower_runtime::env::{Env, Mono, ThreadId};
use flower_store::LogReader;
use tokio::sync::{Notify, watch};

use crate::local::LocalRaft;

/// The log may grow to this multiple of its usual size.
const MAX_GROWTH: u64 = 32;
/// A store that completes no request for this long counts as failing.
const STALL: Duration = Duration::from_secs(10);
/// How long one batch of bulk writes waits for the archiver.
const BATCH_WAIT: Duration = Duration::from_secs(3);
/// How long a purge waits for the archiver before it drops unarchived entries.
const PURGE_WAIT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
struct Progress {
    /// The index of the first entry that is not known to be archived; `u64::MAX` without backups.
    first: u64,
    /// On a leader, the bytes that had been applied when the last successful upload began.
    archived_bytes: u64,
    /// The store counts as failing from then on.
    fails_at: Mono,
}

/// How far the log is archived. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Unarchived {
    progress: watch::Sender<Progress>,
    wanted: Arc<Notify>,
}

impl Default for Unarchived {
    fn default() -> Self {
        let progress = Progress {
            first: u64::MAX,
            archived_bytes: 0,
            fails_at: Mono(Duration::MAX),
        };
        Self {
            progress: watch::Sender::new(progress),
            wanted: Arc::default(),
        }
    }
}

impl Unarchived {
    pub fn first(&self) -> u64 {
        self.progress.borrow().first
    }

    /// Asks the leader to upload, or a follower to read the archive's head, ahead of its interval.
    pub fn request_progress(&self) {
        self.wanted.notify_one();
    }

    /// Whether the next purge must keep the unarchived entries. It always does while they take less
    /// than the log's usual size.
    pub(crate) async fn must_keep(
        &self,
        env: &Env,
        log: &LogReader,
        usual_bytes: u64,
        disk: &Disk,
    ) -> bool {
        let first = self.first();
        if first == u64::MAX || log.log_bytes() < max_log_bytes(usual_bytes, disk) {
            return true;
        }
        let log = log.clone();
        let measure = move || is_smaller(&log, first, usual_bytes);
        if env
            .run_on(ThreadId::Archive, measure)
            .await
            .unwrap_or(false)
        {
            return true;
        }
        // A follower's knowledge may be a whole interval old.
        self.request_progress();
        self.wait(env, PURGE_WAIT, |progress| progress.first > first)
            .await
    }

    /// Waits for progress, unless the store is failing. Returns whether it came.
    async fn wait(&self, env: &Env, limit: Duration, reached: impl Fn(&Progress) -> bool) -> bool {
        let deadline = env.clock.mono() + limit;
        let mut changes = self.progress.subscribe();
        loop {
            let progress = *changes.borrow_and_update();
            let until = deadline.min(progress.fails_at);
            if reached(&progress) || env.clock.mono() >= until {
                return reached(&progress);
            }
            env.until(until, changes.changed()).await;
        }
    }
}

/// The size up to which a log keeps all its unarchived entries.
fn max_log_bytes(usual_bytes: u64, disk: &Disk) -> u64 {
    // The log's file takes about twice its contents, and the state needs room too.
    let spare = match disk.capacity_bytes {
        0 => u64::MAX,
        _ => disk.free_bytes.saturating_sub(2 * disk.reserve_bytes) / 4,
    };
    spare.min(usual_bytes.saturating_mul(MAX_GROWTH))
}

/// Whether the log still has the entries from `first` on, and they take less than `limit_bytes`.
fn is_smaller(log: &LogReader, first: u64, limit_bytes: u64) -> bool {
    let (mut next, mut bytes) = (first, 0);
    while bytes < limit_bytes {
        let Ok(records) = log.get(next..u64::MAX, MIB) else {
            return false;
        };
        match records.first() {
            None => return true,
            Some(record) if record.position.index != next => return false,
            Some(_) => {}
        }
        next += records.len() as u64;
        bytes += records.iter().map(|record| record.size()).sum::<u64>();
    }
    false
}

/// A leader's upload of the log, or a follower's read of the archive's head.
pub struct ArchiveAttempt<'a> {
    retention: &'a LogRetention,
    applied_bytes: u64,
}

impl ArchiveAttempt<'_> {
    /// Notes that the store has completed a request.
    pub fn advance(&self) {
        let fails_at = self.retention.local.env.clock.mono() + STALL;
        self.update(|progress| progress.fails_at = fails_at);
    }

    /// Notes that everything applied before the attempt is archived.
    pub fn catch_up(&self) {
        self.update(|progress| progress.archived_bytes = self.applied_bytes);
    }

    /// Records how the attempt has ended.
    pub fn finish(self, succeeded: bool) {
        let fails_at = match succeeded {
            true => Mono(Duration::MAX),
            false => Mono::default(),
        };
        self.update(|progress| progress.fails_at = fails_at);
    }

    fn update(&self, change: impl FnOnce(&mut Progress)) {
        self.retention.unarchived.progress.send_modify(change);
    }
}

/// The archiver's access to the log, and its hold on the entries that it still needs.
pub struct LogRetention {
    pub(crate) local: Arc<LocalRaft>,
    pub(crate) unarchived: Unarchived,
    /// The size at which the log is purged.
    pub(crate) usual_bytes: u64,
}

impl LogRetention {
    /// Asks that entries from `index` on be kept for the archive.
    pub fn retain_log_from(&self, index: u64) {
        let progress = &self.unarchived.progress;
        progress.send_modify(|progress| progress.first = index);
    }

    /// Notes that an upload has begun.
    pub fn begin_archive_attempt(&self) -> ArchiveAttempt<'_> {
        let attempt = ArchiveAttempt {
            retention: self,
            applied_bytes: self.local.state.applied_bytes(),
        };
        let stalls_at = self.local.env.clock.mono() + STALL;
        attempt.update(|progress| progress.fails_at = progress.fails_at.min(stalls_at));
        attempt
    }

    /// Resolves when a purge or a batch waits for the archive.
    pub async fn archive_wanted(&self) {
        self.unarchived.wanted.notified().await;
    }

    /// On a leader, delays a batch of bulk writes while more than half of the log's usual size is
    /// unarchived and the store works. Never call it for an application's mutation.
    pub async fn wait_for_archiver(&self) {
        let unarchived = &self.unarchived;
        let progress = *unarchived.progress.borrow();
        if progress.first == u64::MAX || self.local.elected().is_none() {
            return;
        }
        let allowed = self.usual_bytes / 2;
        // Later writes do not count, so they cannot starve the batch.
        let applied = self.local.state.applied_bytes();
        let backlog = |progress: &Progress| applied.saturating_sub(progress.archived_bytes);
        if backlog(&progress) > allowed / 2 {
            unarchived.request_progress();
        }
        let is_small = |progress: &Progress| backlog(progress) <= allowed;
        unarchived.wait(&self.local.env, BATCH_WAIT, is_small).await;
    }

    /// Whether the log is large enough to be purged.
    pub fn wants_purge(&self) -> bool {
        self.local.log.reader().stats().log_bytes >= self.usual_bytes
    }

    /// Reads the entries to archive.
    pub fn log(&self) -> LogReader {
        self.local.log.reader().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_kept_until_the_log_or_the_volume_reaches_its_limit() {
        for (free_bytes, expected) in [(90_000, 3_200), (4_000, 500), (1_500, 0)] {
            let disk = Disk {
                capacity_bytes: 100_000,
                free_bytes,
                reserve_bytes: 1_000,
            };
            assert_eq!(max_log_bytes(100, &disk), expected);
        }
    }
}
