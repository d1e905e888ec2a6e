//! A port's connection table. When it is full, the connection that has been idle longest is
//! evicted. Otherwise unauthenticated idle connections could lock out all clients, including the
//! kubelet's probes.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_runtime::env::{Clock, Mono};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The grace period for a new connection's first request.
pub(super) const ARRIVAL: Duration = Duration::from_millis(250);
/// Responses up to this size do not protect a connection from eviction, because some need no token
/// and a client may never read them.
const SMALL: u64 = 256 * 1024;

pub(crate) struct ConnectionTable {
    clock: Arc<dyn Clock>,
    all: Mutex<All>,
}

#[derive(Default)]
struct All {
    last: u64,
    /// No idle connection became idle before this time, which spares a busy port most searches.
    earliest_idle: Mono,
    connection_table: BTreeMap<u64, ConnectionState>,
}

struct ConnectionState {
    /// Requests whose responses are not complete.
    calls: usize,
    /// When the connection became idle.
    idle: Mono,
    /// Whether it was chosen for eviction and has started no request since.
    is_evicted: bool,
    eviction: Arc<Notify>,
}

impl ConnectionTable {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let all = Mutex::default();
        Arc::new(Self { clock, all })
    }

    /// Registers a new connection.
    pub(crate) fn enter(self: &Arc<Self>) -> Arc<ConnectionSlot> {
        let (idle, eviction) = (self.clock.mono(), Arc::new(Notify::new()));
        let connection = ConnectionState {
            calls: 0,
            idle,
            is_evicted: false,
            eviction: eviction.clone(),
        };
        let mut all = self.all.lock();
        all.last += 1;
        let id = all.last;
        all.connection_table.insert(id, connection);
        Arc::new(ConnectionSlot {
            connection_table: Arc::clone(self),
            id,
            eviction,
        })
    }

    /// Evicts the connection that has been idle longest, if that is at least `min_idle`, and returns
    /// whether there was one.
    pub(crate) fn evict(&self, min_idle: Duration) -> bool {
        let (mut all, now) = (self.all.lock(), self.clock.mono());
        if now - all.earliest_idle < min_idle {
            return false;
        }
        let all = &mut *all;
        let idle = (all.connection_table.values_mut())
            .filter(|connection| connection.calls == 0 && !connection.is_evicted);
        let longest = idle.min_by_key(|connection| connection.idle);
        all.earliest_idle = longest.as_ref().map_or(now, |connection| connection.idle);
        let Some(connection) = longest.filter(|connection| now - connection.idle >= min_idle)
        else {
            return false;
        };
        connection.is_evicted = true;
        connection.eviction.notify_one();
        true
    }

    fn change(&self, id: u64, change: impl FnOnce(&mut ConnectionState)) {
        if let Some(connection) = self.all.lock().connection_table.get_mut(&id) {
            change(connection);
        }
    }
}

/// A connection's table entry. It lives as long as the connection or any of its requests.
pub(crate) struct ConnectionSlot {
    connection_table: Arc<ConnectionTable>,
    id: u64,
    eviction: Arc<Notify>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connection_table
            .all
            .lock()
            .connection_table
            .remove(&self.id);
    }
}

impl ConnectionSlot {
    /// Runs a connection until it ends, is evicted, or `closed` resolves. On a busy node, one that
    /// appears idle may hold an unread request, so it gets a turn to read first.
    pub(crate) async fn run<T>(
        &self,
        connection: impl Future<Output = T>,
        closed: impl Future<Output = ()>,
    ) -> Option<T> {
        // Unlike `select!`, the set polls these only after they have been woken.
        let mut ends =
            FuturesUnordered::from_iter([closed.left_future(), self.evicted().right_future()]);
        tokio::select! {
            biased;
            result = connection => Some(result),
            _ = ends.next() => None,
        }
    }

    async fn evicted(&self) {
        let mut is_evicted = false;
        while !is_evicted {
            self.eviction.notified().await;
            self.connection_table
                .change(self.id, |connection| is_evicted = connection.is_evicted);
        }
    }

    /// Registers the start of a request, which cancels an eviction.
    pub(crate) fn call(self: &Arc<Self>) -> Call {
        self.connection_table.change(self.id, |connection| {
            connection.calls += 1;
            connection.is_evicted = false;
        });
        Call(Arc::clone(self))
    }
}

/// A request in progress.
pub(crate) struct Call(Arc<ConnectionSlot>);

impl Drop for Call {
    fn drop(&mut self) {
        let (connection_table, id) = (&self.0.connection_table, self.0.id);
        let now = connection_table.clock.mono();
        connection_table.change(id, |connection| {
            connection.calls -= 1;
            connection.idle = now;
        });
    }
}

impl Call {
    /// Keeps the request active until its response has been read, unless that is small.
    pub(crate) fn until_taken(self, response: Response) -> Response {
        let bytes = http_body::Body::size_hint(response.body()).exact();
        if bytes.is_some_and(|bytes| bytes <= SMALL) {
            return response;
        }
        response.map(|body| Body::new(CallBody { body, _call: self }))
    }
}

struct CallBody {
    body: Body,
    _call: Call,
}

impl http_body::Body for CallBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, pin::pin};

    use futures::poll;

    use super::*;
    use crate::http::connection::unread::tests::ManualClock;

    #[tokio::test]
    async fn an_unread_request_cancels_an_eviction() {
        let clock = Arc::new(ManualClock::default());
        let table = ConnectionTable::new(clock.clone());
        let (slot, request) = (table.enter(), Notify::new());
        let connection = async {
            request.notified().await;
            drop(slot.call());
            pending::<()>().await;
        };
        let mut running = pin!(slot.run(connection, pending()));
        assert!(poll!(&mut running).is_pending());

        request.notify_one();
        clock.pass(ARRIVAL);
        assert!(table.evict(ARRIVAL));
        assert!(poll!(&mut running).is_pending());
        assert!(!table.evict(ARRIVAL));

        clock.pass(ARRIVAL);
        assert!(table.evict(ARRIVAL));
        assert_eq!(poll!(&mut running), Poll::Ready(None));
    }
}
