//! The names and encodings of archived objects, as described in `docs/backup/format.md`.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Read, Write},
};

use anyhow::{Result, ensure};
use flower_api::{
    Revision,
    backup::{Drill, Snapshot},
    limits::{MIB, PEER_MESSAGE_BYTES},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::key_history::LogKey;

const FORMAT: u32 = 1;
/// The format of a document that refers to encrypted objects. Releases that cannot decrypt stop at
/// it, where they would otherwise take those objects for damage.
const ENCRYPTED_FORMAT: u32 = 2;
/// A chunk is closed once it holds this much before compression.
pub(crate) const CHUNK_BYTES: u64 = 4 * MIB;
/// Bounds a chunk before and after compression. Its last frame can be the largest log entry.
pub(crate) const MAX_OBJECT_BYTES: u64 = 2 * CHUNK_BYTES + PEER_MESSAGE_BYTES;
const ZSTD_LEVEL: i32 = 1;
const ZSTD_MAX_WINDOW_LOG: u32 = 23;

pub(crate) const ORIGIN: &str = "origin.json";
pub(crate) const HEAD: &str = "head.json";
pub(crate) const CLOCK: &str = "clock.json";
pub(crate) const DIVERGED: &str = "diverged.json";
pub(crate) const MANIFESTS: &str = "snapshots";
pub(crate) const PARTS: &str = "parts";
/// Starts the name of the folder with a kept snapshot's parts.
pub(crate) const KEPT_PREFIX: &str = "kept-";
pub(crate) const LOG: &str = "log";

/// A state of the live group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Point {
    pub index: u64,
    pub term: u64,
    /// A time at which it was the latest state, or its commit timestamp if that is later.
    pub at_ms: u64,
    /// The leader's clock, if the commit timestamp was ahead of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wall_ms: Option<u64>,
    pub revision: Revision,
    /// Empty if the leader's state file was damaged.
    pub checksum: String,
}

impl Point {
    /// When it was the latest state, by the leader's clock.
    pub fn time_ms(&self) -> u64 {
        self.wall_ms.unwrap_or(self.at_ms)
    }

    /// Identifies the snapshot taken at this point.
    pub fn id(&self) -> Pair {
        Pair(self.index, self.at_ms)
    }
}

/// An unbroken range of archived log entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The index before its first entry.
    pub after: u64,
    pub end: Point,
}

/// Records how far the log is archived, so that a restore notices a missing last segment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    /// Oldest first.
    pub runs: Vec<Run>,
    pub drill: Option<Drill>,
    /// How often an idle leader rewrites the head.
    #[serde(default, rename = "heartbeatMs")]
    pub heartbeat_ms: Option<u64>,
    /// In group 0 of a cluster that has removed groups, the number that remain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<u32>,
    /// The keys of the log, ending with the one in use; empty if it is not encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<LogKey>,
    /// The peer address of the leader that wrote it, which tells an operator whose archive this is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
    /// The names of the parts and segments that a drill has found corrupt.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub corrupt: BTreeSet<String>,
}

impl Head {
    pub fn end(&self) -> Option<&Point> {
        self.runs.last().map(|run| &run.end)
    }

    /// Whether a leader may still be writing, given the head's age.
    pub fn is_active(&self, age_ms: u64) -> bool {
        let heartbeat_ms = self.heartbeat_ms.unwrap_or(10_000);
        age_ms <= heartbeat_ms.saturating_add((heartbeat_ms / 2).max(10_000))
    }
}

/// Describes a snapshot. It is written after the parts, and deleted before them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub name: Option<String>,
    pub point: Point,
    pub parts: u64,
    /// Size of all parts.
    pub bytes: u64,
    /// Size of the keys and values in them.
    pub stored_bytes: u64,
    /// Whether its records were compared with the state checksum, as they are since version 0.3.0.
    #[serde(default)]
    pub verified: bool,
    /// The ids of the keys of its parts; empty if they are not encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

impl Manifest {
    pub fn summary(&self) -> Snapshot {
        Snapshot {
            name: self.name.clone(),
            at_ms: self.point.time_ms(),
            revision: self.point.revision,
            bytes: self.bytes,
        }
    }
}

/// The numbers that start an object's name: a snapshot's index and time, or a log segment's first
/// and last index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pair(pub u64, pub u64);

impl Pair {
    pub fn parse(name: &str) -> Option<Self> {
        let (first, second) = name.split_once('.')?.0.split_once('-')?;
        Some(Self(first.parse().ok()?, second.parse().ok()?))
    }

    pub fn manifest(self) -> String {
        format!("{:020}-{}.json", self.0, self.1)
    }

    pub fn part(self, number: u64) -> String {
        format!("{:020}-{}.{number:06}.zst", self.0, self.1)
    }

    pub fn segment(self) -> String {
        format!("{:020}-{:020}.zst", self.0, self.1)
    }
}

#[derive(Serialize, Deserialize)]
struct Envelope {
    format: u32,
    sha256: String,
    body: Box<RawValue>,
}

/// A document from a newer release, which must not be treated as corrupt and replaced.
#[derive(Debug, thiserror::Error)]
#[error(
    "the archive has format {0}, but this release supports only formats {FORMAT} and {ENCRYPTED_FORMAT}; upgrade it"
)]
pub(crate) struct UnknownFormat(u32);

/// A document gets [`ENCRYPTED_FORMAT`] if it lists `keys` or is marked as `encrypted`.
pub(crate) fn encode(document: &impl Serialize) -> Result<Vec<u8>> {
    let body = serde_json::value::to_raw_value(document)?;
    let fields: serde_json::Value = serde_json::from_str(body.get())?;
    let is_encrypted = fields["keys"].get(0).is_some() || fields["encrypted"] == true;
    Ok(serde_json::to_vec(&Envelope {
        format: if is_encrypted {
            ENCRYPTED_FORMAT
        } else {
            FORMAT
        },
        sha256: hex::encode(Sha256::digest(body.get())),
        body,
    })?)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let Envelope {
        format,
        sha256,
        body,
    } = serde_json::from_slice(bytes)?;
    ensure!(
        [FORMAT, ENCRYPTED_FORMAT].contains(&format),
        UnknownFormat(format)
    );
    ensure!(
        sha256 == hex::encode(Sha256::digest(body.get())),
        "its checksum does not match"
    );
    Ok(serde_json::from_str(body.get())?)
}

/// Builds a chunk: a zstd stream of length-prefixed snapshot frames or log records.
pub(crate) struct ChunkWriter {
    encoder: zstd::Encoder<'static, Vec<u8>>,
    written: u64,
}

impl ChunkWriter {
    pub fn new() -> Result<Self> {
        let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
        encoder.include_checksum(true)?;
        Ok(Self {
            encoder,
            written: 0,
        })
    }

    pub fn push(&mut self, frame: &[u8]) -> Result<()> {
        self.encoder
            .write_all(&u32::try_from(frame.len())?.to_be_bytes())?;
        self.written += frame.len() as u64;
        Ok(self.encoder.write_all(frame)?)
    }

    pub fn is_full(&self) -> bool {
        self.written >= CHUNK_BYTES
    }

    /// The compressed chunk; `None` if it has no frames.
    pub fn finish(self) -> Result<Option<Vec<u8>>> {
        Ok((self.written > 0).then_some(self.encoder.finish()?))
    }
}

/// Decompresses a chunk one frame at a time.
pub(crate) fn read_chunk(chunk: &[u8], mut visit: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
    let mut decoder = zstd::Decoder::with_buffer(chunk)?;
    decoder.window_log_max(ZSTD_MAX_WINDOW_LOG)?;
    let mut reader = BufReader::new(decoder);
    let (mut frame, mut total) = (Vec::new(), 0);
    while !reader.fill_buf()?.is_empty() {
        let mut prefix = [0; 4];
        reader.read_exact(&mut prefix)?;
        let length = u64::from(u32::from_be_bytes(prefix));
        total += length + prefix.len() as u64;
        ensure!(
            total <= MAX_OBJECT_BYTES,
            "it expands to more than {MAX_OBJECT_BYTES} bytes"
        );
        frame.clear();
        reader.by_ref().take(length).read_to_end(&mut frame)?;
        ensure!(frame.len() as u64 == length, "it is truncated");
        visit(&frame)?;
    }
    Ok(())
}

/// In the second store, says that a group's archive is a copy, and so may be pruned.
pub(crate) const MARKER: &str = "copy.json";
