//! Retains the log that an absent or lagging voter needs, so that its return costs what it missed
//! and not the size of the data. That log only borrows free space, and its file shrinks afterwards.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use flower_api::{limits::MIB, report::Disk};
use flower_runtime::env::Fatal;
use parking_lot::Mutex;

use crate::{
    local::LocalRaft,
    storage::space::{Measurement, Space},
    voters::VoterPositions,
};

/// The log may grow to this multiple of the stored data; beyond it, a snapshot is surely cheaper.
const DATA_FACTOR: u64 = 2;
/// However small the data, it may grow to this multiple of its usual size, which leaves the
/// operator time to choose.
const USUAL_FACTOR: u64 = 16;
/// A file with more than this multiple of its entries is worth shrinking.
const SPARSE_FACTOR: u64 = 3;
/// A file also shrinks after its log has exceeded this multiple of the usual size for another
/// reason, such as a replay.
const BACKLOG_FACTOR: u64 = 5;

/// The log that is retained for voters, and the space that it takes.
pub struct RetainedLog {
    local: Arc<LocalRaft>,
    voters: Arc<VoterPositions>,
    space: Space,
    /// The size at which the log is purged.
    usual_bytes: u64,
    configured_limit: Mutex<Option<u64>>,
    /// Whether the file has grown, and has not shrunk since.
    is_enlarged: AtomicBool,
    /// The first entry that the backup archive lacks. From there on, the log does not give way.
    first_unarchived: AtomicU64,
    /// The file's size after the last shrinking, which is not repeated at that size.
    shrunk_bytes: AtomicU64,
}

impl RetainedLog {
    pub(crate) fn new(
        local: &Arc<LocalRaft>,
        voters: &Arc<VoterPositions>,
        space: &Space,
        usual_bytes: u64,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            voters: voters.clone(),
            space: space.clone(),
            usual_bytes,
            configured_limit: Mutex::default(),
            shrunk_bytes: AtomicU64::new(0),
            first_unarchived: AtomicU64::new(u64::MAX),
            // The previous process may have left it so.
            is_enlarged: (space.latest().log_bytes > 2 * usual_file_bytes(usual_bytes)).into(),
        })
    }

    /// Replaces the limit that follows the size of the data.
    pub fn set_limit(&self, bytes: Option<u64>) {
        *self.configured_limit.lock() = bytes;
    }

    /// The disk space that will be given back.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes_in(&self.space.latest())
    }

    pub(crate) fn bytes_in(&self, measurement: &Measurement) -> u64 {
        let kept_bytes = self.usual_bytes.max(self.unarchived_bytes());
        match self.is_enlarged.load(Ordering::Relaxed) {
            true => (measurement.log_bytes).saturating_sub(usual_file_bytes(kept_bytes)),
            false => 0,
        }
    }

    pub(crate) fn set_first_unarchived(&self, index: u64) {
        self.first_unarchived.store(index, Ordering::Relaxed);
    }

    /// An estimate, as if all entries had the same size.
    fn unarchived_bytes(&self) -> u64 {
        let log = self.local.log.reader();
        let bounds = log.bounds();
        let [start, end] = [bounds.purged, bounds.last].map(|at| at.map_or(0, |at| at.index + 1));
        let first = self.first_unarchived.load(Ordering::Relaxed).max(start);
        let share = end.saturating_sub(first) as f64 / end.saturating_sub(start).max(1) as f64;
        (log.log_bytes() as f64 * share) as u64
    }

    /// The volume, with that space counted as free.
    pub fn available(&self) -> Disk {
        let measurement = self.space.latest();
        Disk {
            free_bytes: measurement.disk.free_bytes + self.bytes_in(&measurement),
            ..measurement.disk
        }
    }

    /// The first entry to retain for a voter, if a purge through `upto` would take it.
    pub(crate) async fn first_retained(&self, upto: u64) -> Option<u64> {
        self.voters.refresh().await;
        let needed = self.voters.first_needed().filter(|index| *index <= upto)?;
        let log_bytes = self.local.log.reader().log_bytes();
        let limit = self.configured_limit.lock().unwrap_or_else(|| {
            let stored_bytes = self.local.view().committed_totals().stored_bytes();
            automatic_limit(self.usual_bytes, stored_bytes)
        });
        let measurement = self.space.latest();
        if log_bytes >= limit || !fits(measurement.log_bytes.max(log_bytes), &measurement.disk) {
            return None;
        }
        if log_bytes > self.usual_bytes + self.usual_bytes / 2 {
            self.is_enlarged.store(true, Ordering::Relaxed);
        }
        Some(needed)
    }

    /// Shrinks the file once the retained entries have been purged.
    pub(crate) async fn give_back(&self, log_bytes: u64) -> Result<(), Fatal> {
        if log_bytes > self.usual_bytes * BACKLOG_FACTOR {
            self.is_enlarged.store(true, Ordering::Relaxed);
        }
        if !self.is_enlarged.load(Ordering::Relaxed) {
            return Ok(());
        }
        // Writes wait while the entries are moved, so a long log stays unless its space is needed.
        let is_short = log_bytes < self.usual_bytes;
        let latest = self.space.latest();
        if !is_short && fits(latest.log_bytes, &latest.disk) {
            return Ok(());
        }
        let file_bytes = self.space.refresh(&self.local.env).await.log_bytes;
        let is_sparse =
            file_bytes > usual_file_bytes(self.usual_bytes).max(log_bytes * SPARSE_FACTOR);
        if is_sparse && (is_short || file_bytes != self.shrunk_bytes.load(Ordering::Relaxed)) {
            let begun = self.local.env.clock.mono();
            self.local.log.shrink().await?;
            let took = self.local.env.clock.mono() - begun;
            let after_bytes = self.space.refresh(&self.local.env).await.log_bytes;
            info!(
                before_bytes = file_bytes,
                after_bytes,
                ?took,
                "shrank the log's file"
            );
            self.shrunk_bytes.store(after_bytes, Ordering::Relaxed);
        }
        if is_short {
            self.is_enlarged.store(false, Ordering::Relaxed);
            self.shrunk_bytes.store(0, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The size that the file reaches while no voter lags. Its pages are about half full.
fn usual_file_bytes(usual_bytes: u64) -> u64 {
    2 * usual_bytes + MIB
}

fn automatic_limit(usual_bytes: u64, stored_bytes: u64) -> u64 {
    (stored_bytes.saturating_mul(DATA_FACTOR)).max(usual_bytes.saturating_mul(USUAL_FACTOR))
}

/// Whether the file leaves as much free as it takes, beyond twice the reserve. The larger the log,
/// the earlier it therefore gives way, and nothing else that needs space notices it.
pub(crate) fn fits(file_bytes: u64, disk: &Disk) -> bool {
    file_bytes < disk.free_bytes.saturating_sub(2 * disk.reserve_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_follows_the_data_within_the_free_space() {
        assert_eq!(automatic_limit(16, 1), 256);
        assert_eq!(automatic_limit(16, 200), 400);
        let disk = |free_bytes| Disk {
            capacity_bytes: 10_000,
            free_bytes,
            reserve_bytes: 500,
        };
        assert!(fits(400, &disk(1_401)));
        assert!(!fits(400, &disk(1_400)));
        assert!(!fits(0, &disk(900)));
        assert!(!fits(0, &Disk::default()));
    }
}
