//! The memory of a connection. It covers small calls, which reserve nothing themselves.

use std::sync::Arc;

use flower_api::{limits::KIB, wire::Problem};
use flower_group::users::tokens::Api;
use flower_runtime::{
    env::Env,
    memory::{Account, Owner, Reservation},
};
use parking_lot::Mutex;

/// A connection's task and buffers.
const CONNECTION_BYTES: u64 = 20 * KIB;
const TLS_BYTES: u64 = 8 * KIB;
/// An HTTP/2 request that waits for its response.
const STREAM_BYTES: u64 = 8 * KIB;
/// The reservation changes by this many bytes at a time.
const STEP_BYTES: u64 = 4 * STREAM_BYTES;

pub(super) struct ConnectionMemory {
    account: Account,
    api: Api,
    _buffers: Reservation,
    /// The number of HTTP/2 requests, and the reservation for all but the first.
    streams: Mutex<(u64, Reservation)>,
}

/// Counts an HTTP/2 request until it is dropped.
pub(super) struct Stream(Arc<ConnectionMemory>);

impl ConnectionMemory {
    /// The admin port serves probes and the operator, so its connections always get memory.
    pub fn reserve(env: &Env, api: Api) -> Option<Arc<Self>> {
        let account = env.memory();
        let bytes = CONNECTION_BYTES + env.net.tls().map_or(0, |_| TLS_BYTES);
        let buffers = match api {
            Api::Admin => account.charge(Owner::Connections, bytes),
            Api::Client => account.try_reserve(Owner::Connections, None, bytes)?,
        };
        Some(Arc::new(Self {
            account: account.clone(),
            api,
            _buffers: buffers,
            streams: Mutex::new((0, account.open(Owner::Connections, None))),
        }))
    }

    pub fn add_stream(self: &Arc<Self>) -> Result<Stream, Box<Problem>> {
        let (count, reservation) = &mut *self.streams.lock();
        let bytes = (*count * STREAM_BYTES).next_multiple_of(STEP_BYTES);
        if self.api == Api::Admin {
            reservation.cover(bytes, STEP_BYTES);
        } else if !reservation.try_grow_to(bytes) {
            return Err(self.account.refuse(Owner::Connections, None, STEP_BYTES));
        }
        *count += 1;
        Ok(Stream(self.clone()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let (count, reservation) = &mut *self.0.streams.lock();
        *count -= 1;
        match *count {
            0 => reservation.set(0),
            count => reservation.cover((count - 1) * STREAM_BYTES, STEP_BYTES),
        }
    }
}
