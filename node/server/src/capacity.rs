//! Capacity of a running node: cache resizing, the disk forecast and the memory recommendation.

mod advice;
mod forecast;
mod history;
pub mod limits;

use std::{sync::Arc, time::Duration};

use flower_api::{capacity::Capacity, sizing::MemoryPlan};
use flower_store::compaction;
use parking_lot::Mutex;

use crate::{env::Fatal, group::Group};
use history::{History, Sample};

const SAMPLE_EVERY: Duration = Duration::from_secs(2);

/// Samples a node's usage, and resizes its caches.
pub(crate) struct Monitor {
    group: Arc<Group>,
    sizing: Mutex<Sizing>,
}

/// The part of a node's sizing that changes while it runs.
struct Sizing {
    plan: Option<MemoryPlan>,
    target_workers: u32,
    history: History,
}

impl Monitor {
    pub(crate) fn new(group: &Arc<Group>, plan: Option<MemoryPlan>) -> Self {
        let sizing = Sizing {
            plan,
            target_workers: group.settings.workers,
            history: History::default(),
        };
        Self {
            group: group.clone(),
            sizing: sizing.into(),
        }
    }

    pub(crate) fn plan(&self) -> Option<MemoryPlan> {
        self.sizing.lock().plan
    }

    /// Records disk and cache usage until the node stops.
    pub(crate) async fn sample_usage(self: Arc<Self>) -> Result<(), Fatal> {
        let mut snapshots = 0;
        while self
            .group
            .env
            .within(SAMPLE_EVERY, self.group.env.tasks.stopping())
            .await
            .is_none()
        {
            let view = self.group.consensus.view();
            let state = self.group.consensus.committed_stats();
            let sample = Sample {
                at: self.group.now(),
                used_bytes: self.group.consensus.used_beside_log(),
                stored_bytes: state.totals.stored_bytes(),
                receipt_bytes: state.receipt_bytes,
                receipts: state.receipts,
                revision: view.revision().0,
                hits: state.value_cache.hits + state.page_cache.hits,
                misses: state.page_cache.misses,
                evictions: state.page_cache.evictions,
                cached_bytes: state.value_cache.bytes + state.page_cache.bytes,
            };
            // Catching up is not growth, and installing a snapshot resets the cache counters.
            let installed = std::mem::replace(&mut snapshots, view.images_received()) != snapshots;
            let replaying = !*self.group.consensus.recovered().borrow();
            let history = &mut self.sizing.lock().history;
            if installed || replaying {
                *history = History::default();
            }
            history.push(sample);
        }
        Ok(())
    }

    /// The capacity section of the node's report.
    pub(crate) fn report(&self) -> Capacity {
        let consensus = &self.group.consensus;
        let sizing = self.sizing.lock();
        let window = sizing.history.window();
        let retention = Duration::from_millis(self.group.settings.retention_ms);
        Capacity {
            workers: self.group.settings.workers,
            target_workers: sizing.target_workers,
            recommended_memory_bytes: window
                .zip(sizing.plan)
                .and_then(|(window, plan)| advice::memory_limit(&window, &plan)),
            forecast: window
                .and_then(|window| forecast::project(&window, &consensus.disk(), retention)),
            log_bytes: consensus.log_stats().log_bytes,
            snapshot_bandwidth_bytes: consensus.snapshot_bandwidth(),
            snapshot_seconds_left: consensus.snapshot_seconds_left(),
            compaction: consensus.me().compaction(),
            compaction_needs_bytes: compaction::needs_bytes(consensus.view().committed_totals()),
        }
    }

    /// Applies a new memory plan to the caches that can be resized while open.
    async fn resize(&self, plan: MemoryPlan) {
        self.group
            .queries
            .registry()
            .resize_cache(plan.query_cache_bytes);
        self.group
            .consensus
            .recent()
            .with(|ring| ring.resize(plan.recent_bytes));
        self.group
            .consensus
            .resize_value_cache(plan.value_cache_bytes)
            .await;
        let mut sizing = self.sizing.lock();
        if sizing
            .plan
            .replace(plan)
            .is_some_and(|old| old.limit_bytes != plan.limit_bytes)
        {
            // Misses under the old limit must not justify raising the new one.
            sizing.history = History::default();
        }
    }
}
