//! Limits the memory of responses that clients have not read yet.
//!
//! Over the limit, connections that have read almost nothing for a while are closed. If all clients
//! are reading, a large response is rejected instead, unless its request may have had effects. The
//! same happens to the results of queries while the memory account is short.
//!
//! HTTP/2 needs this because a client can keep its stream windows closed without stalling the
//! connection. Watches and exports are produced on demand, and do not count. Of a response that is
//! marked as [`Streamed`], each chunk counts until it is sent.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::{
    errors,
    wire::{Problem, header},
};
use flower_engine::partition::Partition;
use flower_runtime::{
    env::{Clock, Mono},
    memory::{self, Owner, Reservation},
};
use futures::FutureExt;
use http::{HeaderMap, Request, Uri, header as standard};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio_util::sync::CancellationToken;

use crate::http::wire::{
    names,
    path::{kind_of_call, partition_of},
    problem::respond,
};

/// Responses are written in slices of this size. Taking the next one shows that the client reads.
const SLICE: usize = 32 * 1024;
/// A response's overhead for its head and stream.
const HEAD: usize = 2 * 1024;
/// The part of a large response that can also be in the buffers of TLS and the kernel.
const BUFFERED: usize = 4 * SLICE;
/// The reservation for small responses changes by this many bytes at a time.
const STEP_BYTES: u64 = 128 * 1024;
/// Small responses close no connection for lack of memory until they hold this much.
const MIN_EVICTED_BYTES: u64 = 8 * STEP_BYTES;
/// A client that reads less than a fraction of its backlog in this time counts as stalled. The time
/// lets a slow link drain the kernel's buffer between two slices.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// That fraction is `1 / READ_PART`, so a reading client finishes within about a minute. Reading
/// small responses does not make up for unread large ones on the same connection.
const READ_PART: usize = 32;
/// `1 / SMALL_PART` of the budget is reserved for small responses. They carry health and error
/// information, and are never rejected.
const SMALL_PART: usize = 8;
/// That reserve is also open to a partition whose results hold at most this part of the budget.
const MODEST_PART: usize = 16;

/// A response extension: if the body is a stream, its chunks count.
#[derive(Clone)]
pub(crate) struct Streamed;

/// The kind of request that a response belongs to.
pub(crate) enum RequestKind {
    Query(Uri),
    /// Another request that can be repeated without any effect.
    Safe,
    /// A mutation, an action or the like. Its response is never rejected, because it may be the only
    /// record of the effects.
    Effectful,
}

impl RequestKind {
    pub fn of<B>(request: &Request<B>) -> Self {
        match kind_of_call(request.uri().path()) {
            Some("q") => Self::Query(request.uri().clone()),
            _ if request.method().is_safe() => Self::Safe,
            _ => Self::Effectful,
        }
    }
}

/// The budget shared by all connections.
pub(crate) struct Unread {
    capacity: usize,
    clock: Arc<dyn Clock>,
    memory: memory::Account,
    held: Mutex<BufferedResponses>,
}

struct BufferedResponses {
    /// The total size of all responses. A shared body counts once.
    bytes: usize,
    /// The part of that which large results have reserved themselves, and the reservation for the rest.
    reserved_bytes: usize,
    rest: Reservation,
    /// The reference count and size of each body, by address.
    bodies: FxHashMap<usize, (usize, usize)>,
    readers: FxHashMap<u64, Account>,
    last_reader: u64,
}

#[derive(Default)]
struct Account {
    responses: usize,
    bytes: usize,
    /// Bytes read since `moved`.
    taken: usize,
    /// When the client last read enough of its backlog, or had none.
    moved: Mono,
    end: CancellationToken,
}

impl Unread {
    pub(crate) fn new(capacity: u64, clock: Arc<dyn Clock>, memory: &memory::Account) -> Arc<Self> {
        Arc::new(Self {
            capacity: usize::try_from(capacity).unwrap_or(usize::MAX),
            clock,
            memory: memory.clone(),
            held: Mutex::new(BufferedResponses {
                bytes: 0,
                reserved_bytes: 0,
                rest: memory.open(Owner::Responses, None),
                bodies: FxHashMap::default(),
                readers: FxHashMap::default(),
                last_reader: 0,
            }),
        })
    }

    /// Registers a new connection.
    pub(crate) fn reader(self: &Arc<Self>) -> Arc<Reader> {
        let mut held = self.held.lock();
        held.last_reader += 1;
        let (id, end) = (held.last_reader, CancellationToken::new());
        let account = Account {
            end: end.clone(),
            ..Account::default()
        };
        held.readers.insert(id, account);
        Arc::new(Reader {
            unread: Arc::clone(self),
            id,
            end,
        })
    }
}

impl BufferedResponses {
    fn took(&mut self, id: u64, bytes: usize, now: Mono) {
        if let Some(account) = self.readers.get_mut(&id) {
            account.taken += bytes;
            if account.taken >= account.bytes / READ_PART {
                (account.taken, account.moved) = (0, now);
            }
        }
    }

    fn add(&mut self, id: u64, body: &Bytes, now: Mono) {
        self.bytes += self.cost(body);
        let (holders, held) = self.bodies.entry(address(body)).or_default();
        *holders += 1;
        *held = body.len();
        let Some(account) = self.readers.get_mut(&id) else {
            return;
        };
        if account.responses == 0 {
            (account.taken, account.moved) = (0, now);
        }
        account.responses += 1;
        account.bytes += HEAD + body.len();
    }

    /// The additional memory for another response with this body.
    fn cost(&self, body: &Bytes) -> usize {
        match self.bodies.contains_key(&address(body)) {
            true => HEAD,
            false => HEAD + body.len(),
        }
    }

    fn remove(&mut self, id: u64, body: &Bytes, now: Mono) {
        self.bytes -= HEAD;
        if let Some((holders, held)) = self.bodies.get_mut(&address(body)) {
            *holders -= 1;
            if *holders == 0 {
                self.bytes -= *held;
                self.bodies.remove(&address(body));
            }
        }
        if let Some(account) = self.readers.get_mut(&id) {
            account.responses -= 1;
            account.bytes -= HEAD + body.len();
        }
        self.took(id, HEAD + body.len().min(SLICE), now);
    }

    fn cover_rest(&mut self) {
        let bytes = self.bytes.saturating_sub(self.reserved_bytes);
        self.rest.cover(bytes as u64, STEP_BYTES);
    }

    /// The memory held by connections that are being closed.
    fn leaving(&self) -> usize {
        let closed = self.readers.values().filter(|a| a.end.is_cancelled());
        closed.map(|account| account.bytes).sum()
    }

    /// Closes stalled connections until a response with this body fits, and returns whether it
    /// does. Small and `owed` responses are never rejected. The response's own connection, `own`,
    /// is closed last as long as it is reading.
    fn evict(&mut self, capacity: usize, own: u64, body: &Bytes, owed: bool, now: Mono) -> bool {
        let cost = self.cost(body);
        let owed = owed || cost <= HEAD + SLICE;
        let capacity = if owed {
            capacity
        } else {
            capacity - capacity / SMALL_PART
        };
        self.close_until(capacity, cost, own, owed, now)
    }

    /// Closes connections until `cost` more bytes fit, but reading ones only for an `owed` response.
    fn close_until(
        &mut self,
        capacity: usize,
        cost: usize,
        own: u64,
        owed: bool,
        now: Mono,
    ) -> bool {
        let all = self.bytes + cost;
        // The response almost always fits, so no connection is examined.
        while all > capacity && all.saturating_sub(self.leaving()) > capacity {
            let waiting = self.readers.iter_mut();
            let waiting = waiting.filter(|(_, a)| a.responses > 0 && !a.end.is_cancelled());
            let reads = |a: &Account| now - a.moved < STALL_TIMEOUT;
            let order = |(id, a): &(&u64, &mut Account)| (**id == own && reads(a), a.moved, **id);
            let Some((_, account)) = waiting.min_by_key(order) else {
                return true;
            };
            if !owed && reads(account) {
                return false;
            }
            info!(
                answers = account.responses,
                bytes = account.bytes,
                "closing a stalled connection: unread responses exceed FLOWER_LIMIT_UNREAD or the free memory"
            );
            account.end.cancel();
        }
        true
    }
}

fn buffer_full() -> Problem {
    let detail =
        "the response buffer is full while other clients read large responses; retry shortly";
    let problem = errors::OVERLOADED.problem(detail);
    problem.retryable().setting("FLOWER_LIMIT_UNREAD")
}

/// The error that replaces a response with these headers.
pub(crate) fn refused(problem: Problem, headers: &HeaderMap) -> Response {
    let id = headers.get(header::REQUEST_ID);
    let id = id.and_then(|id| id.to_str().ok()).unwrap_or_default();
    let mut response = respond(problem, id);
    // Without the CORS headers, a browser would hide the error from the page.
    let kept = |name: &str| name.starts_with("access-control-") || name == standard::VARY.as_str();
    for (name, value) in headers.iter().filter(|(name, _)| kept(name.as_str())) {
        response.headers_mut().append(name, value.clone());
    }
    response
}

/// Identifies a body: two live bodies have the same address only if they share a buffer.
fn address(body: &Bytes) -> usize {
    body.as_ptr().addr()
}

/// A connection's account. It lives as long as the connection or any of its responses.
pub(crate) struct Reader {
    unread: Arc<Unread>,
    id: u64,
    end: CancellationToken,
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.unread.held.lock().readers.remove(&self.id);
    }
}

impl Reader {
    /// Resolves when the connection must be closed.
    pub(crate) async fn refused(&self) {
        self.end.cancelled().await;
    }

    /// Accounts for a response until it is sent, or replaces it with an error if it does not fit.
    pub(crate) fn hold(self: &Arc<Self>, response: Response, kind: &RequestKind) -> Response {
        let (parts, mut body) = response.into_parts();
        // A streaming body has no known size. Any other body is a single frame that is ready.
        let size = http_body::Body::size_hint(&body).exact();
        if size.is_none() && parts.extensions.get::<Streamed>().is_some() {
            let reader = Arc::clone(self);
            let count = move |data: Bytes| {
                ResponseBuffer::new(&reader, data.clone(), true, None)
                    .map_or(data, Bytes::from_owner)
            };
            let body = body.map_frame(move |frame| frame.map_data(&count));
            return Response::from_parts(parts, Body::new(body));
        }
        let frame = match size.unwrap_or(0) {
            0 => None,
            _ => body.frame().now_or_never().flatten(),
        };
        let Some(Ok(Ok(data))) = frame.map(|frame| frame.map(Frame::into_data)) else {
            return Response::from_parts(parts, body);
        };
        let owed = matches!(kind, RequestKind::Effectful)
            || parts.headers.contains_key(names::IDEMPOTENCY_KEY);
        let query = match kind {
            RequestKind::Query(uri) if data.len() > SLICE => Some(uri),
            _ => None,
        };
        let reply = match ResponseBuffer::new(self, data, owed, query) {
            Ok(reply) => reply,
            // The error is small, so it always fits.
            Err(problem) => return self.hold(refused(*problem, &parts.headers), kind),
        };
        let counted = SlicedBody {
            data: Bytes::from_owner(reply),
            reader: Arc::clone(self),
            rest: body,
        };
        Response::from_parts(parts, Body::new(counted))
    }
}

/// A response's memory, released once its last byte is sent.
struct ResponseBuffer {
    reader: Arc<Reader>,
    data: Bytes,
    /// The reservation of a large result, and its part of [`BufferedResponses::reserved_bytes`].
    memory: Option<(Reservation, usize)>,
}

impl ResponseBuffer {
    fn new(
        reader: &Arc<Reader>,
        data: Bytes,
        owed: bool,
        query: Option<&Uri>,
    ) -> Result<Self, Box<Problem>> {
        let unread = &reader.unread;
        let now = unread.clock.mono();
        let mut held = unread.held.lock();
        let (cost, total) = (held.cost(&data), held.bytes);
        let partition = query.and_then(|uri| partition_of(uri.path()));
        // A partition with few unread results may also use the part for small responses.
        let is_modest = |partition: &Partition| {
            let own = unread.memory.held_by(partition, Owner::Responses) as usize;
            own + cost <= unread.capacity / MODEST_PART && total + cost <= unread.capacity
        };
        if !held.evict(unread.capacity, reader.id, &data, owed, now)
            && !partition.as_ref().is_some_and(is_modest)
        {
            unread.memory.count_refusal(Owner::Responses);
            return Err(buffer_full().into());
        }
        let mut memory = None;
        if query.is_some() {
            let bytes = (cost + data.len().min(BUFFERED)) as u64;
            let mut reservation = unread.memory.open(Owner::Responses, partition.as_ref());
            // It is already in memory, so it cannot wait. It may take the place of stalled ones.
            if !reservation.try_grow_to(bytes)
                && !held.close_until(total, cost, reader.id, false, now)
            {
                return Err(unread
                    .memory
                    .refuse(Owner::Responses, partition.as_ref(), bytes));
            }
            reservation.set(bytes);
            held.reserved_bytes += cost;
            memory = Some((reservation, cost));
        } else if held.rest.bytes() > MIN_EVICTED_BYTES && unread.memory.balance().excess() > 0 {
            held.close_until(total, cost, reader.id, false, now);
        }
        held.add(reader.id, &data, now);
        held.cover_rest();
        drop(held);
        Ok(Self {
            reader: Arc::clone(reader),
            data,
            memory,
        })
    }
}

impl AsRef<[u8]> for ResponseBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for ResponseBuffer {
    fn drop(&mut self) {
        let unread = &self.reader.unread;
        let now = unread.clock.mono();
        let mut held = unread.held.lock();
        held.remove(self.reader.id, &self.data, now);
        held.reserved_bytes -= self.memory.take().map_or(0, |(_, bytes)| bytes);
        held.cover_rest();
    }
}

/// A body that is sent in slices.
struct SlicedBody {
    data: Bytes,
    reader: Arc<Reader>,
    rest: Body,
}

impl http_body::Body for SlicedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.data.is_empty() {
            return Pin::new(&mut self.rest).poll_frame(cx);
        }
        if self.data.len() <= SLICE {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.data)))));
        }
        let unread = &self.reader.unread;
        let now = unread.clock.mono();
        unread.held.lock().took(self.reader.id, SLICE, now);
        Poll::Ready(Some(Ok(Frame::data(self.data.split_to(SLICE)))))
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_empty() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.size_hint();
        let here = self.data.len() as u64;
        let mut hint = SizeHint::new();
        if let Some(upper) = rest.upper() {
            hint.set_upper(upper + here);
        }
        hint.set_lower(rest.lower() + here);
        hint
    }
}

#[cfg(test)]
pub(crate) mod tests;
