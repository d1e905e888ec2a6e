//! Decides how far the caches shrink while memory is short. Pure.

use std::time::Duration;

use flower_api::{limits::MIB, sizing::MemoryPlan};
use flower_runtime::env::Mono;

/// The caches are halved at most this many times.
const MAX_HALVINGS: u32 = 6;
/// No cache is shed below this size.
const MIN_BYTES: u64 = MIB;
/// Shedding starts when less than this share of the limit is free, or 3/4 of a smaller headroom.
const FREE_PERCENT: u64 = 15;
/// The caches double again after they would have fitted for this long.
const CALM: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pressure {
    halvings: u32,
    sheds: u64,
    calm_since: Option<Mono>,
}

/// The demand for memory at which shedding starts.
pub(super) fn threshold(plan: &MemoryPlan) -> u64 {
    plan.limit_bytes - (plan.limit_bytes / 100 * FREE_PERCENT).min(plan.headroom_bytes / 4 * 3)
}

impl Pressure {
    /// Takes the memory that is used or set aside. Returns whether the cache sizes have changed.
    pub fn observe(&mut self, used: u64, plan: &MemoryPlan, now: Mono) -> bool {
        let caches = plan.value_cache_bytes + plan.query_cache_bytes + plan.recent_bytes;
        if used + 2 * self.remaining(caches) > threshold(plan) {
            self.calm_since = None;
            let shed = used > threshold(plan) && self.halvings < MAX_HALVINGS;
            self.halvings += u32::from(shed);
            self.sheds += u64::from(shed);
            return shed;
        }
        let grow = self.is_shedding() && now - *self.calm_since.get_or_insert(now) >= CALM;
        if grow {
            (self.halvings, self.calm_since) = (self.halvings - 1, None);
        }
        grow
    }

    /// The size of a cache of `bytes` after shedding.
    pub fn remaining(&self, bytes: u64) -> u64 {
        (bytes >> self.halvings).max(MIN_BYTES).min(bytes)
    }

    pub fn is_shedding(&self) -> bool {
        self.halvings > 0
    }

    pub fn sheds(&self) -> u64 {
        self.sheds
    }

    /// Returns the caches to their planned sizes.
    pub fn restore(&mut self) {
        (self.halvings, self.calm_since) = (0, None);
    }
}

#[cfg(test)]
mod tests {
    use flower_api::sizing::{CachePolicy, Profile, Workload};

    use super::*;

    #[test]
    fn caches_shrink_at_once_and_grow_slowly() {
        let plan = Profile::Standard
            .split(
                512 * MIB,
                CachePolicy::default(),
                Workload::default(),
                false,
            )
            .unwrap();
        let mut pressure = Pressure::default();
        for (second, used_mib, left_mib) in [
            (0, 430, 128),
            (1, 440, 64),
            (2, 440, 32),
            // Twice the caches would not fit.
            (3, 420, 32),
            (100, 420, 32),
            (101, 200, 32),
            (161, 200, 64),
            (162, 200, 64),
            (222, 200, 128),
            (900, 200, 128),
        ] {
            let before = pressure.remaining(128 * MIB);
            let now = Mono(Duration::from_secs(second));
            let changed = pressure.observe(used_mib * MIB, &plan, now);
            assert_eq!(pressure.remaining(128 * MIB), left_mib * MIB, "{second}");
            assert_eq!(changed, before != left_mib * MIB);
        }
        assert_eq!(pressure.sheds(), 2);
    }
}
