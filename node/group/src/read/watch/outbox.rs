//! The buffer between a watch and its connection. It holds at most one frame being written and one
//! waiting, which bounds the memory that a slow client uses.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use flower_api::Revision;
use flower_runtime::env::{Clock, Env, Mono};
use http_body::{Body, Frame as HttpFrame};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::frame::Frame;

/// The buffer's capacity: one frame being written and one waiting.
const FRAMES: usize = 2;
/// The largest chunk passed to the connection.
const CHUNK: usize = 32 << 10;

/// The sending half, held by the watch.
#[derive(Clone)]
pub struct Outbox(Arc<Shared>);

/// The receiving half: the response body.
pub struct Stream(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    inner: Mutex<Inner>,
    /// Notified when a chunk is consumed.
    taken: Notify,
    /// Notified when the connection closes, or the watch is aborted or evicted.
    ended: Notify,
}

#[derive(Default)]
struct Inner {
    frames: VecDeque<Waiting>,
    /// The time since which queued data has not been consumed.
    since: Option<Mono>,
    /// The revision of the last frame that had one.
    sent: Revision,
    ending: Ending,
    dropped: bool,
    evicted: bool,
    reader: Option<Waker>,
}

struct Waiting {
    pieces: VecDeque<Bytes>,
    permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Ending {
    #[default]
    No,
    /// End after the queued frames.
    Orderly,
    /// End immediately.
    Cut,
}

/// Creates both halves.
pub fn outbox(clock: Arc<dyn Clock>) -> (Outbox, Stream) {
    let shared = Arc::new(Shared {
        clock,
        inner: Mutex::default(),
        taken: Notify::new(),
        ended: Notify::new(),
    });
    (Outbox(shared.clone()), Stream(shared))
}

impl Outbox {
    /// Queues a frame. The permit `permit` is released once it is written.
    pub fn put(&self, frame: Frame, permit: Option<OwnedSemaphorePermit>) {
        let now = self.0.clock.mono();
        let mut inner = self.0.inner.lock();
        inner.since.get_or_insert(now);
        inner.sent = frame.to().unwrap_or(inner.sent);
        let pieces = frame.into_pieces().into();
        inner.frames.push_back(Waiting { pieces, permit });
        inner.wake();
    }

    /// Queues a frame only if the buffer is empty.
    pub(crate) fn put_if_idle(&self, frame: Frame) {
        if self.0.inner.lock().frames.is_empty() {
            self.put(frame, None);
        }
    }

    /// The client's revision once it has read all queued frames.
    pub fn sent(&self) -> Revision {
        self.0.inner.lock().sent
    }

    /// Resolves when the buffer can take another frame.
    pub async fn has_capacity(&self) {
        loop {
            let taken = self.0.taken.notified();
            if self.0.inner.lock().frames.len() < FRAMES {
                return;
            }
            taken.await;
        }
    }

    /// Resolves when the connection is gone.
    pub async fn dropped(&self) {
        self.until(|inner| inner.dropped).await;
    }

    /// Resolves after [`Self::evict`].
    pub async fn evicted(&self) {
        self.until(|inner| inner.evicted).await;
    }

    /// Asks the watch to move to another node.
    pub fn evict(&self) {
        self.0.inner.lock().evicted = true;
        self.0.ended.notify_waiters();
    }

    async fn until(&self, holds: fn(&Inner) -> bool) {
        loop {
            let ended = self.0.ended.notified();
            if holds(&self.0.inner.lock()) {
                return;
            }
            ended.await;
        }
    }

    /// The time since which the client has stalled, if its queued frames hold shared memory.
    pub(crate) fn holds_permit_since(&self) -> Option<Mono> {
        let inner = self.0.inner.lock();
        let holds = inner.frames.iter().any(|frame| frame.permit.is_some());
        inner.since.filter(|_| holds)
    }

    /// Resolves when the stream is aborted.
    pub async fn is_cut(&self) {
        self.until(|inner| inner.ending == Ending::Cut).await;
    }

    /// Resolves when the client has consumed no queued data for `limit`.
    pub async fn stalled(&self, env: &Env, limit: Duration) {
        loop {
            let (since, now) = (self.0.inner.lock().since, env.clock.mono());
            let end = since.unwrap_or(now) + limit;
            if end <= now {
                return;
            }
            env.clock.sleep_until(end).await;
        }
    }

    /// Ends the stream after the queued frames.
    pub fn finish(&self) {
        self.end(Ending::Orderly);
    }

    /// Aborts the stream and discards the queued frames.
    pub fn cut(&self) {
        self.end(Ending::Cut);
        self.0.inner.lock().frames.clear();
        self.0.taken.notify_waiters();
        self.0.ended.notify_waiters();
    }

    fn end(&self, how: Ending) {
        let mut inner = self.0.inner.lock();
        if inner.ending == Ending::Cut {
            return;
        }
        inner.ending = how;
        inner.wake();
    }
}

impl Inner {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    /// The next chunk.
    fn next(&mut self, now: Mono) -> Option<Bytes> {
        let frame = self.frames.front_mut()?;
        let mut piece = frame.pieces.pop_front().unwrap_or_default();
        if piece.len() > CHUNK {
            let rest = piece.split_off(CHUNK);
            frame.pieces.push_front(rest);
        }
        if frame.pieces.is_empty() {
            self.frames.pop_front();
        }
        self.since = (!self.frames.is_empty()).then_some(now);
        Some(piece)
    }
}

impl Body for Stream {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<HttpFrame<Bytes>, io::Error>>> {
        let mut inner = self.0.inner.lock();
        if inner.ending == Ending::Cut {
            return Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())));
        }
        let now = self.0.clock.mono();
        if let Some(bytes) = inner.next(now) {
            drop(inner);
            self.0.taken.notify_waiters();
            return Poll::Ready(Some(Ok(HttpFrame::data(bytes))));
        }
        if inner.ending == Ending::Orderly {
            return Poll::Ready(None);
        }
        inner.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut inner = self.0.inner.lock();
        inner.dropped = true;
        inner.frames.clear();
        drop(inner);
        self.0.taken.notify_waiters();
        self.0.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use http_body_util::BodyExt;

    use super::*;

    fn frame(n: u64) -> Frame {
        Frame::same(Revision(n))
    }

    async fn read(stream: &mut Stream) -> Option<String> {
        let bytes = stream.frame().await?.ok()?.into_data().ok()?;
        String::from_utf8(bytes.to_vec()).ok()
    }

    #[tokio::test]
    async fn one_frame_is_written_and_one_waits() {
        let (outbox, mut stream) = outbox(Arc::new(flower_runtime::env::RealClock::new()));
        for n in 0..2 {
            outbox.has_capacity().await;
            outbox.put(frame(n), None);
        }
        assert!(outbox.has_capacity().now_or_never().is_none());
        outbox.put_if_idle(frame(2));
        assert_eq!(
            outbox.sent(),
            Revision(1),
            "a dropped frame must not advance the revision"
        );
        assert!(read(&mut stream).await.unwrap().contains("\"to\":0"));
        outbox.has_capacity().await;
        assert!(read(&mut stream).await.unwrap().contains("\"to\":1"));
        outbox.put_if_idle(Frame::comment());
        outbox.finish();
        assert_eq!(read(&mut stream).await.unwrap(), ":\n\n");
        assert_eq!(read(&mut stream).await, None);
        assert!(outbox.dropped().now_or_never().is_none());
        drop(stream);
        outbox.dropped().await;
    }

    #[tokio::test]
    async fn aborting_discards_queued_frames() {
        let (outbox, mut stream) = outbox(Arc::new(flower_runtime::env::RealClock::new()));
        outbox.put(frame(1), None);
        outbox.cut();
        assert!(stream.frame().await.unwrap().is_err());
    }
}
