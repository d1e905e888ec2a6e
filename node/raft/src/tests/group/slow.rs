//! A leader on a low-bandwidth network.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use flower_runtime::env::{ByteStream, Fut, Listener, Net, RealNet};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Sleep,
};

use super::{PATIENCE, Running, add, promote, same_state};
use crate::{propose::ProposeError, settings::Timing};

/// Bytes that a stream accepts between pauses.
const PIECE: usize = 64 << 10;
/// The pause that limits a stream to about 1 MiB/s.
const PAUSE: Duration = Duration::from_millis(60);

struct SlowNet;

impl Net for SlowNet {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        RealNet.listen(at)
    }
    fn dial(&self, to: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>> {
        let to = to.to_owned();
        Box::pin(async move {
            let stream = RealNet.dial(&to).await?;
            Ok(Box::new(Slow {
                stream,
                taken: 0,
                pause: None,
            }) as Box<dyn ByteStream>)
        })
    }
}

struct Slow {
    stream: Box<dyn ByteStream>,
    /// Bytes written since the last pause.
    taken: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl AsyncRead for Slow {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Slow {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if this.taken >= PIECE {
            let pause = this
                .pause
                .get_or_insert_with(|| Box::pin(tokio::time::sleep(PAUSE)));
            std::task::ready!(pause.as_mut().poll(cx));
            (this.taken, this.pause) = (0, None);
        }
        let most = buf.len().min(PIECE - this.taken);
        let written = Pin::new(&mut this.stream).poll_write(cx, &buf[..most]);
        if let Poll::Ready(Ok(bytes)) = &written {
            this.taken += bytes;
        }
        written
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_entry_is_committed_over_a_slow_network_and_others_after_it() {
    let dir = Arc::new(tempfile::tempdir().unwrap());
    // The leader's lease is much shorter than the transfer of the entry.
    let timing = Timing::default();
    let lead = Running::start_over(Arc::new(SlowNet), timing, dir, None).await;
    lead.bootstrap().await;
    let other = Running::fresh().await;
    add(&lead, &other).await;
    promote(&lead, &other).await;
    for (n, bytes) in [(1, 4 << 20), (2, 16)] {
        // On a busy machine, the lease can lapse before a proposal is accepted.
        let start = Instant::now();
        while let Err(error) = lead.try_write(n, bytes).await {
            let is_unsent = matches!(error, ProposeError::NotDone { .. });
            assert!(is_unsent && start.elapsed() < PATIENCE, "{error:?}");
            tokio::time::sleep(PAUSE).await;
        }
    }
    same_state(&[lead, other]).await;
}
