//! Admits actions, within the limit on their number and while the node has memory.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{internal::errors, wire::Problem};
use flower_engine::partition::Partition;
use flower_runtime::memory::{Account, Owner, Reservation};
use parking_lot::Mutex;
use prometheus::IntGauge;

/// An action's task, and the connection of a request. Its data and its heap are counted as they grow.
const ACTION_BYTES: u64 = 24 << 10;

#[derive(Default)]
struct Usage {
    running: usize,
    scheduled: usize,
    by_partition: BTreeMap<Partition, usize>,
    /// Whether the node is stopping.
    is_closed: bool,
}

pub(super) struct Budget {
    limit: usize,
    memory: Account,
    usage: Arc<Mutex<Usage>>,
    gauge: IntGauge,
}

/// The right to run one action.
pub(super) struct Slot {
    usage: Arc<Mutex<Usage>>,
    gauge: IntGauge,
    partition: Partition,
    scheduled: bool,
    _memory: Reservation,
}

pub(super) fn overloaded(detail: String) -> Problem {
    errors::OVERLOADED.problem(detail).retryable()
}

impl Budget {
    pub fn new(limit: usize, memory: &Account, gauge: IntGauge) -> Self {
        Self {
            limit,
            memory: memory.clone(),
            usage: Arc::default(),
            gauge,
        }
    }

    /// The number of scheduled actions that may still start. They leave half of the slots to clients.
    pub fn scheduled_capacity(&self) -> usize {
        let usage = self.usage.lock();
        match usage.is_closed {
            true => 0,
            false => (self.limit / 2 - usage.scheduled).min(self.limit - usage.running),
        }
    }

    /// A named partition leaves half of the slots to the others.
    pub fn slot(&self, partition: &Partition, scheduled: bool) -> Result<Slot, Box<Problem>> {
        let mut usage = self.usage.lock();
        if usage.is_closed {
            let detail = "this node is stopping; use another node";
            return Err((errors::NOT_READY.problem(detail).retryable()).into());
        }
        let (own, half) = (
            usage.by_partition.get(partition).copied().unwrap_or(0),
            self.limit / 2,
        );
        if usage.running >= self.limit
            || scheduled && usage.scheduled >= half
            || own >= half && !partition.is_root()
        {
            let detail = format!(
                "too many actions are running, {own} of them in this partition; retry shortly"
            );
            return Err(Box::new(overloaded(detail).setting("FLOWER_LIMIT_ACTIONS")));
        }
        let memory = self
            .memory
            .admit(Owner::Actions, Some(partition), ACTION_BYTES)?;
        usage.running += 1;
        usage.scheduled += usize::from(scheduled);
        usage.by_partition.insert(partition.clone(), own + 1);
        self.gauge.inc();
        Ok(Slot {
            usage: self.usage.clone(),
            gauge: self.gauge.clone(),
            partition: partition.clone(),
            scheduled,
            _memory: memory,
        })
    }

    /// Lets no further action start.
    pub fn close(&self) {
        self.usage.lock().is_closed = true;
    }

    pub fn is_idle(&self) -> bool {
        self.usage.lock().running == 0
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut usage = self.usage.lock();
        usage.running -= 1;
        usage.scheduled -= usize::from(self.scheduled);
        if let Some(own) = usage
            .by_partition
            .remove(&self.partition)
            .filter(|own| *own > 1)
        {
            usage.by_partition.insert(self.partition.clone(), own - 1);
        }
        self.gauge.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_tenant_nor_the_scheduler_takes_every_slot() {
        let budget = Budget::new(
            4,
            &Account::default(),
            IntGauge::new("running", "help").unwrap(),
        );
        let [busy, quiet] = ["busy", "quiet"].map(|name| Partition::new(name).unwrap());
        let held = [
            budget.slot(&busy, true).unwrap(),
            budget.slot(&busy, true).unwrap(),
        ];
        assert!(budget.slot(&busy, false).is_err() && budget.slot(&quiet, true).is_err());
        assert_eq!(budget.scheduled_capacity(), 0);
        let _other = budget.slot(&quiet, false).unwrap();
        drop(held);
        assert_eq!((budget.scheduled_capacity(), budget.gauge.get()), (2, 1));
    }
}
