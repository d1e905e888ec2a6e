//! The memory recommendation, from cache hit rates.

use std::time::Duration;

use flower_api::{
    limits::MIB,
    sizing::{CachePolicy, MemoryPlan},
};

use super::history::Window;

/// Cache lookups needed for a meaningful hit rate.
const MIN_LOOKUPS: f64 = 10_000.0;
/// Above this share of misses, full caches are too small.
const MAX_MISS_RATE: f64 = 0.02;
/// Less memory is recommended only after observing this long.
const SHRINK_AFTER: Duration = Duration::from_secs(12 * 3_600);
/// Granularity of a recommendation, and the smallest caches that it allows for.
const STEP_BYTES: u64 = 64 * MIB;

/// The limit that doubles caches which miss too often, or trims caches that stay mostly empty.
pub(super) fn memory_limit(window: &Window, plan: &MemoryPlan, cache: CachePolicy) -> Option<u64> {
    let misses = window.change(|sample| sample.misses);
    let lookups = window.change(|sample| sample.lookups);
    if lookups < MIN_LOOKUPS {
        return None;
    }
    // The caches include the part of the kernel's that exceeds the configured headroom.
    let usable = cache.usable_bytes(plan.limit_bytes);
    let others = plan.planned_bytes() - plan.page_cache_bytes - plan.value_cache_bytes;
    let caches = usable.saturating_sub(others);
    let evicting = window.change(|sample| sample.evictions) > 0.0;
    let enough = (2 * window.last.cached_bytes).max(STEP_BYTES);
    let wanted = if evicting && misses / lookups > MAX_MISS_RATE {
        2 * caches
    } else if !evicting && window.length() >= SHRINK_AFTER && 2 * enough < caches {
        enough
    } else {
        return Some(plan.limit_bytes);
    };
    let limit = (others + wanted) as f64 * plan.limit_bytes as f64 / usable as f64;
    Some((limit as u64).next_multiple_of(STEP_BYTES))
}

/// Restates the advice for a `planned` limit in terms of the hard limit, which is the one that users
/// and the operator set. The distance between the two stays the same.
pub(super) fn as_hard_limit(advice: u64, planned: u64, hard: Option<u64>) -> u64 {
    match hard {
        None => advice,
        Some(hard) if advice == planned => hard,
        Some(hard) => (advice + hard.saturating_sub(planned)).next_multiple_of(MIB),
    }
}

#[cfg(test)]
mod tests {
    use flower_api::sizing::{Workload, split};

    use super::*;
    use crate::{capacity::history::Sample, env::Mono};

    #[test]
    fn a_throttling_limit_does_not_lower_the_recommendation() {
        let advise = |mib| as_hard_limit(mib * MIB, 1_894 * MIB, Some(2_048 * MIB)) / MIB;
        assert_eq!([1_894, 3_392, 448].map(advise), [2_048, 3_546, 602]);
    }

    #[test]
    fn the_recommendation_follows_the_hit_rate() {
        let plan = split(1_024 * MIB, CachePolicy::default(), Workload::default()).unwrap();
        for (hours, hits, misses, evictions, expected) in [
            (1, 50, 50, 50, None),
            (1, 90_000, 10_000, 10_000, Some(1_792)),
            // Cold, not full.
            (1, 90_000, 10_000, 0, Some(1_024)),
            (24, 99_900, 100, 100, Some(1_024)),
            (24, 100_000, 0, 0, Some(384)),
        ] {
            let at = Mono(Duration::from_secs(hours * 3_600));
            let last = Sample {
                at,
                lookups: hits + misses,
                misses,
                evictions,
                cached_bytes: 40 * MIB,
                ..Sample::default()
            };
            let window = Window {
                first: Sample::default(),
                last,
            };
            assert_eq!(
                memory_limit(&window, &plan, CachePolicy::default()).map(|bytes| bytes / MIB),
                expected
            );
        }
    }
}
