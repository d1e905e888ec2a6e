//! Peer messages and their framing. A frame's length is checked before it is read, and a malformed
//! frame closes the connection.

pub(crate) mod handshake;
pub(crate) mod message;

use std::{io, time::Duration};

use bytes::Bytes;
use flower_api::limits::{FRAME_BYTES, PEER_MESSAGE_BYTES};
use flower_store::LogPosition;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::types::{WireVote, bad_data};

/// The purpose of a connection. Each has its own stream, to avoid head-of-line blocking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Log entries.
    Append,
    /// The leader's heartbeats.
    Heartbeat,
    /// Votes and transfers of leadership.
    Control,
    /// Read index requests.
    ReadIndex,
    /// One snapshot.
    Image,
    /// Mutations on their way to the leader. The first release closes such a connection.
    Relay,
}

impl Purpose {
    /// The largest frame that the acceptor allows, in bytes.
    pub(crate) fn max_frame(self) -> u64 {
        match self {
            Self::Append => PEER_MESSAGE_BYTES + FRAME_BYTES,
            Self::Image => 2 * FRAME_BYTES,
            Self::Heartbeat | Self::Control | Self::ReadIndex | Self::Relay => SMALL_FRAME,
        }
    }
}

/// The frame number of a snapshot's responses if the receiver accepts the blocks of a dense file.
pub(crate) const ACCEPTS_BLOCKS: u64 = 1;

/// The number of an extra frame with which a follower tells its leader that it cannot connect to it.
/// It holds a `Failed` response.
pub(crate) const COMPLAINT: u64 = u64::MAX;

/// The frame size limit for everything except entries and snapshots.
pub(crate) const SMALL_FRAME: u64 = 64 << 10;

/// A request from one member to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// Log entries, or a heartbeat if there are none.
    Append(Append),
    /// A vote or pre-vote.
    Vote {
        pre: bool,
        vote: WireVote,
        last: Option<LogPosition>,
        transfer: bool,
    },
    /// A leadership transfer.
    Transfer {
        from: WireVote,
        to: u64,
        last: Option<LogPosition>,
    },
    /// The leader's read index.
    ReadIndex,
    /// The member's wall clock.
    Clock,
    /// The health of the member's state file, asked by one whose own has been damaged this long.
    Health { damaged_for: Duration },
    /// How far the member has applied its log.
    Applied,
    /// How badly the member would do in another's place.
    Trouble,
    /// How long the member's log takes to flush.
    FlushTime,
}

/// The health of a member's state file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Health {
    /// No damage is known. Whether a scrub has passed since the asking member found its damage.
    Sound { scrubbed: bool },
    /// Whether the member serves all the same.
    Damaged { serving: bool },
}

/// Entries of the leader's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Append {
    pub(crate) vote: WireVote,
    pub(crate) previous: Option<LogPosition>,
    pub(crate) committed: Option<LogPosition>,
    /// The position that the recipient has acknowledged to this leader.
    pub(crate) acknowledged: Option<LogPosition>,
    /// Encoded `LogRecord`s.
    pub(crate) records: Vec<Bytes>,
    /// Freshness information, if the leader has a quorum.
    pub(crate) word: Option<Freshness>,
}

/// The response to a [`PeerRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerResponse {
    /// To `Append`.
    Append {
        outcome: AppendOutcome,
        /// The member's free disk space is below its reserve.
        low_space: bool,
        /// The time of the response.
        mark: Mark,
    },
    /// To `Vote`.
    Vote {
        vote: WireVote,
        granted: bool,
        last: Option<LogPosition>,
    },
    /// To `Transfer`.
    Transfer(Result<(), TransferRefusal>),
    /// To `ReadIndex`: the index.
    ReadIndex(u64),
    /// The request was valid but could not be served.
    Failed(String),
    /// To `Clock`: Unix milliseconds.
    Clock(u64),
    /// To `Health`.
    Health(Health),
    /// To `Applied`: the index of the last applied entry.
    Applied(Option<u64>),
    /// To `Trouble`: `None` before the member's first check.
    Trouble(Option<Trouble>),
    FlushTime(Duration),
}

/// The outcome of an append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendOutcome {
    Success,
    Partial(Option<LogPosition>),
    Conflict,
    HigherVote(WireVote),
}

/// Why a leadership transfer was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransferRefusal {
    VoteChanged {
        expected: WireVote,
        actual: WireVote,
    },
    LogNotFlushed {
        expected: Option<LogPosition>,
        actual: Option<LogPosition>,
    },
}

/// The first frame of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotStart {
    /// The leader's vote.
    pub(crate) vote: WireVote,
    /// The estimated total size, for the receiver's log messages.
    pub(crate) total_bytes: u64,
}

/// A response from a snapshot's receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SnapshotResponse {
    /// Acknowledges one frame.
    Taken,
    /// Still installing.
    Working,
    /// Installed, or not needed; the receiver's vote.
    Done(WireVote),
    /// The snapshot was rejected.
    Failed(String),
}

/// Size of a frame header: length and number.
const HEAD: usize = 12;

pub(crate) fn frame_head(number: u64, body: &[u8]) -> io::Result<[u8; HEAD]> {
    frame_head_of(number, body.len())
}

pub(crate) fn frame_head_of(number: u64, bytes: usize) -> io::Result<[u8; HEAD]> {
    let length = u32::try_from(bytes)
        .map_err(|_| bad_data(format!("a message of {bytes} bytes is too large")))?;
    let mut head = [0; HEAD];
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[4..].copy_from_slice(&number.to_be_bytes());
    Ok(head)
}

/// Writes one frame. The number pairs responses with requests.
pub(crate) async fn write_frame(
    to: &mut (impl AsyncWrite + Unpin),
    number: u64,
    body: &[u8],
) -> io::Result<()> {
    let head = frame_head(number, body)?;
    // The head shares a packet with the start of the body, so that the peer wakes only once.
    let (start, rest) = body.split_at(body.len().min(SMALL_FRAME as usize));
    to.write_all(&[&head, start].concat()).await?;
    to.write_all(rest).await?;
    to.flush().await
}

/// Reads one frame of at most `max` bytes; `None` at an orderly end of the stream.
pub(crate) async fn read_frame(
    from: &mut (impl AsyncRead + Unpin),
    max: u64,
) -> io::Result<Option<(u64, Bytes)>> {
    let mut head = [0; HEAD];
    let first = from.read(&mut head).await?;
    if first == 0 {
        return Ok(None);
    }
    from.read_exact(&mut head[first..]).await?;
    let mut length = [0; 4];
    length.copy_from_slice(&head[..4]);
    let mut number = [0; 8];
    number.copy_from_slice(&head[4..]);
    let length = u64::from(u32::from_be_bytes(length));
    if length > max {
        return Err(bad_data(format!(
            "a frame of {length} bytes exceeds the limit of {max}"
        )));
    }
    // Grow the buffer as data arrives instead of trusting the declared length.
    let mut body = Vec::with_capacity(length.min(FRAME_BYTES) as usize);
    from.take(length).read_to_end(&mut body).await?;
    if (body.len() as u64) < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some((u64::from_be_bytes(number), body.into())))
}

/// The time of a response, on the responding member's monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// Identifies the process, because monotonic clocks are not comparable across restarts.
    pub(crate) life: u64,
    pub(crate) at: Duration,
}

/// Freshness information that a leader attaches to appends: its commit index, and the time of its
/// last quorum acknowledgement relative to the arrival of the receiver's last mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Freshness {
    pub(crate) mark: Mark,
    pub(crate) before: Duration,
    pub(crate) committed: u64,
}

/// How badly a member would do in another's place, in seconds without progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trouble {
    /// With its clients.
    pub serving: u64,
    /// As the leader. This leaves out what may be the present leader's fault.
    pub leading: u64,
    /// Whether its log has stalled, so that it cannot vote.
    pub is_mute: bool,
}

impl Trouble {
    pub(crate) fn least(self, other: Self) -> Self {
        Self {
            serving: self.serving.min(other.serving),
            leading: self.leading.min(other.leading),
            is_mute: self.is_mute && other.is_mute,
        }
    }

    pub(crate) fn at_least(self, seconds: u64) -> Self {
        Self {
            serving: self.serving.max(seconds),
            leading: self.leading.max(seconds),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_round_trip_and_bad_ones_are_errors() {
        let mut wire = Vec::new();
        write_frame(&mut wire, 7, b"hello").await.unwrap();
        write_frame(&mut wire, 8, b"").await.unwrap();
        let mut read = &wire[..];
        assert_eq!(
            read_frame(&mut read, 5).await.unwrap(),
            Some((7, Bytes::from_static(b"hello")))
        );
        assert_eq!(
            read_frame(&mut read, 5).await.unwrap(),
            Some((8, Bytes::new()))
        );
        assert_eq!(read_frame(&mut read, 5).await.unwrap(), None);
        for cut in 1..HEAD + 5 {
            assert!(
                read_frame(&mut &wire[..cut], 5).await.is_err(),
                "cut at {cut}"
            );
        }
        let why = read_frame(&mut &wire[..], 4).await.unwrap_err().to_string();
        assert!(why.contains("limit of 4"), "{why}");
    }
}
