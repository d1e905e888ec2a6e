//! A connection's socket, with timeouts and a lingering close.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use flower_runtime::env::{ByteStream, Env, Fut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::http::connection::head_timer::{HEADER_LIMIT, HeadTimer};

/// How long input is discarded after closing a connection. Closing with unread bytes sends a reset,
/// which can overtake the error response.
const LINGER: Duration = Duration::from_secs(1);
/// The most input that is discarded, so that an endless body is cut off.
const LINGER_BYTES: usize = 4 << 20;

/// The length of the HTTP/2 preface. A timeout applies until this many bytes have arrived, because
/// nothing else limits that wait.
const FIRST_BYTES: usize = 24;

/// A stream with the two timeouts that hyper lacks: for the first bytes, which select the HTTP
/// version, and for stalled writes.
pub(super) struct TimedStream {
    env: Env,
    stream: Box<dyn ByteStream>,
    seen: usize,
    head_timer: HeadTimer,
    late: Fut<'static, ()>,
    stall: Duration,
    /// The timer that runs while a write is blocked.
    stuck: Option<Fut<'static, ()>>,
    /// The linger timer, started after the last write, and the bytes that may still be discarded.
    lingering: Option<(Fut<'static, ()>, usize)>,
}

impl TimedStream {
    pub(super) fn new(
        env: &Env,
        stream: Box<dyn ByteStream>,
        stall: Duration,
        head_timer: HeadTimer,
    ) -> Self {
        Self {
            env: env.clone(),
            stall,
            stuck: None,
            lingering: None,
            stream,
            seen: 0,
            head_timer,
            late: env.sleep(HEADER_LIMIT),
        }
    }

    /// Discards input until the client closes its side, or the time or byte limit is reached.
    fn linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let env = &self.env;
        let begin = || (env.sleep(LINGER), LINGER_BYTES);
        let (late, capacity) = self.lingering.get_or_insert_with(begin);
        let mut waste = [0; 8192];
        loop {
            if late.as_mut().poll(cx).is_ready() {
                return Poll::Ready(());
            }
            let mut buf = ReadBuf::new(&mut waste);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buf) {
                Poll::Ready(Ok(())) if !buf.filled().is_empty() && *capacity > 0 => {
                    *capacity = capacity.saturating_sub(buf.filled().len());
                }
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    /// Fails a write that is blocked for too long.
    fn unstuck<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stuck = None;
            return written;
        }
        let (env, stall) = (&self.env, self.stall);
        let stuck = self.stuck.get_or_insert_with(|| env.sleep(stall));
        match stuck.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buf.filled().len();
        match Pin::new(&mut this.stream).poll_read(cx, buf) {
            Poll::Ready(result) => {
                this.seen += buf.filled().len() - before;
                this.head_timer.received();
                Poll::Ready(result)
            }
            Poll::Pending if this.seen < FIRST_BYTES => match this.late.as_mut().poll(cx) {
                Poll::Ready(()) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
                Poll::Pending => Poll::Pending,
            },
            Poll::Pending => Poll::Pending,
        }
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.unstuck(cx, written)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.unstuck(cx, flushed)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.lingering.is_none() {
            match Pin::new(&mut self.stream).poll_shutdown(cx) {
                Poll::Ready(Ok(())) => {}
                other => return self.unstuck(cx, other),
            }
        }
        self.linger(cx).map(Ok)
    }
}
