//! Sizes an automatic value cache within its plan. Pure.
//!
//! Whatever it takes, the kernel's file cache loses, and a page holds rows more densely. So disk
//! reads alone are no reason to grow: the cache would cause the reads that keep it large. It pays
//! only for hot rows on pages that the kernel cannot keep anyway.

use std::time::Duration;

use flower_api::limits::MIB;
use flower_runtime::env::Mono;

pub(super) const MIN_BYTES: u64 = 4 * MIB;
/// A sample is busy if it has this many misses, and as many pages read from the disk.
const MIN_MISSES: u64 = 32;
/// The cache halves after this long without a busy sample.
const CALM: Duration = Duration::from_secs(300);
/// It grows only while it would add at most this share to the disk reads, even if it saved none.
const GROW_COST: f64 = 0.05;
/// It halves once it adds more than this.
const SHRINK_COST: f64 = 0.1;

/// The cache's counters, and the disk reads of calls.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reads {
    pub cached_bytes: u64,
    pub row_hits: u64,
    pub misses: u64,
    pub disk_pages: u64,
}

/// Disk reads a second, as predicted from the distances between the uses of pages.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Displacement {
    /// Those of pages that the kernel would drop even beside the smallest value cache.
    pub repeated_reads: f64,
    /// Those that a larger one would add by taking the kernel's memory.
    pub added_reads: f64,
}

impl Displacement {
    fn is_below(self, share: f64) -> bool {
        self.added_reads < share * self.repeated_reads
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ValueCacheSize {
    doublings: u32,
    last: Reads,
    calm_since: Mono,
}

impl ValueCacheSize {
    pub fn bytes(&self, planned: u64) -> u64 {
        (MIN_BYTES << self.doublings).min(planned)
    }

    /// Takes a sample, and the cost of each size. Returns whether the size has changed.
    pub fn observe(
        &mut self,
        reads: Reads,
        planned: u64,
        cost: impl Fn(u64) -> Displacement,
        now: Mono,
    ) -> bool {
        let last = std::mem::replace(&mut self.last, reads);
        let hits = reads.row_hits.saturating_sub(last.row_hits);
        let misses = reads.misses.saturating_sub(last.misses);
        let disk_pages = reads.disk_pages.saturating_sub(last.disk_pages);
        let before = self.bytes(planned);
        if misses.min(disk_pages) >= MIN_MISSES {
            self.calm_since = now;
            let hit_share = hits as f64 / (hits + misses) as f64;
            let can_grow = reads.cached_bytes >= before / 4 * 3 && before < planned;
            // Under a uniform load, its hits save fewer reads than its memory would in the kernel.
            if can_grow && cost(planned.min(2 * before)).is_below(hit_share.min(GROW_COST)) {
                self.doublings += 1;
            } else if cost(before).added_reads > 0.0 && !cost(before).is_below(SHRINK_COST) {
                self.doublings = self.doublings.saturating_sub(1);
            }
        } else if now - self.calm_since >= CALM {
            self.calm_since = now;
            self.doublings = self.doublings.saturating_sub(1);
        }
        self.bytes(planned) != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLANNED: u64 = 100 * MIB;
    const KERNEL_MIB: f64 = 380.0;

    /// Pages are read uniformly, behind a cache that has this share of hits.
    struct Load {
        data_mib: f64,
        hit_share: fn(f64) -> f64,
        is_busy: bool,
    }

    /// Runs a load for some samples, and returns the cache's size in MiB.
    fn run(size: &mut ValueCacheSize, load: &Load, seconds: std::ops::Range<u64>) -> u64 {
        let misses = |bytes: u64| {
            let file_cache = KERNEL_MIB - ((bytes - MIN_BYTES) / MIB) as f64;
            (1.0 - file_cache / load.data_mib).max(0.0)
        };
        let cost = |bytes| Displacement {
            repeated_reads: misses(MIN_BYTES),
            added_reads: misses(bytes) - misses(MIN_BYTES),
        };
        for second in seconds.step_by(2) {
            let mut reads = size.last;
            reads.cached_bytes = size.bytes(PLANNED);
            let hits = (load.hit_share)((reads.cached_bytes / MIB) as f64) * 100_000.0;
            reads.row_hits += hits as u64;
            reads.misses += 100_000 - hits as u64;
            reads.disk_pages += 1_000 * u64::from(load.is_busy);
            size.observe(reads, PLANNED, cost, Mono(Duration::from_secs(second)));
        }
        size.bytes(PLANNED) / MIB
    }

    fn skewed(data_mib: f64) -> Load {
        Load {
            data_mib,
            hit_share: |_| 0.5,
            is_busy: true,
        }
    }

    #[test]
    fn the_cache_grows_only_for_hot_rows_on_pages_that_the_kernel_cannot_keep() {
        let uniform = Load {
            hit_share: |mib| mib / 2_048.0,
            ..skewed(2_048.0)
        };
        // The first two have only the disk reads of a cold start.
        for (load, expected_mib) in [
            (skewed(200.0), 4),
            (skewed(350.0), 4),
            (skewed(420.0), 4),
            (uniform, 4),
            (skewed(2_048.0), 64),
            (skewed(20_000.0), 100),
        ] {
            let mib = run(&mut ValueCacheSize::default(), &load, 0..100);
            assert_eq!(mib, expected_mib, "{} MiB of data", load.data_mib);
        }
    }

    #[test]
    fn it_shrinks_at_once_if_it_causes_disk_reads_and_slowly_if_there_are_none() {
        let mut size = ValueCacheSize::default();
        assert_eq!(run(&mut size, &skewed(2_048.0), 0..100), 64);
        assert_eq!(run(&mut size, &skewed(380.0), 100..110), 4);
        assert_eq!(run(&mut size, &skewed(2_048.0), 110..200), 64);
        let calm = Load {
            is_busy: false,
            ..skewed(200.0)
        };
        assert_eq!(run(&mut size, &calm, 200..490), 64);
        assert_eq!(run(&mut size, &calm, 490..510), 32);
    }
}
