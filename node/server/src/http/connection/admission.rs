//! The limit on queries and mutations in progress. Beyond its capacity, a node that queued every call
//! would answer all of them late. Refusing the excess before any work is done keeps the rest fast.
//!
//! `overload` decides whether there is a limit and how high it is, and `shares` who gets its places.

mod overload;
mod shares;
#[cfg(test)]
mod tests;

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use axum::response::Response;
use flower_api::{errors, wire::Problem};
use flower_runtime::env::{Clock, Mono};
use http::{Request, header::AUTHORIZATION};
use parking_lot::Mutex;

use crate::http::wire::{path::kind_of_call, problem::Overloaded};
use overload::{Ending, Overload};
use shares::{Account, Shares};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Query,
    Mutation,
}

/// Marks a request that its handler must refuse.
#[derive(Clone, Copy)]
pub(crate) struct Refusal;

impl From<Refusal> for Box<Problem> {
    fn from(_: Refusal) -> Self {
        let detail = "calls keep arriving faster than they can be served; retry shortly, and add \
                      CPU or groups if this lasts";
        Box::new(errors::OVERLOADED.problem(detail).retryable())
    }
}

/// The admission control of one port.
pub(super) struct Admission {
    clock: Arc<dyn Clock>,
    hasher: RandomState,
    state: Mutex<State>,
}

struct State {
    overload: Overload,
    /// The calls that were admitted under a limit.
    shares: Shares,
}

/// A call in progress.
pub(super) struct Admitted {
    admission: Arc<Admission>,
    kind: Kind,
    account: Option<Account>,
    arrived: Mono,
    ending: Ending,
}

impl Admission {
    pub fn new(clock: Arc<dyn Clock>, connections: usize) -> Arc<Self> {
        Arc::new(Self {
            clock,
            hasher: RandomState::new(),
            state: Mutex::new(State {
                overload: Overload::new(connections),
                shares: Shares::default(),
            }),
        })
    }

    /// Records that a connection waits for a place, with a call that the node cannot see yet.
    pub fn note_full_port(&self) {
        self.state.lock().overload.note_full_port(self.clock.mono());
    }

    pub fn is_limited(&self) -> bool {
        self.state.lock().overload.is_limited(self.clock.mono())
    }

    /// `None` for a request that is neither a query nor a mutation.
    pub fn admit<B>(self: &Arc<Self>, request: &Request<B>) -> Result<Option<Admitted>, Refusal> {
        let kind = match kind_of_call(request.uri().path()) {
            Some("q") => Kind::Query,
            Some("m") => Kind::Mutation,
            _ => return Ok(None),
        };
        let arrived = self.clock.mono();
        let mut state = self.state.lock();
        let mut account = None;
        if let Some(limit) = state.overload.arrive(arrived) {
            let account = account.insert(self.account(request));
            if !state.shares.try_add(*account, kind, limit) {
                state.overload.note_refusal();
                return Err(Refusal);
            }
        }
        Ok(Some(Admitted {
            admission: self.clone(),
            kind,
            account,
            arrived,
            ending: Ending::Failed,
        }))
    }

    fn account<B>(&self, request: &Request<B>) -> Account {
        Account {
            partition: self.hasher.hash_one(request.uri().path().split('/').nth(3)),
            caller: self.hasher.hash_one(request.headers().get(AUTHORIZATION)),
        }
    }
}

impl Admitted {
    pub fn finish(mut self, response: &Response) {
        if response.extensions().get::<Overloaded>().is_some() {
            self.ending = Ending::Refused;
        } else if response.status().as_u16() < 400 {
            self.ending = Ending::Served(self.admission.clock.mono() - self.arrived);
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut state = self.admission.state.lock();
        state.overload.end(self.kind, self.ending);
        if let Some(account) = self.account {
            state.shares.remove(account, self.kind);
        }
    }
}
