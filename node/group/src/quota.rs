//! Admits calls and watches within their partition's quota. `write::quota` limits stored bytes.

use flower_api::{access::Caller, partitions::Quota, wire::Problem};
use flower_engine::partition::{Partition, quota};
use flower_raft::Consensus;
use flower_runtime::env::Tasks;

use crate::{
    metrics::QuotaKind,
    workers::{Meters, WatchSlot, problems::unreadable},
};

/// Applies the quotas that this node has applied from the log.
#[derive(Clone)]
pub struct Gate {
    pub tasks: Tasks,
    pub consensus: Consensus,
    pub meters: Meters,
}

impl Gate {
    /// An administrator is not limited, and so can inspect a tenant that has used its quota.
    fn quota(&self, partition: &str, caller: &Caller) -> Result<Quota, Box<Problem>> {
        if partition == Partition::ROOT.name() || *caller == Caller::Admin {
            return Ok(Quota::default());
        }
        quota::of(&*self.consensus.view(), partition)
            .map_err(|error| unreadable(&self.tasks, &error))
    }

    /// Counts a call, or refuses it.
    pub fn call(&self, partition: &str, caller: &Caller) -> Result<(), Box<Problem>> {
        let limit = self.quota(partition, caller)?.calls_per_second;
        self.meters.call(partition, limit)
    }

    /// Whether a watch that ended now might be refused when it reconnects.
    pub(crate) fn is_near_quota(&self, partition: &Partition) -> bool {
        let Ok(quota) = self.quota(partition.name(), &Caller::Service) else {
            return true;
        };
        let activity = self.meters.activity_of(partition.name());
        let exceeds_half =
            |used: f64, limit: Option<u64>| limit.is_some_and(|limit| 2.0 * used > limit as f64);
        exceeds_half(activity.watches as f64, quota.watches)
            || exceeds_half(activity.calls_per_second, quota.calls_per_second)
            || activity.refusals_per_second[QuotaKind::Calls as usize] > 0.0
    }

    /// Counts a new watch, or refuses it. Opening one is also a call, but a refused one is not, so
    /// that clients that wait for a slot leave the call quota to the others.
    pub fn watch(&self, partition: &Partition, caller: &Caller) -> Result<WatchSlot, Box<Problem>> {
        let quota = self.quota(partition.name(), caller)?;
        let slot = self.meters.watch(partition, quota.watches)?;
        self.meters.call(partition.name(), quota.calls_per_second)?;
        Ok(slot)
    }
}
