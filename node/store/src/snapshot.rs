//! Snapshots: the whole state as a stream of checksummed frames of at most
//! 1 MiB.
//!
//! A snapshot is read from a single view, so its contents match its log position. It is received
//! into a separate file, so a corrupt or interrupted transfer never affects the state.

mod reader;
mod receiving;

use flower_api::limits::FRAME_BYTES;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub use self::{
    reader::SnapshotReader,
    receiving::{Readable, Received, Receiving, Verified},
};
use crate::{error::Fatal, record::LogPosition, view::Totals};

const MAGIC: &[u8; 8] = b"flwimage";
/// The format version of snapshots.
const FORMAT: u8 = 2;
const HASH_BYTES: usize = 8;

const HEADER: u8 = 1;
const RUN: u8 = 2;
const PIECE: u8 = 3;
const TRAILER: u8 = 4;
/// A run of a dense file's blocks. Only peers that ask for this kind and the next one get them.
const BLOCKS: u8 = 5;
/// A run of writes to the records in blocks. Each value starts with one of the two marks below.
const CHANGES: u8 = 6;
const DELETED: u8 = 0;
const PRESENT: u8 = 1;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    applied: Option<LogPosition>,
    revision: u64,
    membership: Option<(LogPosition, Vec<u8>)>,
    totals: Totals,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Trailer {
    records: u64,
    hash: u128,
}

/// Why a snapshot was not installed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SnapshotError {
    /// It is corrupt, truncated, out of order or of another format. The state is unchanged.
    #[error("snapshot rejected: {0}. The state is unchanged, and the transfer can be retried")]
    Refused(String),
    /// The disk failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

fn refused(why: impl Into<String>) -> SnapshotError {
    SnapshotError::Refused(why.into())
}

/// Decodes a frame's body, rejecting trailing bytes.
fn decoded<T: serde::de::DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, SnapshotError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(refused(format!("trailing bytes after its {what}"))),
        Err(e) => Err(refused(format!("its {what} is damaged: {e:?}"))),
    }
}

/// The log position of a snapshot, if `frame` is its header.
pub fn position(frame: &[u8]) -> Option<LogPosition> {
    let (HEADER, body) = open_frame(frame).ok()? else {
        return None;
    };
    let header = body.strip_prefix(&MAGIC[..])?.strip_prefix(&[FORMAT])?;
    decoded::<Header>("header", header).ok()?.applied
}

fn open_frame(frame: &[u8]) -> Result<(u8, &[u8]), SnapshotError> {
    if frame.len() as u64 > FRAME_BYTES {
        return Err(refused(format!(
            "a frame is larger than {FRAME_BYTES} bytes"
        )));
    }
    let Some((content, hash)) = frame.split_last_chunk::<HASH_BYTES>() else {
        return Err(refused("a frame is truncated"));
    };
    if xxh3_64(content) != u64::from_be_bytes(*hash) {
        return Err(refused("a frame's checksum does not match"));
    }
    match content.split_first() {
        Some((kind, body)) => Ok((*kind, body)),
        None => Err(refused("a frame is truncated")),
    }
}
