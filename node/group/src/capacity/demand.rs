//! Gathers the measurements behind the memory recommendation.

use flower_api::report::memory::AccountUsage;
use flower_runtime::memory::{Limits, Owner};

use super::{
    Monitor,
    advice::{Demand, Model, Observation, Totals},
};

/// Occasional work that takes its memory from the caches for a while, and is no reason for more.
const OCCASIONAL: [Owner; 3] = [Owner::Backups, Owner::Snapshots, Owner::Exports];

impl Monitor {
    /// Records what the account holds beside the caches.
    pub(super) fn record_demand(&self, cache_bytes: u64) {
        let balance = self.group.env.memory().balance();
        let occasional = OCCASIONAL.map(|owner| balance.reserved[owner]);
        let excluded = cache_bytes + occasional.iter().sum::<u64>();
        let demand = Demand {
            bytes: balance.used().saturating_sub(excluded) as f64,
            action_data_bytes: balance.reserved[Owner::ActionData] as f64,
            watches: self.watches.stats().open as f64,
        };
        self.sizing.lock().adviser.record_demand(demand);
    }

    pub(super) fn update_advice(&self, is_catching_up: bool) {
        let env = &self.group.env;
        let Some((model, reads)) = self.model().zip(env.disk.call_reads()) else {
            return;
        };
        let observation = Observation {
            totals: Totals {
                at: self.group.now(),
                calls: self.activity().calls,
                disk_pages: reads.disk_pages(),
                disk_wait: reads.disk_wait(),
                stalls: self.meter.stalls(),
            },
            distances: reads.take_distances(model.horizon_bytes()),
            has_reached_horizon: reads.has_reached_horizon(),
            refused_bytes: env.memory().take_refused_bytes(),
            is_catching_up,
        };
        self.sizing.lock().adviser.observe(&observation, &model);
    }

    pub(super) fn model(&self) -> Option<Model> {
        let heap_growth = self.group.workers.max_heap_growth();
        let value_cache_bytes = self.group.consensus.committed_stats().value_cache.bytes;
        let query_cache_bytes = self.group.queries.registry().cache_stats().bytes;
        let sizing = self.sizing.lock();
        Some(Model {
            policy: sizing.policy?,
            plan: sizing.plan?,
            hard_limit: sizing.hard_limit,
            heap_growth,
            value_cache_bytes,
            query_cache_bytes,
        })
    }

    pub(super) fn account_usage(&self) -> Option<AccountUsage> {
        let balance = self.group.env.memory().balance();
        (balance.limits != Limits::default()).then(|| AccountUsage {
            budget_bytes: balance.limits.budget,
            used_bytes: balance.used(),
            reserved_bytes: balance.reserved.total(),
        })
    }
}
