//! Admits actions, within the limit on their number and while the node has memory.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use flower_api::{errors, wire::Problem};
use flower_engine::partition::Partition;
use flower_runtime::{
    memory::{Account, Owner, Reservation},
    shares::{Claim, Counter, Holder},
};
use prometheus::IntGauge;

/// An action's task, and the connection of a request. Its data and its heap are counted as they grow.
const ACTION_BYTES: u64 = 24 << 10;

pub(crate) struct ActionSlots {
    running: Counter,
    /// Whether the node is stopping.
    is_closed: AtomicBool,
    memory: Account,
    gauge: IntGauge,
}

/// The right to run one action.
pub(crate) struct Slot {
    gauge: IntGauge,
    _memory: Reservation,
    _claim: Claim,
}

pub(crate) fn overloaded(detail: String) -> Problem {
    errors::OVERLOADED.problem(detail).retryable()
}

impl ActionSlots {
    pub fn new(limit: usize, memory: &Account, gauge: IntGauge) -> Self {
        Self {
            running: Counter::new(limit as u64),
            is_closed: AtomicBool::new(false),
            memory: memory.clone(),
            gauge,
        }
    }

    /// The number of scheduled actions that may still start. They leave half of the slots to clients.
    pub fn scheduled_capacity(&self) -> usize {
        let limit = self.running.limit();
        let own = limit / 2 - self.running.held_by(&Holder::Scheduler);
        match self.is_closed.load(SeqCst) {
            true => 0,
            false => own.min(limit - self.running.held_by(&Holder::All)) as usize,
        }
    }

    pub fn slot(&self, partition: &Partition, scheduled: bool) -> Result<Slot, Box<Problem>> {
        let limit = self.running.limit();
        let mut holders = vec![Holder::All, Holder::Partition(partition.clone())];
        holders.extend(scheduled.then_some(Holder::Scheduler));
        let claim = self.running.take(holders, |held| {
            if self.is_closed.load(SeqCst) {
                let detail = "this node is stopping; use another node";
                return Err(errors::NOT_READY.problem(detail).retryable().into());
            }
            if !held.has_slot_for(partition, limit)
                || scheduled && held.by(&Holder::Scheduler) >= limit / 2
            {
                let own = held.by(&Holder::Partition(partition.clone()));
                let detail = format!(
                    "too many actions are running, {own} of them in this partition; retry shortly"
                );
                return Err(Box::new(overloaded(detail).setting("FLOWER_LIMIT_ACTIONS")));
            }
            Ok(())
        })?;
        let memory = self
            .memory
            .admit(Owner::Actions, Some(partition), ACTION_BYTES)?;
        self.gauge.inc();
        Ok(Slot {
            gauge: self.gauge.clone(),
            _memory: memory,
            _claim: claim,
        })
    }

    /// Lets no further action start.
    pub fn close(&self) {
        self.is_closed.store(true, SeqCst);
    }

    pub fn is_idle(&self) -> bool {
        self.running.held_by(&Holder::All) == 0
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.gauge.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_tenant_nor_the_scheduler_takes_every_slot() {
        let slots = ActionSlots::new(
            4,
            &Account::default(),
            IntGauge::new("running", "help").unwrap(),
        );
        let [busy, quiet] = ["busy", "quiet"].map(|name| Partition::new(name).unwrap());
        let held = [
            slots.slot(&busy, true).unwrap(),
            slots.slot(&busy, true).unwrap(),
        ];
        assert!(slots.slot(&busy, false).is_err() && slots.slot(&quiet, true).is_err());
        assert_eq!(slots.scheduled_capacity(), 0);
        let _other = slots.slot(&quiet, false).unwrap();
        drop(held);
        assert_eq!((slots.scheduled_capacity(), slots.gauge.get()), (2, 1));
    }
}
