//! The memory for the inputs, requests and responses of running actions.
//!
//! Jobs wait for it, oldest first, once half of it is in use, because one that failed would repeat
//! its requests. One job at a time may go beyond that half, so that they cannot block each other.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::wire::Problem;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::budget::overloaded;
use crate::env::{Clock, Mono};

/// Larger reservations leave an eighth of the pool to those below this size.
const SMALL_BYTES: usize = 4_096;

type Reserved = Result<Reservation, Box<Problem>>;

/// The memory of a node's actions. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Pool(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    limit: usize,
    used: usize,
    /// Numbers actions and their requests for memory.
    last: u64,
    /// By action, then by request.
    waiting: BTreeMap<(u64, u64), (usize, oneshot::Sender<Reserved>)>,
    /// The job that may go beyond half of the limit.
    borrower: Option<u64>,
}

/// Memory that is in use.
pub(super) struct Reservation(Pool, usize);

impl State {
    fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn take(&mut self, bytes: usize) -> Result<usize, Box<Problem>> {
        let limit = self.limit;
        let most = if bytes < SMALL_BYTES {
            limit
        } else {
            limit / 8 * 7
        };
        if self.used + bytes > most {
            return Err(Box::new(overloaded(format!(
                "running actions hold all of the {limit} bytes for their inputs and responses; \
                 let each receive less, or raise the node's memory limit"
            ))));
        }
        self.used += bytes;
        Ok(bytes)
    }

    /// Removes the waiting request whose turn has come, if any.
    fn next(&mut self) -> Option<(usize, oneshot::Sender<Reserved>)> {
        let half = self.limit / 2;
        self.borrower = self.borrower.filter(|_| self.used > half);
        let of = |action| self.waiting.range((action, 0)..(action + 1, 0)).next();
        let borrowed = self.borrower.and_then(of);
        let (&key, &(bytes, _)) = borrowed.or(self.waiting.first_key_value())?;
        if self.used + bytes > half && *self.borrower.get_or_insert(key.0) != key.0 {
            return None;
        }
        self.waiting.remove(&key)
    }
}

impl Pool {
    /// The account of an action that starts now. `limit` is the current size of the pool.
    pub fn account(&self, limit: usize, is_job: bool, clock: Arc<dyn Clock>) -> Account {
        let mut state = self.0.lock();
        state.limit = limit;
        Account {
            pool: self.clone(),
            number: state.number(),
            is_job,
            clock,
            retained: Mutex::default(),
            waits: Mutex::default(),
        }
    }

    /// Whether a job waits for memory.
    pub fn is_short(&self) -> bool {
        !self.0.lock().waiting.is_empty()
    }

    /// Serves the requests that need wait no longer.
    fn serve(&self, mut state: MutexGuard<'_, State>) {
        let mut served = Vec::new();
        while let Some((bytes, sender)) = state.next() {
            if !sender.is_closed() {
                served.push((sender, state.take(bytes)));
            }
        }
        // A reservation that cannot be delivered is dropped, which takes the lock.
        drop(state);
        for (sender, taken) in served {
            let _ = sender.send(taken.map(|bytes| Reservation(self.clone(), bytes)));
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.used -= self.1;
        self.0.serve(state);
    }
}

/// One action's use of the pool.
pub(super) struct Account {
    pool: Pool,
    number: u64,
    is_job: bool,
    clock: Arc<dyn Clock>,
    /// The reservations that last until it ends, and their prepaid bytes that are still unused.
    retained: Mutex<(Vec<Reservation>, usize)>,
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
    /// Reserves memory for data that has already arrived.
    pub fn reserve_now(&self, bytes: usize) -> Reserved {
        let bytes = self.pool.0.lock().take(bytes)?;
        Ok(Reservation(self.pool.clone(), bytes))
    }

    /// Reserves memory. A job waits for its turn.
    pub async fn reserve(&self, bytes: usize) -> Reserved {
        if !self.is_job {
            return self.reserve_now(bytes);
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.pool.0.lock();
            let key = (self.number, state.number());
            state.waiting.insert(key, (bytes, sender));
            self.pool.serve(state);
        }
        let _wait = Wait::begin(self);
        receiver.await.unwrap_or_else(|_| self.reserve_now(bytes))
    }

    /// Keeps a response's memory for the event that will hold it.
    pub fn prepay(&self, reservations: Vec<Reservation>) {
        let (kept, unused) = &mut *self.retained.lock();
        *unused += reservations.iter().map(|held| held.1).sum::<usize>();
        kept.extend(reservations);
    }

    /// Accounts for an event, which the action keeps until it ends.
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
        state.borrower = state.borrower.filter(|job| *job != self.number);
        state.waiting.retain(|(job, _), _| *job != self.number);
        // What it has retained is freed next, which serves the others again.
        if self.retained.get_mut().0.is_empty() {
            self.pool.serve(state);
        }
    }
}
