//! Refuses snapshots that do not fit on the volume, and remembers that for the node's report.

use std::time::Duration;

use flower_api::report::{Disk, catch_up::SnapshotRefusal};
use flower_runtime::env::Mono;

use crate::storage::space;

/// A refusal is reported for this long. The leader tries again much sooner.
const REPORTED_FOR: Duration = Duration::from_secs(30);
/// After a transfer has run out of space, it is not repeated for this long without more space.
const RETRY_PAUSE: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
struct Streak {
    first: Mono,
    last: Mono,
    needed_bytes: u64,
}

#[derive(Clone, Copy)]
struct Overflow {
    at: Mono,
    file_bytes: u64,
}

/// The recent refusals.
#[derive(Default)]
pub(crate) struct Refusals {
    streak: Option<Streak>,
    overflow: Option<Overflow>,
}

impl Refusals {
    /// Decides whether to receive a snapshot of this size.
    ///
    /// # Errors
    /// The reason for refusing it.
    pub(crate) fn admit(&mut self, now: Mono, disk: &Disk, total_bytes: u64) -> Result<(), String> {
        let overflow = self
            .overflow
            .filter(|overflow| now - overflow.at < RETRY_PAUSE);
        let bytes = overflow.map_or(total_bytes, |overflow| overflow.file_bytes.max(total_bytes));
        let why = space::refuses_snapshot(disk, bytes);
        self.streak = why.is_some().then(|| Streak {
            first: self.current(now).map_or(now, |streak| streak.first),
            last: now,
            needed_bytes: bytes.saturating_add(disk.reserve_bytes),
        });
        why.map_or(Ok(()), Err)
    }

    /// Notes that a transfer ran out of space, and the size that its file would have reached.
    pub(crate) fn note_overflow(&mut self, now: Mono, file_bytes: u64) {
        self.overflow = Some(Overflow {
            at: now,
            file_bytes,
        });
    }

    pub(crate) fn report(&self, now: Mono) -> Option<SnapshotRefusal> {
        self.current(now).map(|streak| SnapshotRefusal {
            needed_bytes: streak.needed_bytes,
            seconds: (streak.last - streak.first).as_secs(),
        })
    }

    fn current(&self, now: Mono) -> Option<Streak> {
        self.streak
            .filter(|streak| now - streak.last < REPORTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_overflowed_is_refused_until_there_is_space() {
        let at = |seconds| Mono(Duration::from_secs(seconds));
        let disk = |free_bytes| Disk {
            capacity_bytes: 1_000,
            free_bytes,
            reserve_bytes: 50,
        };
        let mut refusals = Refusals::default();
        assert!(refusals.admit(at(0), &disk(400), 300).is_ok());
        refusals.note_overflow(at(1), 450);
        assert!(refusals.admit(at(2), &disk(400), 300).is_err());
        assert!(refusals.admit(at(7), &disk(499), 300).is_err());
        let expected = SnapshotRefusal {
            needed_bytes: 500,
            seconds: 5,
        };
        assert_eq!(refusals.report(at(8)), Some(expected));
        assert_eq!(refusals.report(at(40)), None);
        assert!(refusals.admit(at(9), &disk(500), 300).is_ok());
        assert_eq!(refusals.report(at(9)), None);
        assert!(refusals.admit(at(700), &disk(400), 300).is_ok());
    }
}
