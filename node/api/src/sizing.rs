//! Splits a memory limit into caches, heaps and headroom. The node uses this at startup, and the
//! operator uses it to reject a spec that cannot fit.

mod actions;
mod profile;

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits::{GIB, HEAP_BYTES, KIB, MIB, parse_bytes};
pub use actions::ActionPlan;
pub use profile::Profile;
use profile::Reserved;

/// How caches are sized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CachePolicy {
    /// From the limit, after fixed parts and headroom.
    Auto {
        /// Part of the limit left to the kernel's file cache and to peaks, in percent.
        headroom_percent: u8,
    },
    /// Given sizes.
    Fixed {
        /// Page cache of `state.redb`.
        page_cache_bytes: u64,
        /// Parsed values.
        value_cache_bytes: u64,
        /// As in `Auto`.
        headroom_percent: u8,
    },
}

/// Default of `headroom_percent`.
pub const HEADROOM_PERCENT: u8 = 20;

impl Default for CachePolicy {
    fn default() -> Self {
        Self::Auto {
            headroom_percent: HEADROOM_PERCENT,
        }
    }
}

impl CachePolicy {
    /// The part of `limit` that is not headroom.
    pub fn usable_bytes(self, limit: u64) -> u64 {
        let (Self::Auto { headroom_percent }
        | Self::Fixed {
            headroom_percent, ..
        }) = self;
        limit - limit / 100 * u64::from(headroom_percent.min(80))
    }
}

/// The memory settings that do not depend on the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Workload {
    /// JavaScript workers.
    pub workers: u32,
    /// Heap of each.
    pub heap_bytes: u64,
    /// Memory for recently written keys; by default a share of the value caches.
    pub recent_bytes: Option<u64>,
    /// Memory for cached query results; by default a share of the value caches.
    pub query_cache_bytes: Option<u64>,
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            workers: 3,
            heap_bytes: HEAP_BYTES,
            recent_bytes: None,
            query_cache_bytes: None,
        }
    }
}

/// Allowed values of `FLOWER_WORKERS`.
pub const WORKERS: RangeInclusive<u64> = 1..=64;
/// Allowed values of `FLOWER_LIMIT_HEAP`.
pub const HEAP: RangeInclusive<u64> = 4 * MIB..=GIB;
/// Allowed values of `FLOWER_HEADROOM_PERCENT`.
pub const HEADROOM: RangeInclusive<u64> = 5..=80;
/// Allowed values of `FLOWER_PAGE_CACHE_BYTES`.
pub const PAGE_CACHE: RangeInclusive<u64> = 4 * MIB..=1_024 * GIB;
/// Allowed values of `FLOWER_VALUE_CACHE_BYTES`.
pub const VALUE_CACHE: RangeInclusive<u64> = MIB..=1_024 * GIB;
/// Allowed values of `FLOWER_RECENT_WRITES_BYTES`.
pub const RECENT: RangeInclusive<u64> = 64 * KIB..=GIB;
/// Allowed values of `FLOWER_QUERY_CACHE_BYTES`.
pub const QUERY_CACHE: RangeInclusive<u64> = 64 * KIB..=64 * GIB;

impl Workload {
    /// The workload of a node with these environment variables. Invalid values are ignored, because
    /// the node reports them itself.
    pub fn of_variables<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let profile = Profile::named(value("FLOWER_PROFILE"));
        let value = |name: &str| value(name).or_else(|| profile.default_of(name));
        let given = |name: &str, allowed: RangeInclusive<u64>| {
            parse_bytes(value(name)?).filter(|number| allowed.contains(number))
        };
        let default = Self::default();
        let workers =
            given("FLOWER_WORKERS", WORKERS).and_then(|number| u32::try_from(number).ok());
        Self {
            workers: workers.unwrap_or(default.workers),
            heap_bytes: given("FLOWER_LIMIT_HEAP", HEAP).unwrap_or(default.heap_bytes),
            recent_bytes: given("FLOWER_RECENT_WRITES_BYTES", RECENT),
            query_cache_bytes: given("FLOWER_QUERY_CACHE_BYTES", QUERY_CACHE),
        }
    }
}

/// A memory limit, split. All bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemoryPlan {
    /// The limit that was split.
    pub limit_bytes: u64,
    /// Program, Raft, HTTP and requests in flight.
    pub fixed_bytes: u64,
    /// JavaScript heaps of all workers.
    pub heaps_bytes: u64,
    /// Log tail and messages to peers.
    pub log_bytes: u64,
    /// Page cache of `raft.redb`.
    pub log_page_cache_bytes: u64,
    /// Page cache of `state.redb`.
    pub page_cache_bytes: u64,
    /// Parsed values.
    pub value_cache_bytes: u64,
    /// Keys written lately.
    #[serde(default)]
    pub recent_bytes: u64,
    /// Results of queries with what they read.
    #[serde(default)]
    pub query_cache_bytes: u64,
    /// Left to the kernel's file cache and to peaks.
    pub headroom_bytes: u64,
}

impl MemoryPlan {
    /// Everything but the headroom.
    pub fn planned_bytes(&self) -> u64 {
        self.fixed_bytes
            + self.heaps_bytes
            + self.log_bytes
            + self.log_page_cache_bytes
            + self.page_cache_bytes
            + self.value_cache_bytes
            + self.recent_bytes
            + self.query_cache_bytes
    }

    /// The plan of a node without a memory limit, given this one for the host's memory. Larger
    /// caches would take memory from other programs to duplicate the kernel's file cache.
    #[must_use]
    pub fn without_limit(self, policy: CachePolicy, load: Workload) -> Self {
        let recent = load.recent_bytes.unwrap_or(UNLIMITED_RECENT_BYTES);
        let values = UNLIMITED_VALUE_CACHE_BYTES;
        self.with_caches_within(policy, PAGE_CACHE_PREFERRED_BYTES, values, recent)
    }

    /// Moves what exceeds these sizes to the headroom, unless the caches have fixed sizes.
    fn with_caches_within(self, policy: CachePolicy, pages: u64, values: u64, recent: u64) -> Self {
        if matches!(policy, CachePolicy::Fixed { .. }) {
            return self;
        }
        let mut plan = Self {
            page_cache_bytes: self.page_cache_bytes.min(pages),
            value_cache_bytes: self.value_cache_bytes.min(values),
            recent_bytes: self.recent_bytes.min(recent),
            ..self
        };
        plan.headroom_bytes += self.planned_bytes() - plan.planned_bytes();
        plan
    }
}

/// The limit is too small.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "a memory limit of {} MiB is too small: program {} + JavaScript heaps {} + log {} + page \
     caches {} + value cache {} MiB, plus {percent}% headroom, need {} MiB; raise \
     resources.limits.memory to at least that{}",
    limit / MIB, fixed / MIB, heaps / MIB, log / MIB, pages / MIB, values / MIB, needed.div_ceil(MIB), if *fixed_caches { " or lower cache.pageCacheBytes and cache.valueCacheBytes" } else { "" }
)]
pub struct CannotFit {
    limit: u64,
    fixed: u64,
    heaps: u64,
    log: u64,
    pages: u64,
    values: u64,
    percent: u64,
    /// The smallest sufficient limit.
    pub needed: u64,
    fixed_caches: bool,
}

/// The page cache gets this much before the value cache grows, because half of it buffers writes.
const PAGE_CACHE_PREFERRED_BYTES: u64 = 16 * MIB;
/// Smallest page cache. It lets the defaults fit 250Mi, a VerticalPodAutoscaler's default minimum.
const PAGE_CACHE_MIN_BYTES: u64 = 8 * MIB;
/// Pages get half of the cache memory, up to this much.
const PAGE_CACHE_MAX_BYTES: u64 = 1024 * MIB;
/// The page cache cannot shrink while the node runs, so it takes only the limit divided by this.
/// The other pages stay in the kernel's file cache, which yields to pressure.
const PAGE_CACHE_PART: u64 = 64;
/// The smallest value cache, including the shares for recent writes and query results.
const VALUE_CACHE_MIN_BYTES: u64 = 8 * MIB;
/// Recently written keys get the value caches' memory divided by this, within bounds.
const RECENT_PART: u64 = 128;
const RECENT_MIN_BYTES: u64 = MIB;
const RECENT_MAX_BYTES: u64 = 32 * MIB;
/// The sizes on a node without a memory limit.
const UNLIMITED_VALUE_CACHE_BYTES: u64 = 32 * MIB;
const UNLIMITED_RECENT_BYTES: u64 = MIB;
/// Query results get the value caches' memory divided by this, within bounds.
const QUERY_CACHE_PART: u64 = 8;
const QUERY_CACHE_MIN_BYTES: u64 = 2 * MIB;
const QUERY_CACHE_MAX_BYTES: u64 = 256 * MIB;
const _: () = assert!(RECENT_MIN_BYTES + QUERY_CACHE_MIN_BYTES < VALUE_CACHE_MIN_BYTES);

/// The memory for recently written keys and for query results: as configured, or else a share of
/// `values`.
fn shares(load: Workload, values: u64) -> (u64, u64) {
    let part = |of: u64, low: u64, high: u64| (values / of).clamp(low, high);
    (
        load.recent_bytes
            .unwrap_or_else(|| part(RECENT_PART, RECENT_MIN_BYTES, RECENT_MAX_BYTES)),
        load.query_cache_bytes.unwrap_or_else(|| {
            part(
                QUERY_CACHE_PART,
                QUERY_CACHE_MIN_BYTES,
                QUERY_CACHE_MAX_BYTES,
            )
        }),
    )
}

/// The part of that memory which is additional to `values`: the explicitly configured sizes, or all
/// of it if the value cache's size is fixed.
fn on_top(load: Workload, values: u64, fixed_caches: bool) -> u64 {
    let (recent, results) = shares(load, values);
    let counted = |given: Option<u64>, share| match given {
        None if !fixed_caches => 0,
        _ => share,
    };
    counted(load.recent_bytes, recent) + counted(load.query_cache_bytes, results)
}

fn split_around(
    reserved: &Reserved,
    limit: u64,
    policy: CachePolicy,
    load: Workload,
) -> Result<MemoryPlan, CannotFit> {
    let heaps = u64::from(load.workers) * load.heap_bytes;
    let base = reserved.fixed + heaps + reserved.log + reserved.log_pages;
    let (headroom_percent, given) = match policy {
        CachePolicy::Auto { headroom_percent } => (headroom_percent, None),
        CachePolicy::Fixed {
            page_cache_bytes,
            value_cache_bytes,
            headroom_percent,
        } => (
            headroom_percent,
            Some((page_cache_bytes, value_cache_bytes)),
        ),
    };
    let percent = u64::from(headroom_percent.min(80));
    let headroom = limit - policy.usable_bytes(limit);
    let fixed_caches = given.is_some();
    let (pages_min, values_min) = given.unwrap_or((PAGE_CACHE_MIN_BYTES, VALUE_CACHE_MIN_BYTES));
    let extra = on_top(load, values_min, fixed_caches);
    // Configured sizes are arbitrary, so the sums must not overflow.
    let caches = [pages_min, values_min, extra];
    let used = caches.into_iter().fold(base, u64::saturating_add);
    if used > limit - headroom {
        let needed = (u128::from(used) * 100).div_ceil(u128::from(100 - percent));
        let needed = u64::try_from(needed).unwrap_or(u64::MAX).div_ceil(MIB);
        return Err(CannotFit {
            limit,
            fixed: reserved.fixed,
            heaps,
            log: reserved.log,
            pages: pages_min.saturating_add(reserved.log_pages),
            values: values_min.saturating_add(extra),
            percent,
            needed: (needed + 1).saturating_mul(MIB),
            fixed_caches,
        });
    }
    let (page_cache_bytes, values) = given.unwrap_or_else(|| {
        let rest = limit - headroom - base - extra;
        let pages = (rest / 2)
            .clamp(PAGE_CACHE_PREFERRED_BYTES, PAGE_CACHE_MAX_BYTES)
            .min(rest - VALUE_CACHE_MIN_BYTES);
        (pages, rest - pages)
    });
    let most = (limit / PAGE_CACHE_PART).max(PAGE_CACHE_PREFERRED_BYTES);
    let file_cache = match fixed_caches {
        true => 0,
        false => page_cache_bytes.saturating_sub(most),
    };
    let (recent_bytes, query_cache_bytes) = shares(load, values);
    let value_cache_bytes = values + extra - recent_bytes - query_cache_bytes;
    Ok(MemoryPlan {
        limit_bytes: limit,
        fixed_bytes: reserved.fixed,
        heaps_bytes: heaps,
        log_bytes: reserved.log,
        log_page_cache_bytes: reserved.log_pages,
        page_cache_bytes: page_cache_bytes - file_cache,
        value_cache_bytes,
        recent_bytes,
        query_cache_bytes,
        headroom_bytes: headroom + file_cache,
    })
}

/// Splits a new limit for a running node, whose page cache and workers cannot change. The headroom
/// and the value caches absorb the difference; `None` if too little is left for them.
fn resplit(
    running: &MemoryPlan,
    limit: u64,
    policy: CachePolicy,
    load: Workload,
) -> Option<MemoryPlan> {
    let reserved = Reserved {
        fixed: running.fixed_bytes,
        log: running.log_bytes,
        log_pages: running.log_page_cache_bytes,
    };
    let fresh = split_around(&reserved, limit, policy, load).ok()?;
    if fresh.page_cache_bytes == running.page_cache_bytes {
        return Some(fresh);
    }
    let wanted = fresh.value_cache_bytes + fresh.recent_bytes + fresh.query_cache_bytes;
    let others = fresh.planned_bytes() - wanted - fresh.page_cache_bytes + running.page_cache_bytes;
    let rest = policy.usable_bytes(limit).checked_sub(others)?.min(wanted);
    let values = rest.checked_sub(on_top(load, 0, false))?;
    let (recent_bytes, query_cache_bytes) = shares(load, values);
    (values >= VALUE_CACHE_MIN_BYTES).then(|| MemoryPlan {
        page_cache_bytes: running.page_cache_bytes,
        value_cache_bytes: rest - recent_bytes - query_cache_bytes,
        recent_bytes,
        query_cache_bytes,
        headroom_bytes: limit - others - rest,
        ..fresh
    })
}

/// The least memory of waiting actions: their requests, responses and idle heaps. [`ActionPlan`] adds
/// what the limit has to spare.
pub fn actions_bytes(limit: u64) -> u64 {
    (limit / 16).clamp(4 * MIB, GIB)
}

/// The memory of a node's uploads and downloads. The least holds one part of an upload to S3.
pub fn files_bytes(limit: u64) -> u64 {
    (6 * MIB + limit.saturating_sub(250 * MIB) / 12).min(256 * MIB)
}

/// The lowest limit, in whole MiB, that [`resplit`] accepts.
pub fn min_limit(running: &MemoryPlan, policy: CachePolicy, load: Workload) -> u64 {
    let (mut refused, mut accepted) = (0, running.limit_bytes.div_ceil(MIB));
    while refused + 1 < accepted {
        let mib = refused.midpoint(accepted);
        match resplit(running, mib * MIB, policy, load) {
            Some(_) => accepted = mib,
            None => refused = mib,
        }
    }
    (accepted * MIB).min(running.limit_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(limit: u64, policy: CachePolicy, load: Workload) -> Result<MemoryPlan, CannotFit> {
        Profile::Standard.split(limit, policy, load, false)
    }

    #[test]
    fn every_split_fits_and_the_reported_minimum_suffices() {
        for mib in (16..4_096).step_by(7).chain([65_536]) {
            let limit = mib * MIB;
            for policy in [
                CachePolicy::default(),
                CachePolicy::Auto {
                    headroom_percent: 40,
                },
                CachePolicy::Fixed {
                    page_cache_bytes: 64 * MIB,
                    value_cache_bytes: 32 * MIB,
                    headroom_percent: 10,
                },
                CachePolicy::Fixed {
                    page_cache_bytes: 1 << 60,
                    value_cache_bytes: 64 * MIB,
                    headroom_percent: 10,
                },
            ] {
                let given = Workload {
                    recent_bytes: Some(4 * MIB),
                    query_cache_bytes: Some(64 * MIB),
                    ..Workload::default()
                };
                for load in [Workload::default(), given] {
                    match split(limit, policy, load) {
                        Ok(plan) => {
                            let all = plan.planned_bytes() + plan.headroom_bytes;
                            assert!(all <= limit, "{mib} MiB");
                            let recent = load.recent_bytes.unwrap_or(plan.recent_bytes);
                            let results = load.query_cache_bytes;
                            assert_eq!(plan.recent_bytes, recent);
                            assert_eq!(
                                plan.query_cache_bytes,
                                results.unwrap_or(plan.query_cache_bytes)
                            );
                            assert!(plan.value_cache_bytes >= 5 * MIB, "{plan:?}");
                        }
                        Err(refusal) => {
                            assert!(refusal.needed > limit);
                            assert!(split(refusal.needed, policy, load).is_ok(), "{refusal}");
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn the_default_limit_fits() {
        let plan = split(512 * MIB, CachePolicy::default(), Workload::default()).unwrap();
        assert!(plan.value_cache_bytes >= 64 * MIB, "{plan:?}");
        let shares = plan.recent_bytes + plan.query_cache_bytes;
        assert!(plan.value_cache_bytes >= 4 * shares, "{plan:?}");
    }

    #[test]
    fn without_a_limit_only_automatic_caches_are_small() {
        let plan = |policy, load| {
            let plan = split(64 * GIB, policy, load).unwrap();
            let plan = plan.without_limit(policy, load);
            [
                plan.page_cache_bytes,
                plan.value_cache_bytes,
                plan.recent_bytes,
            ]
            .map(|b| b / MIB)
        };
        let load = Workload::default();
        assert_eq!(plan(CachePolicy::default(), load), [16, 32, 1]);
        let recent_bytes = Some(64 * MIB);
        let given = Workload {
            recent_bytes,
            ..load
        };
        assert_eq!(plan(CachePolicy::default(), given), [16, 32, 64]);
        let fixed = CachePolicy::Fixed {
            page_cache_bytes: GIB,
            value_cache_bytes: GIB,
            headroom_percent: 10,
        };
        assert_eq!(plan(fixed, load), [1_024, 1_024, 8]);
    }

    #[test]
    fn a_fixed_value_cache_gets_its_exact_size() {
        let policy = CachePolicy::Fixed {
            page_cache_bytes: 64 * MIB,
            value_cache_bytes: 32 * MIB,
            headroom_percent: 10,
        };
        let plan = split(512 * MIB, policy, Workload::default()).unwrap();
        assert_eq!(plan.value_cache_bytes, 32 * MIB);
        assert_eq!(plan.recent_bytes, MIB);
        assert_eq!(plan.query_cache_bytes, 4 * MIB);
    }
}
