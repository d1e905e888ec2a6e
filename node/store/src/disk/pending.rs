//! Counts the unfinished reads and writes of each file, so that a node can tell a stalled disk from
//! slow code. It needs neither a clock nor a lock.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use super::FileName;

/// Operations are slow if those in progress take a quarter of a second or more on average.
const SLOW_PER_SAMPLE: u64 = 4;
/// A device that finishes this many between two samples is saturated, not slow.
const WORKING: u64 = 100;

/// The direction of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads, and requests to read ahead.
    Read,
    /// Writes, syncs and changes of length.
    Write,
}

/// The operations of one file in one direction. Each is counted in the current period, and a new
/// period begins only when those of the previous one have ended.
#[derive(Debug, Default)]
struct Operations {
    period: AtomicU64,
    /// By the parity of their period.
    unfinished: [AtomicU64; 2],
    /// Likewise, those that normally do not wait.
    attempts: [AtomicU64; 2],
    /// Since the last sample, without the attempts.
    finished: AtomicU64,
}

impl Operations {
    fn of_period(&self, period: u64) -> &AtomicU64 {
        &self.unfinished[(period % 2) as usize]
    }

    fn has_old(&self) -> bool {
        let old = ((self.period.load(SeqCst) + 1) % 2) as usize;
        self.unfinished[old].load(SeqCst) + self.attempts[old].load(SeqCst) > 0
    }
}

/// What [`PendingIo::sample`] has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// No operation is unfinished.
    Idle,
    /// An operation is unfinished.
    Busy,
    /// Few have finished since the last sample, for the number that are unfinished.
    Slow,
    /// One has been unfinished since an earlier sample.
    Stalled,
}

/// The unfinished operations of a data directory. A file's checksums count as that file.
#[derive(Debug, Default)]
pub struct PendingIo([[Operations; 2]; FileName::ALL.len()]);

/// Counts as an unfinished operation until it is dropped.
pub struct Unfinished<'a>(&'a Operations, u64);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.of_period(self.1).fetch_sub(1, SeqCst);
        self.0.finished.fetch_add(1, SeqCst);
    }
}

impl PendingIo {
    /// Begins an operation that may wait for the disk.
    pub fn begin(&self, file: FileName, access: Access) -> Unfinished<'_> {
        let operations = &self.0[file as usize][access as usize];
        let period = operations.period.load(SeqCst);
        operations.of_period(period).fetch_add(1, SeqCst);
        Unfinished(operations, period)
    }

    /// Runs a read that should not wait, and may do so all the same. It counts only if it hangs,
    /// because thousands of them say nothing about the device's speed.
    pub fn attempt<T>(&self, file: FileName, read: impl FnOnce() -> T) -> T {
        let operations = &self.0[file as usize][Access::Read as usize];
        let count = &operations.attempts[(operations.period.load(SeqCst) % 2) as usize];
        count.fetch_add(1, SeqCst);
        let result = read();
        count.fetch_sub(1, SeqCst);
        result
    }

    /// Looks at a file's operations. Only one caller may sample, once a second.
    pub fn sample(&self, file: FileName, access: Access) -> Activity {
        let operations = &self.0[file as usize][access as usize];
        let finished = operations.finished.swap(0, SeqCst);
        if operations.has_old() {
            return Activity::Stalled;
        }
        let ended = operations.period.fetch_add(1, SeqCst);
        match operations.of_period(ended).load(SeqCst) {
            0 => Activity::Idle,
            unfinished if finished < (unfinished * SLOW_PER_SAMPLE).min(WORKING) => Activity::Slow,
            _ => Activity::Busy,
        }
    }

    /// Whether an operation on the state file has been unfinished since the last sample.
    pub fn is_state_waiting(&self) -> bool {
        self.0[FileName::State as usize]
            .iter()
            .any(Operations::has_old)
    }
}

#[cfg(test)]
mod tests {
    use super::{Access::*, Activity::*, *};

    #[test]
    fn only_an_operation_that_spans_two_samples_is_a_stall() {
        let pending = PendingIo::default();
        let sample = || pending.sample(FileName::State, Read);
        assert_eq!(sample(), Idle);
        for _ in 0..3 {
            let _short = pending.begin(FileName::State, Read);
            assert_eq!(sample(), Slow);
        }
        let hung = pending.begin(FileName::State, Read);
        assert_eq!(sample(), Slow);
        for _ in 0..3 {
            drop(pending.begin(FileName::State, Read));
            assert_eq!(sample(), Stalled);
        }
        assert!(pending.is_state_waiting());
        assert_eq!(pending.sample(FileName::State, Write), Idle);
        assert_eq!(pending.sample(FileName::Log, Read), Idle);
        drop(hung);
        assert_eq!(sample(), Idle);
        assert!(!pending.is_state_waiting());
    }

    #[test]
    fn a_read_that_should_not_wait_is_a_stall_if_it_does() {
        let pending = PendingIo::default();
        let sample = || pending.sample(FileName::State, Read);
        let seen = pending.attempt(FileName::State, || [sample(), sample(), sample()]);
        assert_eq!((seen, sample()), ([Idle, Stalled, Stalled], Idle));
    }

    #[test]
    fn a_long_queue_is_slow_only_if_the_device_finishes_little() {
        for (finished, unfinished, expected) in
            [(3, 1, Slow), (4, 1, Busy), (99, 64, Slow), (100, 64, Busy)]
        {
            let pending = PendingIo::default();
            let begin = |_| pending.begin(FileName::State, Read);
            (0..finished).map(begin).for_each(drop);
            let _queue = Vec::from_iter((0..unfinished).map(begin));
            assert_eq!(pending.sample(FileName::State, Read), expected);
        }
    }
}
