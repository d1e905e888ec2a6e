//! `raft.journal`: a preallocated file that makes an append durable with one write, where a redb
//! commit takes about ten. When it is full, one commit moves its records into `raft.redb` and
//! starts a new epoch at offset 0.
//!
//! A frame is its epoch (u64), a length (u32), a checksum (u64) and a postcard body: the commit position
//! and encoded records. Epochs count up from a random number, so neither an earlier epoch's frames
//! nor the values stored in them can pass for current frames.

use std::io;

use bytes::Bytes;
use redb::StorageBackend;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    disk::{Disk, FileName},
    error::OpenError,
    record::LogRecord,
    sabotage::{Bug, has_bug},
};

const FILE: FileName = FileName::Journal;
/// Appends wait while this much moves into `raft.redb`.
const MAX_BYTES: u64 = 256 << 10;
const HEAD_BYTES: usize = 20;
const PAGE: [u8; 4096] = [0; 4096];

type Body = (Option<Bytes>, Vec<Bytes>);

/// The commit position and records of one flush.
pub(super) type Frame = (Option<Bytes>, Vec<LogRecord>);

/// The journal's writer.
pub(super) struct Journal {
    file: Box<dyn StorageBackend>,
    capacity: u64,
    /// Zero until a commit has recorded the first epoch.
    epoch: u64,
    /// Records below this index are in the journal or in `raft.redb`.
    pub next_index: u64,
    offset: u64,
    salt: u64,
}

impl Journal {
    /// Fills the file with zeros: later syncs then allocate nothing, and no old frame survives.
    pub fn create(disk: &dyn Disk, bytes: u64, salt: u64) -> io::Result<Self> {
        let capacity = bytes.min(MAX_BYTES).next_multiple_of(PAGE.len() as u64);
        let file = disk.open(FILE)?;
        file.set_len(capacity)?;
        // Page by page: the kernel caches a large write in large units, which are slower to sync.
        for offset in (0..capacity).step_by(PAGE.len()) {
            file.write(offset, &PAGE)?;
        }
        file.sync_data()?;
        disk.sync_dir()?;
        Ok(Self {
            file,
            capacity,
            epoch: 0,
            next_index: 0,
            offset: 0,
            salt,
        })
    }

    pub fn next_epoch(&self) -> u64 {
        match self.epoch {
            0 => (xxh3_64_with_seed(&[], self.salt) >> 1).max(1),
            epoch => epoch + 1,
        }
    }

    /// Whether a commit has yet to record the first epoch.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Starts the next epoch, which a commit has just recorded.
    pub fn restart(&mut self) {
        self.epoch = self.next_epoch();
        (self.next_index, self.offset) = (0, 0);
    }

    /// Appends and syncs a frame; false if it does not fit.
    pub fn append(&mut self, (committed, records): Frame) -> io::Result<bool> {
        let Some(last) = records.last() else {
            return Ok(true);
        };
        // Large appends gain nothing from being written twice.
        if self.epoch == 0 || records.iter().map(LogRecord::size).sum::<u64>() > self.capacity / 4 {
            return Ok(false);
        }
        let body: Body = (committed, records.iter().map(LogRecord::encode).collect());
        let body = postcard::to_vec(&body).map_err(io::Error::other)?;
        let end = self.offset + (HEAD_BYTES + body.len()) as u64;
        if end > self.capacity {
            return Ok(false);
        }
        let checksum = xxh3_64_with_seed(&body, self.epoch ^ self.offset);
        let length = (body.len() as u32).to_be_bytes();
        self.file.write(
            self.offset,
            &[
                &self.epoch.to_be_bytes()[..],
                &length,
                &checksum.to_be_bytes(),
                &body,
            ]
            .concat(),
        )?;
        if !has_bug(Bug::NoFlush) {
            self.file.sync_data()?;
        }
        (self.next_index, self.offset) = (last.position.index + 1, end);
        Ok(true)
    }
}

/// The frames of `epoch`. A torn last frame was never acknowledged and is dropped.
pub(super) fn read(disk: &dyn Disk, epoch: u64) -> Result<Vec<Frame>, OpenError> {
    let failed = |e| OpenError::io(FILE, &e);
    let Some(length @ 1..=MAX_BYTES) = disk.len(FILE).map_err(failed)? else {
        return Err(OpenError::damaged(
            FILE,
            "it is missing or has the wrong size",
        ));
    };
    let mut bytes = vec![0; length as usize];
    disk.open(FILE)
        .and_then(|file| Ok(file.read(0, &mut bytes)?))
        .map_err(failed)?;
    // redb takes a damaged last commit for a torn one, and goes back to the one before.
    if frame_at(&bytes, 0, epoch.wrapping_add(1)).is_some() {
        return Err(OpenError::damaged(FileName::Log, "its last commit is lost"));
    }
    let (mut offset, mut frames) = (0, Vec::new());
    while let Some(body) = frame_at(&bytes, offset, epoch) {
        let (committed, records): Body =
            postcard::from_bytes(body).map_err(|e| OpenError::damaged(FILE, format!("{e:?}")))?;
        let records: Result<_, _> = records.iter().map(|raw| LogRecord::decode(raw)).collect();
        frames.push((committed, records.map_err(|e| OpenError::damaged(FILE, e))?));
        offset += HEAD_BYTES + body.len();
    }
    if (offset..bytes.len()).any(|later| frame_at(&bytes, later, epoch).is_some()) {
        return Err(OpenError::damaged(
            FILE,
            format_args!("the frame at byte {offset} is corrupt"),
        ));
    }
    Ok(frames)
}

fn frame_at(bytes: &[u8], offset: usize, epoch: u64) -> Option<&[u8]> {
    let rest = bytes.get(offset..)?.strip_prefix(&epoch.to_be_bytes())?;
    let (length, rest) = rest.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let body = rest.get(..u32::from_be_bytes(*length) as usize)?;
    (xxh3_64_with_seed(body, epoch ^ offset as u64).to_be_bytes() == *checksum).then_some(body)
}
