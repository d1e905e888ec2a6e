//! The state that the connections of a port share, and the limit on their number.
//!
//! A proxy may reuse an idle connection at any moment, and cannot repeat a call that crossed its
//! closing. So near the limit, connections end with a response; eviction is the last resort.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_group::users::tokens::Api;
use flower_runtime::{
    env::{ByteStream, Env, Listener, Mono},
    memory::Owner,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::memory::ConnectionMemory;
use crate::http::connection::{
    admission::Admission,
    connection_table::{ARRIVAL, ConnectionTable},
};

/// How often to look for an idle connection to evict while the table is full.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that an evicted connection gets to free its memory.
const EVICTION_PAUSE: Duration = Duration::from_millis(1);
/// Backoff after a failed accept, which may mean that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Responses end their connections while less than this part of the limit is free.
const FREE_PART: usize = 8;
/// Under overload, only one in this many does. A new connection costs several times as much as a
/// refusal, so one for each call would leave no time to serve any.
const OVERLOAD_TURN: usize = 16;
/// For this time after such a response, only connections that have been idle for as long are evicted.
const TURNOVER: Duration = Duration::from_secs(3);

pub(super) struct Port {
    pub env: Env,
    pub api: Api,
    pub table: Arc<ConnectionTable>,
    pub admission: Arc<Admission>,
    limit: usize,
    permits: Arc<Semaphore>,
    /// The number of responses while the port was crowded.
    crowded_responses: AtomicUsize,
    /// When a response last ended its connection to make room.
    last_release: Mutex<Option<Mono>>,
}

/// A connection with its place and its memory.
pub(super) struct Arrival {
    pub stream: Box<dyn ByteStream>,
    pub from: SocketAddr,
    pub permit: OwnedSemaphorePermit,
    pub memory: Arc<ConnectionMemory>,
}

impl Port {
    pub fn new(env: &Env, api: Api, limit: usize) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            api,
            table: ConnectionTable::new(env.clock.clone()),
            admission: Admission::new(env.clock.clone(), limit),
            limit,
            permits: Arc::new(Semaphore::new(limit)),
            crowded_responses: AtomicUsize::new(0),
            last_release: Mutex::default(),
        })
    }

    /// Whether the caller must end its connection with the response that it is about to send.
    pub fn reclaims_connection(&self) -> bool {
        if self.permits.available_permits() >= self.limit.div_ceil(FREE_PART) {
            return false;
        }
        let number = self.crowded_responses.fetch_add(1, Relaxed);
        let reclaims = number.is_multiple_of(OVERLOAD_TURN) || !self.admission.is_limited();
        if reclaims {
            *self.last_release.lock() = Some(self.env.clock.mono());
        }
        reclaims
    }

    pub async fn accept(&self, listener: &mut dyn Listener) -> Arrival {
        let memory = self.reserve().await;
        let (stream, from) = loop {
            match listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => warn!(%error, "cannot accept a connection"),
            }
            self.env.sleep(ACCEPT_PAUSE).await;
        };
        Arrival {
            stream,
            from,
            permit: self.permit().await,
            memory,
        }
    }

    /// Reserves the memory of the next connection. While little is left, it takes the place of an idle
    /// one, so that idle connections do not use up the reserve that other work needs too.
    async fn reserve(&self) -> Arc<ConnectionMemory> {
        loop {
            let balance = self.env.memory().balance();
            let are_many = balance.reserved[Owner::Connections] > balance.limits.allowance / 2;
            let is_short = self.api == Api::Client && are_many && balance.is_reserve_low();
            let pause = match is_short && self.table.evict(ARRIVAL) {
                true => EVICTION_PAUSE,
                false => POLL_INTERVAL,
            };
            if let Some(memory) = ConnectionMemory::reserve(&self.env, self.api) {
                return memory;
            }
            self.env.sleep(pause).await;
        }
    }

    async fn permit(&self) -> OwnedSemaphorePermit {
        loop {
            if self.permits.available_permits() == 0 && !self.table.evict(self.min_idle()) {
                self.admission.note_full_port();
            }
            let free = self.permits.clone().acquire_owned();
            if let Some(Ok(permit)) = self.env.within(POLL_INTERVAL, free).await {
                return permit;
            }
        }
    }

    /// How long a connection must have been idle to be evicted. Probes cannot wait for the turnover.
    fn min_idle(&self) -> Duration {
        let is_recent = |at| self.env.clock.mono() < at + TURNOVER;
        match self.api == Api::Client && self.last_release.lock().is_some_and(is_recent) {
            true => TURNOVER,
            false => ARRIVAL,
        }
    }
}
