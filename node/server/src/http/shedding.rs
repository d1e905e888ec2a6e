//! Load shedding for a port whose connections are all busy. An HTTP/1.1 proxy opens a connection for
//! each waiting call, and those beyond the limit would hang without a response. Refusing calls before
//! any work is done frees their connections.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::wire::{Problem, code};
use parking_lot::Mutex;

use crate::env::Mono;

/// Shedding ends this long after the port was last full or a call was last refused.
const QUIET: Duration = Duration::from_secs(1);
/// Calls in progress may take this part of the connections.
const CALLS_PART: usize = 4;
/// Fewer concurrent calls would not keep the node busy.
const MIN_CALLS: usize = 64;

/// Marks a request that its handler must refuse.
#[derive(Clone, Copy)]
pub(super) struct Refusal;

impl From<Refusal> for Box<Problem> {
    fn from(_: Refusal) -> Self {
        let detail = "calls arrive faster than this node can serve them; retry shortly";
        let problem = Problem::new(429, code::OVERLOADED, "Overloaded", detail);
        Box::new(problem.retryable().setting("FLOWER_LIMIT_CONNECTIONS"))
    }
}

pub(super) struct Shedder {
    is_active: AtomicBool,
    state: Mutex<State>,
}

struct State {
    until: Mono,
    free: usize,
    /// Calls in progress, by partition and kind.
    calls: HashMap<Arc<str>, usize>,
}

/// A call in progress.
pub(super) struct Slot {
    shedder: Arc<Shedder>,
    account: Arc<str>,
}

impl Shedder {
    pub fn new(connections: usize) -> Arc<Self> {
        Arc::new(Self {
            is_active: AtomicBool::new(false),
            state: Mutex::new(State {
                until: Mono::default(),
                free: (connections / CALLS_PART).max(MIN_CALLS),
                calls: HashMap::new(),
            }),
        })
    }

    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Starts or prolongs shedding.
    pub fn start(&self, now: Mono) {
        let mut state = self.state.lock();
        state.until = now + QUIET;
        self.is_active.store(true, Relaxed);
    }

    /// Admits a query or mutation. A partition may have as many of each in progress as there are
    /// free slots, so a quiet one is still served beside a flood.
    pub fn admit(self: &Arc<Self>, path: &str, now: Mono) -> Result<Option<Slot>, Refusal> {
        let mut state = self.state.lock();
        if now >= state.until {
            self.is_active.store(false, Relaxed);
            return Ok(None);
        }
        let account = path.rsplit_once('/').map_or(path, |(account, _)| account);
        if state.calls.get(account).copied().unwrap_or(0) >= state.free {
            state.until = now + QUIET;
            return Err(Refusal);
        }
        let account = Arc::<str>::from(account);
        state.free -= 1;
        *state.calls.entry(account.clone()).or_default() += 1;
        let shedder = self.clone();
        Ok(Some(Slot { shedder, account }))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.shedder.state.lock();
        state.free += 1;
        match state.calls.get_mut(&self.account) {
            Some(calls) if *calls > 1 => *calls -= 1,
            _ => drop(state.calls.remove(&self.account)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_leaves_slots_to_others_and_shedding_ends_after_it() {
        let at = |ms| Mono(Duration::from_millis(ms));
        let shedder = Shedder::new(2_048);
        let fill =
            |path, ms| Vec::from_iter(std::iter::from_fn(|| shedder.admit(path, at(ms)).ok()?));
        shedder.start(at(0));
        let flood = fill("/v1/p/a/m/edit", 0);
        assert_eq!(flood.len(), 256);
        assert_eq!(fill("/v1/p/a/m/other", 900).len(), 0);
        assert_eq!(fill("/v1/p/a/q/read", 1_800).len(), 128);
        assert_eq!(fill("/v1/p/b/m/edit", 1_800).len(), 128);

        assert!(matches!(
            shedder.admit("/v1/p/a/m/edit", at(2_800)),
            Ok(None)
        ));
        assert!(!shedder.is_active());
        drop(flood);
        let state = shedder.state.lock();
        assert_eq!((state.free, state.calls.len()), (512, 0));
    }
}
