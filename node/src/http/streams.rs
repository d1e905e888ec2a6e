//! Runs the streams of an HTTP/2 connection in the connection's own task.
//!
//! A task per stream would wake other threads and move the connection's state between cores, which
//! costs more than most requests do. In one task, the responses that are ready also share a write.

use std::{
    future::poll_fn,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::{FutureExt, StreamExt, stream::FuturesUnordered, task::AtomicWaker};
use parking_lot::Mutex;

use crate::env::Fut;

/// Rounds of reading, handling and writing before the task yields to others.
const ROUNDS: usize = 4;

/// Bits of [`Wakeups::state`].
const POLLING: u8 = 1;
const STREAMS: u8 = 2;
const CONNECTION: u8 = 4;

/// hyper's executor for one connection. It holds new streams until [`Self::run`] takes them.
#[derive(Clone, Default)]
pub(super) struct Streams(Arc<Mutex<Vec<Fut<'static, ()>>>>);

impl<F: Future + Send + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        // A panic ends only its own stream.
        let stream = AssertUnwindSafe(stream).catch_unwind().map(drop);
        self.0.lock().push(Box::pin(stream));
    }
}

impl Streams {
    /// Runs `connection` and its streams. Those that outlast it are dropped.
    pub(super) fn run<F: Future + Send + 'static>(self, connection: F) -> Fut<'static, F::Output> {
        let (mut connection, mut streams) = (Box::pin(connection), FuturesUnordered::new());
        let wakeups = Arc::new(Wakeups {
            state: CONNECTION.into(),
            task: AtomicWaker::new(),
        });
        let [for_streams, for_connection] =
            [STREAMS, CONNECTION].map(|bit| Waker::from(Arc::new(Part(wakeups.clone(), bit))));
        Box::pin(poll_fn(move |cx| {
            let Wakeups { state, task } = &*wakeups;
            task.register(cx.waker());
            state.fetch_or(POLLING, SeqCst);
            let take = |bit: u8| state.fetch_and(!bit, SeqCst) & bit != 0;
            for _ in 0..ROUNDS {
                if take(STREAMS) {
                    let cx = &mut Context::from_waker(&for_streams);
                    while let Poll::Ready(Some(())) = streams.poll_next_unpin(cx) {}
                }
                if take(CONNECTION) {
                    let cx = &mut Context::from_waker(&for_connection);
                    if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
                        return Poll::Ready(ended);
                    }
                }
                let mut opened = self.0.lock();
                if !opened.is_empty() {
                    streams.extend(opened.drain(..));
                    state.fetch_or(STREAMS, SeqCst);
                }
                if state.compare_exchange(POLLING, 0, SeqCst, SeqCst).is_ok() {
                    return Poll::Pending;
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        }))
    }
}

/// The parts of the task that need a poll.
struct Wakeups {
    /// While any bit is set, the task is running or scheduled, so it needs no further wake-up.
    state: AtomicU8,
    task: AtomicWaker,
}

/// The waker of one part.
struct Part(Arc<Wakeups>, u8);

impl Wake for Part {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let Self(wakeups, bit) = &**self;
        if wakeups.state.fetch_or(*bit, SeqCst) == 0 {
            wakeups.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use hyper::rt::Executor;
    use tokio::sync::{mpsc, oneshot};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn streams_progress_beside_a_busy_and_a_panicking_one() {
        let streams = Streams::default();
        let executor = streams.clone();
        let connection = async move {
            executor.execute(async { panic!("a planted panic") });
            executor.execute(poll_fn(|cx| {
                cx.waker().wake_by_ref();
                Poll::<()>::Pending
            }));
            sum_of_streams(&executor).await
        };
        assert_eq!(
            tokio::spawn(streams.run(connection)).await.unwrap(),
            499_500
        );
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn wake_ups_from_other_threads_are_not_lost() {
        let streams = Streams::default();
        let executor = streams.clone();
        let connection = async move { sum_of_streams(&executor).await };
        assert_eq!(streams.run(connection).await, 499_500);
    }

    /// Passes each number from another task through a stream of its own, one at a time.
    async fn sum_of_streams(executor: &Streams) -> u64 {
        let (respond, mut responses) = mpsc::unbounded_channel();
        let mut sum = 0;
        for number in 0..1_000_u64 {
            let ((send, receive), respond) = (oneshot::channel(), respond.clone());
            executor.execute(async move { respond.send(receive.await.unwrap()) });
            tokio::spawn(async move { send.send(number) });
            sum += responses.recv().await.unwrap();
        }
        sum
    }
}
