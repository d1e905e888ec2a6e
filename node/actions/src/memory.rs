//! The memory for the inputs, requests and responses of running actions. They have been admitted, so
//! the node's account counts this memory but never refuses it.
//!
//! A partition may hold no more than remains free, so a busy one always leaves some to the others.
//! Jobs wait, oldest first, well before that, because one that failed would repeat its requests.
//! One job at a time may go further, so that they cannot block each other.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use flower_api::wire::Problem;
use flower_engine::partition::Partition;
use flower_runtime::{
    env::{Clock, Mono},
    memory::{self, Owner},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::slots::overloaded;

/// Larger reservations leave an eighth of the pool to those below this size.
const SMALL_BYTES: usize = 4_096;

type Reserved = Result<PoolReservation, Box<Problem>>;
/// A job's request for this many bytes.
type Waiter = (usize, oneshot::Sender<Reserved>);

/// The memory of a node's actions. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Pool(Arc<Mutex<State>>, memory::Account);

/// The actions that have one share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    partition: Partition,
    /// Actions with heaps of their own hold a response only briefly. They never wait, because the
    /// others may be waiting for their heaps.
    has_own_heap: bool,
}

#[derive(Default)]
struct State {
    limit: usize,
    used: usize,
    held: BTreeMap<Holder, usize>,
    /// Numbers actions and their requests for memory.
    last: u64,
    /// By job, then by request. No queue is empty.
    waiting: BTreeMap<Holder, BTreeMap<(u64, u64), Waiter>>,
    /// The job that does not wait.
    borrower: Option<(Holder, u64)>,
}

/// Memory that is in use.
pub(crate) struct PoolReservation {
    pool: Pool,
    holder: Holder,
    bytes: usize,
    _charge: memory::Reservation,
}

impl State {
    fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn held(&self, holder: &Holder) -> usize {
        self.held.get(holder).copied().unwrap_or(0)
    }

    /// Whether `bytes` are within the holder's share. For a job, which has waited its turn, the
    /// holder may have twice what remains free.
    fn fits(&self, holder: &Holder, bytes: usize, is_job: bool) -> bool {
        let held = (self.held(holder) + bytes) / if is_job { 2 } else { 1 };
        let margin = if bytes < SMALL_BYTES {
            0
        } else {
            self.limit / 8
        };
        self.used + bytes + held + margin <= self.limit
    }

    /// Whether a job can have `bytes` without waiting: half of the pool stays free, and its
    /// partition holds at most a third of what does.
    fn has_slack(&self, holder: &Holder, bytes: usize) -> bool {
        let free = self.limit.saturating_sub(self.used + bytes);
        2 * free >= self.limit && 3 * (self.held(holder) + bytes) <= free
    }

    fn take(&mut self, holder: &Holder, bytes: usize, is_job: bool) -> Result<(), Box<Problem>> {
        if !self.fits(holder, bytes, is_job) {
            return Err(Box::new(overloaded(format!(
                "running actions hold all of this partition's share of the {} bytes for their \
                 inputs and responses; let each receive less, or raise the node's memory limit",
                self.limit
            ))));
        }
        self.used += bytes;
        if bytes > 0 {
            *self.held.entry(holder.clone()).or_default() += bytes;
        }
        Ok(())
    }

    /// The waiting request whose turn has come, if any.
    fn turn(&mut self) -> Option<(Holder, (u64, u64))> {
        let borrower = self.borrower.take();
        self.borrower = borrower.filter(|(holder, _)| !self.has_slack(holder, 0));
        let borrowed = self.borrower.as_ref().and_then(|(holder, job)| {
            let (key, _) = (self.waiting.get(holder)?.range((*job, 0)..(job + 1, 0))).next()?;
            Some((holder.clone(), *key))
        });
        if borrowed.is_some() {
            return borrowed;
        }
        let heads = self.waiting.iter().filter_map(|(holder, queue)| {
            let (key, (bytes, _)) = queue.first_key_value()?;
            Some((!self.has_slack(holder, *bytes), *key, holder))
        });
        let (must_borrow, key, holder) = heads.min()?;
        let holder = holder.clone();
        if must_borrow {
            let (_, job) = self.borrower.get_or_insert((holder.clone(), key.0));
            if *job != key.0 {
                return None;
            }
        }
        Some((holder, key))
    }

    /// Removes the request that [`Self::turn`] names.
    fn next(&mut self) -> Option<(Holder, Waiter)> {
        let (holder, key) = self.turn()?;
        let queue = self.waiting.get_mut(&holder)?;
        let waiter = queue.remove(&key)?;
        if queue.is_empty() {
            self.waiting.remove(&holder);
        }
        Some((holder, waiter))
    }

    /// Ends a job's place in the queue.
    fn withdraw(&mut self, job: u64) {
        self.borrower.take_if(|(_, borrower)| *borrower == job);
        self.waiting.retain(|_, queue| {
            queue.retain(|(other, _), _| *other != job);
            !queue.is_empty()
        });
    }
}

impl Pool {
    pub fn new(account: &memory::Account) -> Self {
        Self(Arc::default(), account.clone())
    }

    /// The account of an action that starts now. `limit` is the current size of the pool.
    pub fn account(
        &self,
        limit: usize,
        partition: &Partition,
        is_job: bool,
        clock: Arc<dyn Clock>,
    ) -> Account {
        let mut state = self.0.lock();
        state.limit = limit;
        Account {
            pool: self.clone(),
            partition: partition.clone(),
            number: state.number(),
            is_job,
            has_own_heap: AtomicBool::new(false),
            clock,
            retained: Mutex::default(),
            waits: Mutex::default(),
        }
    }

    pub fn used(&self) -> usize {
        self.0.lock().used
    }

    /// Whether a job of this partition waits for memory.
    pub fn is_short(&self, partition: &Partition) -> bool {
        let holder = Holder {
            partition: partition.clone(),
            has_own_heap: false,
        };
        self.0.lock().waiting.contains_key(&holder)
    }

    fn reservation(&self, holder: Holder, bytes: usize) -> PoolReservation {
        let mut charge = self.1.open(Owner::ActionData, Some(&holder.partition));
        charge.set(bytes as u64);
        PoolReservation {
            pool: self.clone(),
            holder,
            bytes,
            _charge: charge,
        }
    }

    /// Serves the requests that need wait no longer.
    fn serve(&self, mut state: MutexGuard<'_, State>) {
        let mut served = Vec::new();
        while let Some((holder, (bytes, sender))) = state.next() {
            if !sender.is_closed() {
                let taken = state.take(&holder, bytes, true);
                served.push((sender, taken.map(|()| self.reservation(holder, bytes))));
            }
        }
        // A reservation that cannot be delivered is dropped, which takes the lock.
        drop(state);
        for (sender, reserved) in served {
            let _ = sender.send(reserved);
        }
    }
}

impl Drop for PoolReservation {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        state.used -= self.bytes;
        match state.held(&self.holder) - self.bytes {
            0 => state.held.remove(&self.holder),
            rest => state.held.insert(self.holder.clone(), rest),
        };
        self.pool.serve(state);
    }
}

/// One action's use of the pool.
pub(crate) struct Account {
    pool: Pool,
    partition: Partition,
    number: u64,
    is_job: bool,
    has_own_heap: AtomicBool,
    clock: Arc<dyn Clock>,
    /// The reservations for its events, and their prepaid bytes that are still unused.
    retained: Mutex<(Vec<PoolReservation>, usize)>,
    waits: Mutex<Waits>,
}

/// The time during which at least one of an action's requests has waited.
#[derive(Default)]
struct Waits {
    open: usize,
    since: Mono,
    past: Duration,
}

struct Wait<'a>(&'a Account);

impl<'a> Wait<'a> {
    fn begin(account: &'a Account) -> Self {
        let mut waits = account.waits.lock();
        if waits.open == 0 {
            waits.since = account.clock.mono();
        }
        waits.open += 1;
        Self(account)
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.waits.lock();
        waits.open -= 1;
        if waits.open == 0 {
            let time = self.0.clock.mono() - waits.since;
            waits.past += time;
        }
    }
}

impl Account {
    fn holder(&self) -> Holder {
        Holder {
            partition: self.partition.clone(),
            has_own_heap: self.has_own_heap.load(Ordering::Relaxed),
        }
    }

    /// The bytes that are in use of its share.
    pub fn partition_bytes(&self) -> usize {
        self.pool.0.lock().held(&self.holder())
    }

    /// Whether its share has room for `bytes` more.
    pub fn has_capacity(&self, bytes: usize) -> bool {
        (self.pool.0.lock()).fits(&self.holder(), bytes, self.is_job)
    }

    /// Reserves memory for data that has already arrived.
    pub fn reserve_now(&self, bytes: usize) -> Reserved {
        let holder = self.holder();
        self.pool.0.lock().take(&holder, bytes, self.is_job)?;
        Ok(self.pool.reservation(holder, bytes))
    }

    /// Reserves memory. A job waits for its turn.
    pub async fn reserve(&self, bytes: usize) -> Reserved {
        let holder = self.holder();
        if !self.is_job || holder.has_own_heap {
            return self.reserve_now(bytes);
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.pool.0.lock();
            let key = (self.number, state.number());
            let queue = state.waiting.entry(holder).or_default();
            queue.insert(key, (bytes, sender));
            self.pool.serve(state);
        }
        let reserved = self.wait(receiver).await;
        reserved.unwrap_or_else(|_| self.reserve_now(bytes))
    }

    /// Awaits `future`, and counts that as waiting for memory.
    pub async fn wait<F: Future>(&self, future: F) -> F::Output {
        let _wait = Wait::begin(self);
        future.await
    }

    /// Frees its events, because the action has a heap of its own. It no longer waits after this.
    pub fn release(&self) {
        if !self.has_own_heap.swap(true, Ordering::Relaxed) {
            self.pool.0.lock().withdraw(self.number);
        }
        let retained = std::mem::take(&mut *self.retained.lock());
        drop(retained);
    }

    /// Keeps a response's memory for the event that will hold it.
    pub fn prepay(&self, reservations: Vec<PoolReservation>) {
        let (kept, unused) = &mut *self.retained.lock();
        *unused += reservations.iter().map(|held| held.bytes).sum::<usize>();
        kept.extend(reservations);
    }

    /// Accounts for an event, which is kept until the action ends or [`Self::release`] frees it.
    pub fn retain(&self, bytes: usize) -> Result<(), Box<Problem>> {
        let (kept, unused) = &mut *self.retained.lock();
        let prepaid = bytes.min(*unused);
        *unused -= prepaid;
        kept.push(self.reserve_now(bytes - prepaid)?);
        Ok(())
    }

    /// How long it has waited for memory so far.
    pub fn waited(&self) -> Duration {
        let waits = self.waits.lock();
        match waits.open {
            0 => waits.past,
            _ => waits.past + (self.clock.mono() - waits.since),
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut state = self.pool.0.lock();
        state.withdraw(self.number);
        // What it has retained is freed next, which serves the others again.
        if self.retained.get_mut().0.is_empty() {
            self.pool.serve(state);
        }
    }
}
