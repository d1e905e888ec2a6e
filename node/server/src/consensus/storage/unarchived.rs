//! Keeps log entries until they are archived, within a limit that protects the volume.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use flower_api::report::Disk;
use flower_store::LogReader;

use crate::consensus::Consensus;

/// The log may grow to this multiple of its usual size.
const MAX_GROWTH: u64 = 32;

/// The index of the first entry that is not known to be archived; `u64::MAX` without backups.
#[derive(Clone)]
pub(crate) struct Unarchived(Arc<AtomicU64>);

impl Default for Unarchived {
    fn default() -> Self {
        Self(Arc::new(u64::MAX.into()))
    }
}

impl Unarchived {
    pub fn first(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// The first entry that must not be purged; `u64::MAX` if the log is too large to keep any.
    pub fn keep_from(&self, log_bytes: u64, usual_bytes: u64, disk: &Disk) -> u64 {
        // The log's file takes about twice its contents, and the state needs room too.
        let spare = match disk.capacity_bytes {
            0 => u64::MAX,
            _ => disk.free_bytes.saturating_sub(2 * disk.reserve_bytes) / 4,
        };
        match log_bytes < spare.min(usual_bytes.saturating_mul(MAX_GROWTH)) {
            true => self.first(),
            false => u64::MAX,
        }
    }
}

impl Consensus {
    /// Asks that entries from `index` on be kept for the archive.
    pub(crate) fn retain_log_from(&self, index: u64) {
        self.0.unarchived.0.store(index, Relaxed);
    }

    /// Whether the log is large enough to be purged.
    pub(crate) fn wants_purge(&self) -> bool {
        self.log_stats().log_bytes >= self.0.settings.snapshot_after_log_bytes
    }

    pub(crate) fn log(&self) -> LogReader {
        self.0.log.reader().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_kept_until_the_log_or_the_volume_reaches_its_limit() {
        let unarchived = Unarchived(Arc::new(7.into()));
        for (log_bytes, free_bytes, expected) in [
            (3_199, 90_000, 7),
            (3_200, 90_000, u64::MAX),
            (499, 4_000, 7),
            (500, 4_000, u64::MAX),
            (100, 1_500, u64::MAX),
        ] {
            let disk = Disk {
                capacity_bytes: 100_000,
                free_bytes,
                reserve_bytes: 1_000,
            };
            assert_eq!(unarchived.keep_from(log_bytes, 100, &disk), expected);
        }
    }
}
