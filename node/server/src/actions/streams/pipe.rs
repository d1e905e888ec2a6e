//! A body that is written in chunks, and that ends in an error unless its writer has finished it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::{actions::memory::Reservation, env::ResponseBody};

/// The writing end.
#[derive(Clone)]
pub(in crate::actions) struct Writer {
    sender: mpsc::Sender<Bytes>,
    end: Arc<OnceLock<Result<(), String>>>,
    closed: CancellationToken,
}

/// A chunk that counts against the memory of actions until it has been sent.
struct Chunk {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A pipe that holds one chunk.
pub(in crate::actions) fn pipe() -> (Writer, ResponseBody) {
    let (sender, mut receiver) = mpsc::channel(1);
    let writer = Writer {
        sender,
        end: Arc::default(),
        closed: CancellationToken::new(),
    };
    let (end, guard) = (writer.end.clone(), writer.closed.clone().drop_guard());
    let last = stream::once(async move {
        let _guard = guard;
        let unfinished = || Err("the action ended before the body was complete".to_owned());
        end.get().cloned().unwrap_or_else(unfinished).err().map(Err)
    });
    let chunks = stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok);
    let reader = chunks.chain(last.filter_map(std::future::ready));
    (writer, reader.boxed())
}

impl Writer {
    /// Waits for room, and returns false if the reader is gone.
    pub async fn write(&self, bytes: Bytes, memory: Reservation) -> bool {
        let chunk = Bytes::from_owner(Chunk {
            bytes,
            _memory: memory,
        });
        self.sender.send(chunk).await.is_ok()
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
