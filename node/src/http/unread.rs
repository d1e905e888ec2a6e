//! Answers that clients have not read yet, counted by the memory that they hold together. When
//! that is too much, connections that have taken next to nothing of theirs for a while are closed;
//! when all clients read, a large answer that there is no room for is refused instead, unless it is
//! a mutation's, which has happened. HTTP/2 needs this: a
//! client may open no window for its answers, and the connection itself never stalls. Streams are
//! made as they are read, and do not count.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::wire::{Problem, code, header};
use futures::FutureExt;
use http::{HeaderMap, header as standard};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use tokio_util::sync::CancellationToken;

use super::{names, problem::respond};
use crate::env::{Clock, Mono};

/// Handed to a connection at a time: that it takes the next one shows that its client reads.
const SLICE: usize = 32 * 1024;
/// What an answer takes beside its body: its head and its stream.
const HEAD: usize = 2 * 1024;
/// Whoever takes less than a part of what it is owed for so long does not read: between two slices,
/// a slow link has the time to empty what the system keeps for it.
const PATIENCE: Duration = Duration::from_secs(2);
/// That part. Who reads has all within about a minute; small answers on the same connection do not
/// make up for large ones that are left.
const READ_PART: usize = 32;
/// Large answers leave this part of the room to small ones, which are never refused: they say how
/// the node is, and what went wrong.
const SMALL_PART: usize = 8;

/// The account of all connections.
pub(super) struct Unread {
    room: usize,
    clock: Arc<dyn Clock>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// Of all answers, and of their bodies: one that several share counts once.
    bytes: usize,
    /// By its address: how many answers hold a body, and its bytes.
    bodies: FxHashMap<usize, (usize, usize)>,
    readers: FxHashMap<u64, Account>,
    last_reader: u64,
}

#[derive(Default)]
struct Account {
    answers: usize,
    bytes: usize,
    /// Bytes since then.
    taken: usize,
    /// When it had last taken a part of what it was owed, or had nothing to take.
    moved: Mono,
    end: CancellationToken,
}

impl Unread {
    pub(super) fn new(room: u64, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            room: usize::try_from(room).unwrap_or(usize::MAX),
            clock,
            held: Mutex::default(),
        })
    }

    /// A new connection.
    pub(super) fn reader(self: &Arc<Self>) -> Arc<Reader> {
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

impl Held {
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
        if account.answers == 0 {
            (account.taken, account.moved) = (0, now);
        }
        account.answers += 1;
        account.bytes += HEAD + body.len();
    }

    /// What another answer with this body takes.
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
            account.answers -= 1;
            account.bytes -= HEAD + body.len();
        }
        self.took(id, HEAD + body.len().min(SLICE), now);
    }

    /// Held by readers that are being closed.
    fn leaving(&self) -> usize {
        let closed = self.readers.values().filter(|a| a.end.is_cancelled());
        closed.map(|account| account.bytes).sum()
    }

    /// Closes readers that take nothing until there is room for an answer with this body; says
    /// whether there is. An answer that is `owed` is never refused, nor is a small one; the reader
    /// that it is for, `own`, is the last to be closed for it while it reads.
    fn make_room(&mut self, room: usize, own: u64, body: &Bytes, owed: bool, now: Mono) -> bool {
        let cost = self.cost(body);
        let (owed, all) = (owed || cost <= HEAD + SLICE, self.bytes + cost);
        let room = if owed { room } else { room - room / SMALL_PART };
        // Nearly always there is room, and nobody has to be looked at.
        while all > room && all.saturating_sub(self.leaving()) > room {
            let waiting = self.readers.iter_mut();
            let waiting = waiting.filter(|(_, a)| a.answers > 0 && !a.end.is_cancelled());
            let reads = |a: &Account| now - a.moved < PATIENCE;
            let order = |(id, a): &(&u64, &mut Account)| (**id == own && reads(a), a.moved, **id);
            let Some((_, account)) = waiting.min_by_key(order) else {
                return true;
            };
            if !owed && reads(account) {
                return false;
            }
            tracing::info!(
                answers = account.answers,
                bytes = account.bytes,
                "closing a stalled connection: unread responses exceed FLOWER_LIMIT_UNREAD"
            );
            account.end.cancel();
        }
        true
    }
}

/// In place of an answer that there is no room for.
fn refused(headers: &HeaderMap) -> Response {
    let problem = Problem::new(
        429,
        code::OVERLOADED,
        "Overloaded",
        "the response buffer is full while other clients read large responses; retry shortly",
    )
    .retryable()
    .setting("FLOWER_LIMIT_UNREAD");
    let id = headers.get(header::REQUEST_ID);
    let id = id.and_then(|id| id.to_str().ok()).unwrap_or_default();
    let mut response = respond(problem, id);
    // Without these, a page would not learn of it.
    let kept = |name: &str| name.starts_with("access-control-") || name == standard::VARY.as_str();
    for (name, value) in headers.iter().filter(|(name, _)| kept(name.as_str())) {
        response.headers_mut().append(name, value.clone());
    }
    response
}

/// No two bodies have the same while both live, but those that are one.
fn address(body: &Bytes) -> usize {
    body.as_ptr().addr()
}

/// A connection, as long as it or an answer of its lives.
pub(super) struct Reader {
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
    /// The connection must be closed.
    pub(super) async fn refused(&self) {
        self.end.cancelled().await;
    }

    /// Counts an answer until the connection has sent it; without room for it, refuses it.
    pub(super) fn hold(self: &Arc<Self>, response: Response) -> Response {
        let (parts, mut body) = response.into_parts();
        // What is made as it is read has no size before. All else is one frame, and there.
        let size = http_body::Body::size_hint(&body).exact().unwrap_or(0);
        let frame = match size {
            0 => None,
            _ => body.frame().now_or_never().flatten(),
        };
        let Some(Ok(Ok(data))) = frame.map(|frame| frame.map(Frame::into_data)) else {
            return Response::from_parts(parts, body);
        };
        // That of a mutation, which has happened, and whose result may be known to nobody else.
        let owed = parts.headers.contains_key(names::IDEMPOTENCY_KEY);
        let Some(answer) = Answer::new(self, data, owed) else {
            // Small, so that there is room for it.
            return self.hold(refused(&parts.headers));
        };
        let counted = Counted {
            data: Bytes::from_owner(answer),
            reader: Arc::clone(self),
            rest: body,
        };
        Response::from_parts(parts, Body::new(counted))
    }
}

/// The memory of an answer; gone when the last byte of it has been sent.
struct Answer {
    reader: Arc<Reader>,
    data: Bytes,
}

impl Answer {
    fn new(reader: &Arc<Reader>, data: Bytes, owed: bool) -> Option<Self> {
        let unread = &reader.unread;
        let now = unread.clock.mono();
        let mut held = unread.held.lock();
        if !held.make_room(unread.room, reader.id, &data, owed, now) {
            return None;
        }
        held.add(reader.id, &data, now);
        drop(held);
        Some(Self {
            reader: Arc::clone(reader),
            data,
        })
    }
}

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        let unread = &self.reader.unread;
        let now = unread.clock.mono();
        let mut held = unread.held.lock();
        held.remove(self.reader.id, &self.data, now);
    }
}

/// A body in slices.
struct Counted {
    data: Bytes,
    reader: Arc<Reader>,
    rest: Body,
}

impl http_body::Body for Counted {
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
mod tests;
