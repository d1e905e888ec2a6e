//! Capacity of a running node: cache resizing, the disk forecast and the memory recommendation.

mod advice;
mod budget;
mod demand;
mod forecast;
mod history;
mod idle;
pub mod limits;
mod pressure;
mod relief;
mod scaling;
mod value_cache;

use std::{sync::Arc, time::Duration};

use flower_api::{
    capacity::{Capacity, Resources, StorageFormat},
    sizing::{CachePolicy, MemoryPlan, files_bytes},
};
use flower_runtime::{
    env::{Fatal, Mono},
    host::footprint::Meter,
    memory::Owner,
};
use flower_store::compaction;
use parking_lot::Mutex;

use crate::{group::Group, read::watch::Watches};
use advice::Adviser;
use history::{History, Sample};
use idle::{Activity, ReleaseSchedule};
use limits::Policy;
use pressure::Pressure;
use value_cache::{Reads, ValueCacheSize};

const SAMPLE_EVERY: Duration = Duration::from_secs(2);

/// Samples a node's usage, and resizes its caches.
pub struct Monitor {
    group: Arc<Group>,
    watches: Watches,
    meter: Meter,
    sizing: Mutex<Sizing>,
    /// Held while the caches are resized.
    resizing: tokio::sync::Mutex<()>,
}

/// The part of a node's sizing that changes while it runs.
struct Sizing {
    plan: Option<MemoryPlan>,
    /// Set once the node follows its limits.
    policy: Option<Policy>,
    /// A lower limit that was announced, and when that lapses.
    announced: Option<(u64, Mono)>,
    /// The limit at which the kernel kills the node, if the plan follows a lower `memory.high`.
    hard_limit: Option<u64>,
    pressure: Pressure,
    value_cache: ValueCacheSize,
    target_workers: u32,
    history: History,
    adviser: Adviser,
}

impl Monitor {
    /// Starts from the node's first memory plan, if it has a limit.
    pub fn new(
        group: &Arc<Group>,
        watches: &Watches,
        meter: &Meter,
        plan: Option<MemoryPlan>,
    ) -> Self {
        relief::track_bundles(group);
        let sizing = Sizing {
            plan,
            policy: None,
            announced: None,
            hard_limit: None,
            pressure: Pressure::default(),
            value_cache: ValueCacheSize::default(),
            target_workers: group.settings.workers,
            history: History::default(),
            adviser: Adviser::default(),
        };
        Self {
            group: group.clone(),
            watches: watches.clone(),
            meter: meter.clone(),
            sizing: sizing.into(),
            resizing: tokio::sync::Mutex::default(),
        }
    }

    /// How the memory limit is split now; `None` without a limit.
    pub fn plan(&self) -> Option<MemoryPlan> {
        self.sizing.lock().plan
    }

    /// Records disk and cache usage until the node stops.
    pub async fn sample_usage(self: Arc<Self>) -> Result<(), Fatal> {
        let mut snapshots = 0;
        let mut releases = ReleaseSchedule::default();
        let env = &self.group.env;
        loop {
            tokio::select! {
                biased;
                () = env.tasks.stopping() => return Ok(()),
                () = env.tick(SAMPLE_EVERY) => {}
            }
            self.unload_heaps(relief::HEAP_IDLE);
            if releases.observe(self.activity()) {
                self.release_free_memory();
            }
            self.size_value_cache().await;
            let view = self.group.consensus.view();
            let state = self.group.consensus.committed_stats();
            let sample = Sample {
                at: self.group.now(),
                used_bytes: self.group.consensus.volume().used_beside_log(),
                stored_bytes: state.totals.stored_bytes(),
                encoded_bytes: view.encoded_bytes(),
                receipt_bytes: state.receipt_bytes,
                receipts: state.receipts,
                revision: view.revision().0,
            };
            // Catching up is not growth.
            let installed = std::mem::replace(&mut snapshots, view.images_received()) != snapshots;
            let replaying = !*self.group.consensus.recovered().borrow();
            self.update_advice(installed || replaying);
            let history = &mut self.sizing.lock().history;
            if installed || replaying {
                *history = History::default();
            }
            history.push(sample);
        }
    }

    async fn size_value_cache(&self) {
        let Some((model, calls)) = self.model().zip(self.group.env.disk.call_reads()) else {
            return;
        };
        let cache = self.group.consensus.committed_stats().value_cache;
        let reads = Reads {
            cached_bytes: cache.bytes,
            row_hits: self.group.consensus.view().row_cache_hits(),
            misses: cache.misses,
            disk_pages: calls.disk_pages(),
        };
        let changed = {
            let sizing = &mut *self.sizing.lock();
            let adviser = &sizing.adviser;
            let cost = |bytes| adviser.displacement(&model, value_cache::MIN_BYTES, bytes);
            let planned = model.plan.value_cache_bytes;
            (sizing.value_cache).observe(reads, planned, cost, self.group.now())
        };
        if changed {
            self.reapply_plan().await;
        }
    }

    async fn reapply_plan(&self) {
        let _resizing = self.resizing.lock().await;
        if let Some(plan) = self.plan() {
            self.resize(plan).await;
        }
    }

    fn activity(&self) -> Activity {
        let results = self.group.queries.registry().cache_stats();
        let heaps = self.group.workers.heaps() + self.group.action_workers.heaps();
        Activity {
            calls: self.group.consensus.view().revision().0 + results.hits + results.misses,
            result_bytes: results.bytes,
            heaps,
            connections_mib: self.group.env.memory().balance().reserved[Owner::Connections] >> 20,
        }
    }

    /// The capacity section of the node's report.
    pub fn report(&self) -> Capacity {
        let consensus = &self.group.consensus;
        let state = consensus.committed_stats();
        let lookups = state.value_cache.hits + state.page_cache.hits + state.page_cache.misses;
        let sizing = self.sizing.lock();
        let retention = Duration::from_millis(self.group.settings.retention_ms);
        Capacity {
            workers: self.group.settings.workers,
            target_workers: sizing.target_workers,
            recommended_memory_bytes: sizing.adviser.autoscaling_bytes(lookups),
            forecast: forecast::of(
                &sizing.history,
                &consensus.retained_log().available(),
                retention,
            ),
            log_bytes: consensus.log_stats().log_bytes,
            snapshot_bandwidth_bytes: consensus.snapshot_bandwidth(),
            snapshot_seconds_left: consensus.snapshot_seconds_left(),
            compaction: consensus.me().compaction(),
            compaction_needs_bytes: compaction::needs_bytes_for(&consensus.view()),
        }
    }

    /// The resources section of the node's report.
    pub fn resources(&self) -> Resources {
        let view = self.group.consensus.view();
        let storage_format = view.storage_format();
        let sizing = self.sizing.lock();
        Resources {
            storage_format,
            conversion_pending: flower_store::compaction::needs_conversion(
                &*self.group.env.disk,
                &view,
            ),
            min_memory_bytes: (sizing.policy.zip(sizing.plan))
                .map(|(policy, plan)| policy.min_limit(&plan)),
            watch_limit: self.watches.limit(),
            cache_sheds: sizing.pressure.sheds(),
            encoded_bytes: (storage_format == Some(StorageFormat::Dense))
                .then(|| view.encoded_bytes()),
            volume: Some(self.group.consensus.volume().latest()),
            memory_advice: sizing.adviser.advice(),
            memory_account: self.account_usage(),
        }
    }

    /// Applies a memory plan, less what pressure has shed, to the caches and the account.
    async fn resize(&self, plan: MemoryPlan) {
        let (pressure, policy, value_cache) = {
            let mut sizing = self.sizing.lock();
            let old = sizing.plan.replace(plan);
            if old.is_some_and(|old| old.limit_bytes != plan.limit_bytes) {
                sizing.adviser.withdraw();
                sizing.pressure.restore();
            }
            (sizing.pressure, sizing.policy, sizing.value_cache)
        };
        if let Some(limits) = policy.and_then(|policy| policy.watch_limits(&plan)) {
            self.watches.resize(limits);
        }
        let (consensus, queries) = (&self.group.consensus, &self.group.queries);
        let results = pressure.remaining(plan.query_cache_bytes);
        queries.registry().resize_cache(results);
        let recent = pressure.remaining(plan.recent_bytes);
        consensus.recent().with(|ring| ring.resize(recent));
        let values = pressure.remaining(match policy.map(|policy| policy.cache) {
            Some(CachePolicy::Auto { .. }) => value_cache.bytes(plan.value_cache_bytes),
            _ => plan.value_cache_bytes,
        });
        consensus.resize_value_cache(values).await;
        self.release_free_memory();
        let account = self.group.env.memory();
        account.set_ceiling(Owner::Transfers, files_bytes(plan.limit_bytes));
        self.measure(&plan);
    }
}
