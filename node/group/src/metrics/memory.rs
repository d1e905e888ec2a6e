//! The metrics that explain a node's own memory.

use flower_runtime::{
    host::footprint::OwnMemory,
    memory::{Account, Limits, Owner},
};
use prometheus::{IntCounter, IntCounterVec, IntGaugeVec, Registry};

use super::{counters, opts, registered, table};

/// A gauge appears once it has a value, so those that a host cannot supply are left out.
#[derive(Debug, Clone)]
pub struct MemoryMetrics {
    budget: IntGaugeVec,
    used: IntGaugeVec,
    reserved: IntGaugeVec,
    refusals: IntCounterVec,
    postponed_writes: IntCounter,
    read_sets: IntGaugeVec,
    coarse_read_sets: IntGaugeVec,
    working_set: IntGaugeVec,
    own: IntGaugeVec,
    stacks: IntGaugeVec,
    allocated: IntGaugeVec,
    slack: IntGaugeVec,
    heaps: IntGaugeVec,
    extra_workers: IntGaugeVec,
    sources: IntGaugeVec,
}

fn set(gauge: &IntGaugeVec, labels: &[&str], value: u64) {
    gauge.with_label_values(labels).set(value as i64);
}

impl MemoryMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let gauge = |name| {
            let labels = table::find(name).labels;
            registered(registry, IntGaugeVec::new(opts(name), labels))
        };
        Self {
            budget: gauge("flower_memory_account_budget_bytes"),
            used: gauge("flower_memory_account_used_bytes"),
            reserved: gauge("flower_memory_reserved_bytes"),
            refusals: counters(registry, "flower_memory_refusals_total"),
            postponed_writes: registered(
                registry,
                IntCounter::with_opts(opts("flower_writes_postponed_total")),
            ),
            read_sets: gauge("flower_watch_read_set_bytes"),
            coarse_read_sets: gauge("flower_watch_read_sets_coarse"),
            working_set: gauge("flower_cgroup_working_set_bytes"),
            own: gauge("flower_resident_own_bytes"),
            stacks: gauge("flower_resident_stack_bytes"),
            allocated: gauge("flower_allocator_live_bytes"),
            slack: gauge("flower_allocator_slack_bytes"),
            heaps: gauge("flower_javascript_heaps"),
            extra_workers: gauge("flower_workers_extra"),
            sources: gauge("flower_bundle_source_bytes"),
        }
    }

    pub(crate) fn count_postponed_write(&self) {
        self.postponed_writes.inc();
    }

    pub fn observe_read_sets(&self, bytes: u64, coarse: u64) {
        set(&self.read_sets, &[], bytes);
        set(&self.coarse_read_sets, &[], coarse);
    }

    pub fn observe_working_set(&self, bytes: u64) {
        set(&self.working_set, &[], bytes);
    }

    pub fn observe_extra_workers(&self, count: usize) {
        set(&self.extra_workers, &[], count as u64);
    }

    pub fn observe_account(&self, account: &Account) {
        let balance = account.balance();
        if balance.limits == Limits::default() {
            return;
        }
        set(&self.budget, &[], balance.limits.budget);
        set(&self.used, &[], balance.used());
        let refusals = account.take_refusals();
        for owner in Owner::ALL {
            let labels = [owner.label()];
            set(&self.reserved, &labels, balance.reserved[owner]);
            let counter = self.refusals.with_label_values(&labels);
            counter.inc_by(refusals[owner]);
        }
    }

    pub fn observe_bundles(&self, heaps: u64, source_bytes: u64) {
        set(&self.heaps, &[], heaps);
        set(&self.sources, &[], source_bytes);
    }

    pub fn observe_process(&self, own: OwnMemory) {
        set(&self.own, &[], own.total_bytes);
        if let Some(allocated) = own.allocated_bytes {
            set(&self.allocated, &[], allocated);
            set(&self.slack, &[], own.arena_bytes.saturating_sub(allocated));
            set(&self.stacks, &[], own.stack_bytes);
        }
    }
}
