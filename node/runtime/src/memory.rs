//! The node's memory account. Whatever grows with load holds a [`Reservation`] from it.
//!
//! `ledger` makes the decisions. The capacity monitor supplies the limits and the measured usage,
//! and frees memory when the account is short. Until it does, only the owners' ceilings apply.

mod ledger;
mod owner;
mod refusal;

use std::{collections::BTreeMap, fmt, sync::Arc};

use flower_api::wire::Problem;
use flower_engine::partition::Partition;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};

pub use ledger::{Balance, Limits};
use ledger::{Denial, Holder, Ledger, Ticket};
pub use owner::{ByOwner, Owner};

/// A large write is in memory itself, once for the followers and up to three times for the log file.
/// The allocator's free space adds about as much again as one of those.
pub const WRITE_COPIES: u64 = 6;
/// The monitor measures early once reservations have grown by the budget divided by this.
const REMEASURE_PART: u64 = 32;

/// The account of one node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Account(Arc<Inner>);

#[derive(Default)]
struct Inner {
    state: Mutex<State>,
    needs_measurement: Notify,
}

#[derive(Default)]
struct State {
    ledger: Ledger,
    waiters: BTreeMap<Ticket, oneshot::Sender<()>>,
    used_at_measurement: u64,
    /// Whether a request has lacked memory since the last measurement.
    was_short: bool,
    refusals: ByOwner,
    refused_bytes: u64,
}

/// Memory that returns to the account when this is dropped.
pub struct Reservation {
    account: Account,
    holder: Holder,
    bytes: u64,
    /// Its place in the queue, until it is known to be granted.
    ticket: Option<Ticket>,
}

impl Account {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    /// Ends a change: wakes the waiters that now fit, and the monitor if it should look.
    fn settle(&self, mut state: MutexGuard<'_, State>) {
        while let Some(ticket) = state.ledger.grant_next() {
            if let Some(waiter) = state.waiters.remove(&ticket) {
                let _ = waiter.send(());
            }
        }
        let balance = state.ledger.balance();
        let growth = balance.used().saturating_sub(state.used_at_measurement);
        if state.was_short || growth > balance.limits.budget / REMEASURE_PART {
            self.0.needs_measurement.notify_one();
        }
    }

    /// An empty reservation, which counts toward the share of `partition`.
    pub fn open(&self, owner: Owner, partition: Option<&Partition>) -> Reservation {
        Reservation {
            account: self.clone(),
            holder: Holder {
                owner,
                partition: partition.cloned(),
            },
            bytes: 0,
            ticket: None,
        }
    }

    /// Reserves memory for work that cannot be refused. New work makes room for it.
    pub fn charge(&self, owner: Owner, bytes: u64) -> Reservation {
        let mut reservation = self.open(owner, None);
        reservation.set(bytes);
        reservation
    }

    /// Reserves memory if it is free, and no earlier request of the owner waits for it.
    pub fn try_reserve(
        &self,
        owner: Owner,
        partition: Option<&Partition>,
        bytes: u64,
    ) -> Option<Reservation> {
        let mut reservation = self.open(owner, partition);
        reservation.try_grow_to(bytes).then_some(reservation)
    }

    /// Like [`Self::try_reserve`], for work that is refused if it does not fit.
    pub fn admit(
        &self,
        owner: Owner,
        partition: Option<&Partition>,
        bytes: u64,
    ) -> Result<Reservation, Box<Problem>> {
        self.try_reserve(owner, partition, bytes)
            .ok_or_else(|| self.refuse(owner, partition, bytes))
    }

    /// Waits in line for memory. Dropping the future leaves nothing reserved.
    pub async fn reserve(
        &self,
        owner: Owner,
        partition: Option<&Partition>,
        bytes: u64,
    ) -> Reservation {
        let mut reservation = self.open(owner, partition);
        if reservation.try_grow_to(bytes) {
            return reservation;
        }
        let (sender, granted) = oneshot::channel();
        {
            let mut state = self.lock();
            let ticket = state.ledger.enqueue(&reservation.holder, bytes);
            state.waiters.insert(ticket, sender);
            reservation.ticket = Some(ticket);
            reservation.bytes = bytes;
            self.settle(state);
        }
        // The account outlives the reservation, so only a grant ends this wait.
        let _ = granted.await;
        reservation.ticket = None;
        reservation
    }

    /// Counts a request as refused, and returns its error.
    pub fn refuse(&self, owner: Owner, partition: Option<&Partition>, bytes: u64) -> Box<Problem> {
        let holder = Holder {
            owner,
            partition: partition.cloned(),
        };
        let mut state = self.lock();
        state.refusals[owner] += 1;
        let denial = state.ledger.admits(&holder, bytes).err();
        if denial != Some(Denial::Ceiling) {
            state.refused_bytes = state.refused_bytes.saturating_add(bytes);
        }
        let balance = *state.ledger.balance();
        drop(state);
        refusal::problem(owner, denial.unwrap_or(Denial::Shortage), &balance)
    }

    /// Counts a request that its owner has refused by a limit of its own.
    pub fn count_refusal(&self, owner: Owner) {
        self.lock().refusals[owner] += 1;
    }

    /// The bytes that one kind of work holds for a partition.
    pub fn held_by(&self, partition: &Partition, owner: Owner) -> u64 {
        self.lock().ledger.held_by(Some(partition))[owner]
    }

    /// Limits one owner. A single reservation may still exceed its ceiling.
    pub fn set_ceiling(&self, owner: Owner, bytes: u64) {
        let mut state = self.lock();
        state.ledger.set_ceiling(owner, bytes);
        self.settle(state);
    }

    /// Records the limits, the node's measured memory, and the least that it uses beside the
    /// reservations. Returns whether a request has lacked memory since the last call.
    pub fn record(&self, limits: Limits, measured: u64, least_unreserved: u64) -> bool {
        let mut state = self.lock();
        state.ledger.record(limits, measured, least_unreserved);
        state.used_at_measurement = state.ledger.balance().used();
        let was_short = std::mem::take(&mut state.was_short) || state.ledger.is_starved();
        self.settle(state);
        was_short
    }

    /// Resolves when the usage has grown much, or a request has lacked memory.
    pub async fn needs_measurement(&self) {
        self.0.needs_measurement.notified().await;
    }

    /// The figures now.
    pub fn balance(&self) -> Balance {
        *self.lock().ledger.balance()
    }

    /// The number of refusals since the last call.
    pub fn take_refusals(&self) -> ByOwner {
        std::mem::take(&mut self.lock().refusals)
    }

    /// The size of the requests that were refused for lack of memory since the last call.
    pub fn take_refused_bytes(&self) -> u64 {
        std::mem::take(&mut self.lock().refused_bytes)
    }

    /// Whether a request of this owner waits.
    pub fn is_contended(&self, owner: Owner) -> bool {
        self.lock().ledger.has_waiters(owner)
    }
}

impl Reservation {
    /// Its size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The account that it returns to.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Changes the size, whatever is free.
    pub fn set(&mut self, bytes: u64) {
        if bytes != self.bytes {
            let mut state = self.account.lock();
            state.ledger.change(&self.holder, self.bytes, bytes);
            self.bytes = bytes;
            self.account.settle(state);
        }
    }

    /// Covers a size that changes often. It moves in steps, to spare the account's lock.
    pub fn cover(&mut self, bytes: u64, step: u64) {
        if !(bytes..=bytes + 2 * step).contains(&self.bytes) {
            self.set(bytes.next_multiple_of(step));
        }
    }

    /// Grows to at least `bytes` if the account allows it, and returns whether it has that size.
    pub fn try_grow_to(&mut self, bytes: u64) -> bool {
        if bytes <= self.bytes {
            return true;
        }
        let mut state = self.account.lock();
        let grown = state.ledger.grow(&self.holder, self.bytes, bytes);
        match grown {
            Ok(()) => self.bytes = bytes,
            Err(denial) => state.was_short |= denial != Denial::Ceiling,
        }
        self.account.settle(state);
        grown.is_ok()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            let mut state = self.account.lock();
            if state.waiters.remove(&ticket).is_some() {
                state.ledger.dequeue(&self.holder, ticket);
                return self.account.settle(state);
            }
        }
        self.set(0);
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes for {:?}", self.bytes, self.holder.owner)
    }
}

#[cfg(test)]
mod tests;
