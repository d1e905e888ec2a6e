//! A body that is written in chunks, and that ends in an error unless its writer has finished it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flower_runtime::env::ResponseBody;
use futures::{StreamExt, stream};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::memory::{Account, PoolReservation};

/// A pipe has room while it holds less than this.
const CAPACITY_BYTES: usize = 32 << 10;
/// The memory that a chunk takes besides its bytes.
const CHUNK_OVERHEAD: usize = 256;

/// The writing end.
#[derive(Clone)]
pub(crate) struct Writer {
    sender: mpsc::UnboundedSender<Bytes>,
    /// The memory of the chunks that the reader has not taken.
    queued: watch::Sender<usize>,
    end: Arc<OnceLock<Result<(), String>>>,
    closed: CancellationToken,
}

/// A chunk that counts against the memory of actions until it has been sent.
struct Chunk {
    bytes: Bytes,
    _memory: PoolReservation,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub(crate) fn pipe() -> (Writer, ResponseBody) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let writer = Writer {
        sender,
        queued: watch::Sender::new(0),
        end: Arc::default(),
        closed: CancellationToken::new(),
    };
    let (end, guard) = (writer.end.clone(), writer.closed.clone().drop_guard());
    let last = stream::once(async move {
        let _guard = guard;
        let unfinished = || Err("the action ended before the body was complete".to_owned());
        end.get().cloned().unwrap_or_else(unfinished).err().map(Err)
    });
    let queued = writer.queued.clone();
    let chunks = stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(move |chunk: Bytes| {
        queued.send_modify(|bytes| *bytes -= chunk.len() + CHUNK_OVERHEAD);
        Ok(chunk)
    });
    let reader = chunks.chain(last.filter_map(std::future::ready));
    (writer, reader.boxed())
}

impl Writer {
    /// Adds a chunk without waiting, so that chunks keep their order. Fails if there is no memory.
    pub fn write(&self, bytes: Bytes, memory: &Account) -> Result<(), String> {
        let size = bytes.len() + CHUNK_OVERHEAD;
        let _memory = memory.reserve_now(size).map_err(|why| why.detail)?;
        self.queued.send_modify(|queued| *queued += size);
        // If the reader is gone, `writable` says so.
        drop(
            self.sender
                .send(Bytes::from_owner(Chunk { bytes, _memory })),
        );
        Ok(())
    }

    /// Waits until the reader has taken most chunks; false if it is gone.
    pub fn writable(&self) -> impl Future<Output = bool> + use<> {
        let (mut queued, closed) = (self.queued.subscribe(), self.closed());
        async move {
            tokio::select! {
                biased;
                () = closed => false,
                writable = queued.wait_for(|bytes| *bytes < CAPACITY_BYTES) => writable.is_ok(),
            }
        }
    }

    pub fn finish(self, result: Result<(), String>) {
        self.end.get_or_init(|| result);
    }

    /// Resolves when the reader is gone.
    pub fn closed(&self) -> WaitForCancellationFutureOwned {
        self.closed.clone().cancelled_owned()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn only_a_finished_pipe_ends_without_an_error() {
        for (end, is_complete) in [
            (Some(Ok(())), true),
            (Some(Err("no".into())), false),
            (None, false),
        ] {
            let (writer, mut reader) = pipe();
            assert!(reader.next().now_or_never().is_none());
            match end {
                Some(result) => writer.finish(result),
                None => drop(writer),
            }
            let last = reader.next().now_or_never().unwrap();
            assert_eq!(last.is_none(), is_complete);
        }
    }
}
