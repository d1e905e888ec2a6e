//! Checks resource bounds. A node's queues, caches and log tail are bounded by its settings. Its
//! volume, with both files and a snapshot, is bounded by the small amount that a run writes.

use crate::node::NodeLimits;

/// Allowance for unflushed records beyond the log tail: one append, which the leader limits to this
/// size. In a long run the lists grow, and 64 entries can reach it.
const PENDING: u64 = 4 << 20;
/// Allowance for the 16 entries that are retained behind a compaction point for lagging followers.
const KEPT: u64 = 256 << 10;
/// Caches count whole pages, and may exceed their capacity by a few.
const SLACK: u64 = 256 << 10;
/// Allowance for internal commands in the sequencer's queue: admin calls, backfills and trims.
const OTHERS: u64 = 8;
/// Bound on volume usage. The clients of a run write a few MiB.
const VOLUME: u64 = 96 << 20;

/// A node's current usage, in calls and bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Held {
    /// Commands queued in the sequencer.
    pub queued: usize,
    /// Calls that wait for a worker.
    pub waiting: usize,
    /// Log records in memory.
    pub log_tail: u64,
    /// Page cache of the log file.
    pub log_pages: u64,
    /// Page cache of the state file.
    pub pages: u64,
    /// Value cache.
    pub values: u64,
    /// Space used on the volume.
    pub volume: u64,
}

/// Size of the log's page cache in all runs, in bytes.
pub const LOG_CACHE: u64 = 1 << 20;
/// Size of the value cache in all runs, in bytes.
pub const VALUE_CACHE: u64 = 1 << 20;

/// Maximum log size of a node once writes have stopped and no follower lags.
pub fn log(limits: &NodeLimits) -> u64 {
    limits.snapshot_after_log_bytes + KEPT
}

/// Describes a usage that exceeds its bound, if any.
pub fn find_violation(host: &str, held: &Held, limits: &NodeLimits) -> Option<String> {
    let queue = limits.queue as u64;
    let bounds = [
        ("the sequencer queue", held.queued as u64, queue + OTHERS),
        ("the worker queue", held.waiting as u64, queue),
        (
            "the log's tail",
            held.log_tail,
            limits.log_tail_bytes + PENDING,
        ),
        ("the log's page cache", held.log_pages, LOG_CACHE + SLACK),
        (
            "the page cache",
            held.pages,
            limits.page_cache_bytes + SLACK,
        ),
        ("the value cache", held.values, VALUE_CACHE + SLACK),
        ("the volume", held.volume, VOLUME),
    ];
    let above = bounds.into_iter().find(|(_, held, most)| held > most);
    above.map(|(what, held, most)| format!("{host}: {what} has {held}; the limit is {most}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_usage_above_its_bound() {
        let limits = NodeLimits::default();
        let held = Held {
            log_tail: limits.log_tail_bytes,
            pages: limits.page_cache_bytes,
            values: VALUE_CACHE,
            ..Held::default()
        };
        assert_eq!(find_violation("a", &held, &limits), None);
        let held = Held {
            volume: VOLUME + 1,
            ..held
        };
        let why = find_violation("a", &held, &limits).unwrap();
        assert!(why.starts_with("a: the volume has"), "{why}");
    }

    #[test]
    fn the_tail_may_hold_one_unflushed_append() {
        let limits = NodeLimits::default();
        let check = |unflushed: u64| {
            let held = Held {
                log_tail: limits.log_tail_bytes + unflushed,
                ..Held::default()
            };
            find_violation("a", &held, &limits)
        };
        assert_eq!(check(1_653_985), None);
        let why = check(5 << 20).unwrap();
        assert!(why.starts_with("a: the log's tail has"), "{why}");
    }
}
