//! Keeps the memory account current, and gives memory back when it is short, in the order of what
//! that costs later calls: replaced bundles, idle heaps, caches, the precision of large read sets,
//! and as a last resort, watches.

use std::{convert::Infallible, sync::Arc, time::Duration};

use flower_api::{limits::MIB, sizing::MemoryPlan};
use flower_engine::partition::is_bundle_in_use;
use flower_runtime::{
    env::Mono,
    host::release_free_memory,
    memory::{Balance, Owner},
};

use super::{Monitor, budget, pressure};
use crate::group::Group;

/// How long an extra thread keeps heaps that it does not use.
pub(super) const HEAP_IDLE: Duration = Duration::from_secs(300);
/// The same while memory is short.
const URGENT_HEAP_IDLE: Duration = Duration::from_secs(10);
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// The interval while the memory is nearly full.
const URGENT_MEASURE_EVERY: Duration = Duration::from_millis(200);
/// The shortest interval, in which threads can free what they were asked to.
const MIN_INTERVAL: Duration = Duration::from_millis(25);
/// How often a node that stays short looks for heaps and free pages.
const UNLOAD_EVERY: Duration = Duration::from_secs(1);
/// How long the account must stay exhausted before watches are evicted.
const EVICT_AFTER: Duration = Duration::from_secs(1);
/// An evicted watch frees about this many times its reservation, with its connection.
const FREED_PER_WATCH: u64 = 3;
/// The memory of an idle node without its caches.
const BASE_BYTES: u64 = 8 * MIB;

/// The progress of relief.
#[derive(Default)]
struct Relief {
    next_unload: Mono,
    exhausted_since: Option<Mono>,
}

/// Lets the group's threads recognize replaced bundles. If the state is unreadable, they keep them.
pub(super) fn track_bundles(group: &Arc<Group>) {
    let weak = Arc::downgrade(group);
    let is_replaced = move |hash: &str| {
        weak.upgrade().is_some_and(|group| {
            matches!(is_bundle_in_use(&*group.consensus.view(), hash), Ok(false))
        })
    };
    let bundles = group.workers.bundles();
    bundles.set_replacement_test(Box::new(is_replaced));
}

impl Monitor {
    /// Starts to unload replaced bundles, and extra heaps that have been idle for this long.
    /// Returns whether there are any.
    pub(super) fn unload_heaps(&self, idle: Duration) -> bool {
        let Group {
            workers,
            action_workers,
            ..
        } = &*self.group;
        let has_replaced = workers.bundles().sweep();
        if has_replaced {
            workers.unload_replaced();
            action_workers.unload_replaced();
        }
        has_replaced | workers.unload_idle(idle) | action_workers.unload_idle(idle)
    }

    /// The allocator keeps free pages for each thread, and only that thread can return them.
    pub(super) fn release_free_memory(&self) {
        let env = &self.group.env;
        env.lanes.broadcast(release_free_memory);
        let consensus = env.tasks.for_consensus();
        consensus.spawn_brief("memory release", async { release_free_memory() });
    }

    /// Updates the account. Returns the memory that is used or set aside, which is above the pressure
    /// threshold if a request has lacked any. `None` if the host does not report the usage.
    pub(super) fn measure(&self, plan: &MemoryPlan) -> Option<u64> {
        let Group {
            env,
            consensus,
            queries,
            workers,
            ..
        } = &*self.group;
        let cache = self.sizing.lock().policy?.cache;
        let state = consensus.committed_stats();
        let results = queries.registry().cache_stats().bytes;
        let caches = state.page_cache.bytes + state.value_cache.bytes + results;
        let known = BASE_BYTES + caches + consensus.log_stats().tail_bytes;
        let limits = budget::limits(plan, cache, workers.max_heap_growth());
        let measured = self.meter.unreclaimable_bytes(plan.limit_bytes)?;
        let was_short = env.memory().record(limits, measured, known);
        self.record_demand(caches);
        let usable = plan.limit_bytes - budget::kernel_bytes(plan.limit_bytes, cache);
        let demand = env.memory().balance().used() + usable - limits.budget;
        Some(match was_short {
            true => demand.max(pressure::threshold(plan) + 1),
            false => demand,
        })
    }

    /// Measures the memory and relieves it, for as long as the future is polled.
    pub(super) async fn watch_memory(&self) -> Infallible {
        let env = &self.group.env;
        let mut relief = Relief::default();
        let mut updates = env.memory().open(Owner::Watches, None);
        loop {
            updates.set(self.watches.unread_bytes());
            let pause = match self.relieve(&mut relief).await {
                true => env.sleep(URGENT_MEASURE_EVERY),
                false => env.tick(MEASURE_EVERY),
            };
            let earliest = self.group.now() + MIN_INTERVAL;
            tokio::select! {
                biased;
                () = pause => {}
                () = env.memory().needs_measurement() => env.clock.sleep_until(earliest).await,
            }
        }
    }

    /// Takes the next step of relief, or restores the caches. Returns whether memory is nearly full.
    async fn relieve(&self, relief: &mut Relief) -> bool {
        let _resizing = self.resizing.lock().await;
        let measure = |plan| Some((plan, self.measure(&plan)?));
        let Some((plan, demand)) = self.plan().and_then(measure) else {
            return false;
        };
        let threshold = pressure::threshold(&plan);
        let now = self.group.now();
        if demand > threshold && now >= relief.next_unload {
            relief.next_unload = now + UNLOAD_EVERY;
            self.release_free_memory();
            let had_extra = self.group.workers.extra() > 0;
            self.group.workers.set_extra(0);
            if self.unload_heaps(URGENT_HEAP_IDLE) || had_extra {
                return true;
            }
        }
        let balance = self.group.env.memory().balance();
        let changed = self.sizing.lock().pressure.observe(demand, &plan, now);
        if changed {
            self.resize(plan).await;
            let used_mib = balance.used() / MIB;
            let limit_mib = plan.limit_bytes / MIB;
            let holders = balance.largest_holders();
            match demand > threshold {
                true => warn!(
                    used_mib,
                    limit_mib, holders, "memory is short; halved the caches"
                ),
                false => info!(
                    used_mib,
                    limit_mib, "memory is available again; doubled the caches"
                ),
            }
        }
        if changed || balance.excess() == 0 {
            relief.exhausted_since = None;
        } else if now - *relief.exhausted_since.get_or_insert(now) >= EVICT_AFTER {
            relief.exhausted_since = None;
            self.evict_watches(&balance);
        }
        demand > threshold / 10 * 9
    }

    /// Other work ends by itself, but watches would keep new connections out for good.
    fn evict_watches(&self, balance: &Balance) {
        let read_sets = self.watches.coarsen_large();
        if read_sets > 0 {
            return warn!(
                read_sets,
                "memory is exhausted; made large read sets coarse. Raise the memory limit"
            );
        }
        let Balance {
            limits, reserved, ..
        } = balance;
        let evictable = reserved[Owner::Watches].saturating_sub(limits.allowance);
        let bytes = evictable.min((balance.excess() + limits.allowance) / FREED_PER_WATCH);
        if bytes > 0 {
            let watches = self.watches.evict(bytes);
            warn!(
                watches,
                holders = balance.largest_holders(),
                "memory is exhausted; told watches to reconnect. Raise the memory limit"
            );
        }
    }
}
