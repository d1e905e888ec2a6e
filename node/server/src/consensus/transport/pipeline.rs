//! Pipelined appends: the next one does not wait for the response to a small one.

use std::{collections::VecDeque, task::Poll};

use futures::{
    Stream, StreamExt,
    stream::{self, FuturesOrdered},
};
use openraft::raft::{AppendEntriesRequest, AppendResult};

use crate::consensus::types::{LogId, Types, record};

type Append = AppendEntriesRequest<Types>;

/// The most appends in flight. A follower flushes each separately, so more would only queue there.
static WINDOW: std::sync::LazyLock<usize> =
    std::sync::LazyLock::new(|| std::env::var("XWINDOW").map_or(2, |v| v.parse().unwrap()));
/// Nothing is sent behind a larger append, so that pipelining takes no memory to speak of.
const SMALL_BYTES: u64 = 256 << 10;

struct Sent {
    last: Option<LogId>,
    bytes: u64,
}

/// Sends `appends` in order, and yields their responses up to the first that does not acknowledge
/// its whole append.
pub(super) fn send<E, F: Future<Output = Result<AppendResult<Types>, E>>>(
    appends: impl Stream<Item = Append> + Unpin,
    call: impl Fn(Append) -> F,
) -> impl Stream<Item = F::Output> {
    let mut appends = appends.fuse();
    let mut responses = FuturesOrdered::new();
    let mut in_flight = VecDeque::<Sent>::new();
    let mut has_failed = false;
    stream::poll_fn(move |context| {
        while !has_failed {
            // This also starts the latest call, before another is added.
            if let Poll::Ready(Some(response)) = responses.poll_next_unpin(context) {
                let expected = in_flight.pop_front().map(|sent| sent.last);
                has_failed = !matches!(&response, Ok(Ok(last)) if Some(last) == expected.as_ref());
                return Poll::Ready(Some(response));
            }
            if in_flight.len() >= *WINDOW || in_flight.iter().any(|sent| sent.bytes > SMALL_BYTES) {
                return Poll::Pending;
            }
            match appends.poll_next_unpin(context) {
                Poll::Ready(Some(append)) => {
                    let entries = &append.entries;
                    in_flight.push_back(Sent {
                        last: entries
                            .last()
                            .map(|entry| entry.log_id)
                            .or(append.prev_log_id),
                        bytes: entries.iter().map(|entry| record(entry).size()).sum(),
                    });
                    responses.push_back(call(append));
                }
                Poll::Ready(None) if in_flight.is_empty() => break,
                _ => return Poll::Pending,
            }
        }
        Poll::Ready(None)
    })
}
