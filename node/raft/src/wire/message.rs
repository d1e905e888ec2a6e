//! An encoded request. A large log record is encoded once for all followers, and is not copied into
//! their messages, so a leader's memory for it does not grow with the group.

use std::{
    convert::Infallible,
    io,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use flower_api::limits::BATCH_BYTES;
use flower_store::{LogPosition, LogRecord};
use parking_lot::Mutex;
use postcard::ser_flavors::Flavor;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::{PeerRequest, frame_head_of, write_frame};
use crate::types::{FORMAT, encode};

/// A full batch exceeds its size by one mutation, which is usually small.
const LARGE_BYTES: u64 = 2 * BATCH_BYTES;

/// The last large record that was encoded, for as long as it is being sent.
#[derive(Default)]
pub(crate) struct SharedRecord(Mutex<Option<(LogPosition, Weak<Bytes>)>>);

struct Owner(Arc<Bytes>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl SharedRecord {
    pub(crate) fn encode(&self, record: &LogRecord) -> Bytes {
        if record.size() <= LARGE_BYTES {
            return record.encode();
        }
        let mut last = self.0.lock();
        let same = last.as_ref().filter(|(at, _)| *at == record.position);
        let encoded = same.and_then(|(_, encoded)| encoded.upgrade());
        let encoded = encoded.unwrap_or_else(|| Arc::new(record.encode()));
        *last = Some((record.position, Arc::downgrade(&encoded)));
        Bytes::from_owner(Owner(encoded))
    }
}

/// The bytes of [`encode`].
pub(crate) enum Message {
    Whole(Bytes),
    Pieces(Vec<Bytes>),
}

impl Message {
    pub fn of(request: &PeerRequest) -> Self {
        match request {
            PeerRequest::Append(append) if append.records.iter().any(|record| is_large(record)) => {
                let pieces = Pieces {
                    records: &append.records,
                    done: Vec::new(),
                    open: vec![FORMAT],
                };
                let pieces = postcard::serialize_with_flavor(request, pieces);
                Self::Pieces(pieces.expect("postcard into vectors"))
            }
            _ => Self::Whole(encode(request)),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Whole(body) => body.len(),
            Self::Pieces(pieces) => pieces.iter().map(Bytes::len).sum(),
        }
    }

    /// Writes it as one frame.
    pub async fn write(&self, to: &mut (impl AsyncWrite + Unpin), number: u64) -> io::Result<()> {
        let pieces = match self {
            Self::Whole(body) => return write_frame(to, number, body).await,
            Self::Pieces(pieces) => pieces,
        };
        to.write_all(&frame_head_of(number, self.len())?).await?;
        for piece in pieces {
            to.write_all(piece).await?;
        }
        to.flush().await
    }
}

fn is_large(bytes: &[u8]) -> bool {
    bytes.len() as u64 > LARGE_BYTES
}

/// Collects postcard's output, with references in place of the large records.
struct Pieces<'a> {
    records: &'a [Bytes],
    done: Vec<Bytes>,
    open: Vec<u8>,
}

impl Flavor for Pieces<'_> {
    type Output = Vec<Bytes>;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.open.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        let is_it = |record: &&Bytes| is_large(bytes) && std::ptr::eq(&record[..], bytes);
        match self.records.iter().find(is_it) {
            Some(record) => {
                let before = std::mem::take(&mut self.open);
                self.done.extend([before.into(), record.clone()]);
            }
            None => self.open.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(mut self) -> Result<Vec<Bytes>, Infallible> {
        self.done.push(self.open.into());
        Ok(self.done)
    }
}

#[cfg(test)]
mod tests {
    use flower_store::Payload;

    use super::*;
    use crate::{types::WireVote, wire::Append};

    fn record(index: u64, bytes: u64) -> LogRecord {
        LogRecord {
            position: LogPosition {
                index,
                ..LogPosition::default()
            },
            payload: Payload::Membership(vec![index as u8; bytes as usize].into()),
        }
    }

    #[tokio::test]
    async fn messages_share_a_large_record_and_have_the_usual_bytes() {
        let shared = SharedRecord::default();
        let large = shared.encode(&record(2, 2 * LARGE_BYTES));
        let records = [record(1, 9), record(2, 2 * LARGE_BYTES), record(3, 9)];
        let request = PeerRequest::Append(Append {
            vote: WireVote {
                term: 1,
                candidate: 2,
                committed: true,
            },
            previous: None,
            committed: None,
            acknowledged: None,
            records: records.iter().map(|it| shared.encode(it)).collect(),
            word: None,
        });
        let message = Message::of(&request);
        assert!(matches!(&message, Message::Pieces(it) if it[1].as_ptr() == large.as_ptr()));
        let [mut written, mut expected] = [Vec::new(), Vec::new()];
        message.write(&mut written, 7).await.unwrap();
        let whole = encode(&request);
        write_frame(&mut expected, 7, &whole).await.unwrap();
        assert!(written == expected);
        let next = record(4, 2 * LARGE_BYTES);
        assert!(shared.encode(&next) == next.encode());
    }
}
