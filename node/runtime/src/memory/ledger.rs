//! Decides which reservations fit, and in what order waiting ones are granted. Pure.
//!
//! All work shares the budget. Above it, up to the maximum, only connections are admitted, and
//! owners that hold almost nothing. So small calls go on, and no kind of work can shut out another.

use std::collections::BTreeMap;

use flower_engine::partition::Partition;

use super::{ByOwner, Owner};

/// A partition may add to its memory while it holds at most this many times what remains free.
const PARTITION_RATIO: u64 = 7;

/// Numbers waiting requests in the order of their arrival.
pub(super) type Ticket = u64;

/// The sizes at which reservations are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The usage up to which any work is admitted.
    pub budget: u64,
    /// The usage above which none is.
    pub maximum: u64,
    /// An owner that holds less than this may exceed the budget.
    pub allowance: u64,
}

impl Default for Limits {
    /// No limits.
    fn default() -> Self {
        Self {
            budget: u64::MAX,
            maximum: u64::MAX,
            allowance: 0,
        }
    }
}

/// The account's figures at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub struct Balance {
    /// The limits in force.
    pub limits: Limits,
    /// The bytes that each kind of work holds.
    pub reserved: ByOwner,
    /// The caches, and whatever else the last measurement found beside the reservations.
    pub unreserved: u64,
}

impl Balance {
    /// The reserved bytes, and those in use without a reservation.
    pub fn used(&self) -> u64 {
        self.reserved.total() + self.unreserved
    }

    /// The size to which something of `bytes` can grow, or must shrink, to meet the budget.
    pub fn available_for(&self, bytes: u64) -> u64 {
        let others = self.used().saturating_sub(bytes);
        self.limits.budget.saturating_sub(others)
    }

    /// Whether more than a quarter of the memory between the budget and the maximum is in use.
    pub fn is_reserve_low(&self) -> bool {
        let Limits {
            budget, maximum, ..
        } = self.limits;
        self.used().saturating_sub(budget) > (maximum - budget) / 4
    }

    /// Whether the large writes that have reserved memory can proceed. They also do if other work
    /// holds so little that waiting for it would not help.
    pub fn has_memory_for_writes(&self) -> bool {
        let reserved = &self.reserved;
        let others = reserved.total() - reserved[Owner::Heaps] - reserved[Owner::LargeWrites];
        self.excess() == 0 || others <= 2 * self.limits.allowance
    }

    /// The usage above the maximum.
    pub fn excess(&self) -> u64 {
        self.used().saturating_sub(self.limits.maximum)
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub owner: Owner,
    pub partition: Option<Partition>,
}

/// The reason why a request does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Denial {
    /// Its owner has reached its own limit.
    Ceiling,
    /// It would fit for another partition.
    Share,
    Shortage,
}

#[derive(Default)]
pub(super) struct Ledger {
    balance: Balance,
    ceilings: BTreeMap<Owner, u64>,
    /// The holdings of each partition that has any.
    partitions: BTreeMap<Partition, ByOwner>,
    /// The sizes of waiting requests. No queue is empty.
    queues: BTreeMap<Holder, BTreeMap<Ticket, u64>>,
    last_ticket: Ticket,
}

/// The first request of a queue, and whether it fits.
type Head<'a> = (Ticket, &'a Holder, Result<(), Denial>);

impl Ledger {
    pub fn balance(&self) -> &Balance {
        &self.balance
    }

    pub fn set_ceiling(&mut self, owner: Owner, bytes: u64) {
        self.ceilings.insert(owner, bytes);
    }

    /// Reservations are estimates, so whatever else was measured counts too.
    pub fn record(&mut self, limits: Limits, measured: u64, least_unreserved: u64) {
        let unreserved = measured.saturating_sub(self.balance.reserved.total());
        // Large writes reserve for a peak that may lie ahead, so they must not hide other memory.
        let hidden = self.balance.reserved[Owner::LargeWrites];
        let at_most = (measured + hidden).saturating_sub(self.balance.reserved.total());
        let earlier = self.balance.unreserved.min(at_most);
        self.balance.unreserved = unreserved.max(earlier).max(least_unreserved);
        self.balance.limits = limits;
    }

    pub fn held_by(&self, partition: Option<&Partition>) -> ByOwner {
        let held = partition.and_then(|partition| self.partitions.get(partition));
        held.copied().unwrap_or_default()
    }

    /// Whether a reservation of `from` bytes may grow by `more`.
    fn decide(&self, holder: &Holder, from: u64, more: u64) -> Result<(), Denial> {
        let Holder { owner, partition } = holder;
        let limits = self.balance.limits;
        let of_partition = self.held_by(partition.as_ref());
        let held = self.balance.reserved[*owner];
        // Few such heaps fit, and they last long, so a partition leaves as much as it takes.
        let for_others = match owner {
            Owner::OwnHeaps if from == 0 => of_partition[*owner] + more,
            _ => 0,
        };
        let ceiling = self.ceilings.get(owner).copied().unwrap_or(u64::MAX);
        if held > from && held + more + for_others > ceiling {
            return Err(Denial::Ceiling);
        }
        let used = self.balance.used() + more;
        // A few connections are always admitted, because other processes may fill the cgroup.
        if *owner == Owner::Connections {
            let fits = used <= limits.maximum || held + more <= limits.allowance;
            return fits.then_some(()).ok_or(Denial::Shortage);
        }
        let free = limits.budget.checked_sub(used);
        let has_share = free >= Some(of_partition.total().div_ceil(PARTITION_RATIO));
        let has_allowance = used <= limits.maximum && held - from < limits.allowance;
        let own = of_partition[*owner].saturating_sub(from);
        if has_share || has_allowance && own <= limits.allowance / 2 {
            Ok(())
        } else if free.is_some() || has_allowance {
            Err(Denial::Share)
        } else {
            Err(Denial::Shortage)
        }
    }

    /// The first waiting request of each partition for this owner.
    fn heads(&self, owner: Owner) -> impl Iterator<Item = Head<'_>> {
        let partition = None;
        let queues = self.queues.range(Holder { owner, partition }..);
        queues
            .take_while(move |(holder, _)| holder.owner == owner)
            .filter_map(|(holder, queue)| {
                let (ticket, bytes) = queue.first_key_value()?;
                Some((*ticket, holder, self.decide(holder, 0, *bytes)))
            })
    }

    /// Whether a new request fits without passing an earlier one. It may pass those that wait only
    /// for the share of another partition.
    pub fn admits(&self, holder: &Holder, bytes: u64) -> Result<(), Denial> {
        for (_, earlier, decision) in self.heads(holder.owner) {
            if earlier == holder || decision != Err(Denial::Share) {
                decision?;
            }
        }
        self.decide(holder, 0, bytes)
    }

    /// Grows a reservation if that fits.
    pub fn grow(&mut self, holder: &Holder, from: u64, to: u64) -> Result<(), Denial> {
        match from {
            0 => self.admits(holder, to)?,
            _ => self.decide(holder, from, to - from)?,
        }
        self.change(holder, from, to);
        Ok(())
    }

    pub fn change(&mut self, holder: &Holder, from: u64, to: u64) {
        let apply = |held: &mut ByOwner| held[holder.owner] = held[holder.owner] + to - from;
        apply(&mut self.balance.reserved);
        if let Some(partition) = &holder.partition {
            let held = self.partitions.entry(partition.clone()).or_default();
            apply(held);
            if held.total() == 0 {
                self.partitions.remove(partition);
            }
        }
    }

    pub fn enqueue(&mut self, holder: &Holder, bytes: u64) -> Ticket {
        self.last_ticket += 1;
        let queue = self.queues.entry(holder.clone()).or_default();
        queue.insert(self.last_ticket, bytes);
        self.last_ticket
    }

    /// Removes a waiting request, and returns its size.
    pub fn dequeue(&mut self, holder: &Holder, ticket: Ticket) -> Option<u64> {
        let queue = self.queues.get_mut(holder)?;
        let bytes = queue.remove(&ticket);
        if queue.is_empty() {
            self.queues.remove(holder);
        }
        bytes
    }

    /// Grants the oldest request that is next for its owner, and fits.
    pub(crate) fn grant_next(&mut self) -> Option<Ticket> {
        self.queues.first_key_value()?;
        let next = Owner::ALL.into_iter().filter_map(|owner| {
            let heads = self.heads(owner);
            let heads = heads.filter(|(.., decision)| *decision != Err(Denial::Share));
            let (ticket, holder, decision) = heads.min_by_key(|(ticket, ..)| *ticket)?;
            decision.is_ok().then(|| (ticket, holder.clone()))
        });
        let (ticket, holder) = next.min()?;
        let bytes = self.dequeue(&holder, ticket)?;
        self.change(&holder, 0, bytes);
        Some(ticket)
    }

    pub(crate) fn has_waiters(&self, owner: Owner) -> bool {
        self.heads(owner).next().is_some()
    }

    /// Whether a request waits that smaller caches would help.
    pub(crate) fn is_starved(&self) -> bool {
        let mut heads = Owner::ALL.into_iter().flat_map(|owner| self.heads(owner));
        heads.any(|(.., decision)| matches!(decision, Err(Denial::Share | Denial::Shortage)))
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.balance.reserved.total() == 0 && self.partitions.is_empty() && self.queues.is_empty()
    }
}
