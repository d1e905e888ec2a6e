//! The log's in-memory state, and how it is loaded from the file. This module never writes.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use flower_engine::Entry;
use redb::{ReadableDatabase, ReadableTable};

use super::{Bounds, FILE, journal::Frame};
use crate::{
    backend::OpenFile,
    disk::FileName,
    error::OpenError,
    record::{LogPosition, LogRecord, Payload},
    tables::{LOG, OWN, own},
};

/// The log's in-memory state. Invariants:
///
/// - `records` is contiguous and ends at `last`. If it is empty, the whole log is on disk.
/// - `records` contains every record that the file lacks or that a flush is about to write. The
///   file is read only below them, where no running flush or truncation changes it.
#[derive(Default)]
pub(super) struct Tail {
    pub(super) records: VecDeque<LogRecord>,
    pub(super) bytes: u64,
    /// Bytes of the records in the file.
    pub(super) disk_bytes: u64,
    /// Bytes of the records that the file lacks. With a journal, there can be thousands.
    pub(super) unflushed_bytes: u64,
    pub(super) bounds: Bounds,
    /// The first index of a log that has never been purged.
    pub(super) begins: u64,
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    pub(super) pending: Pending,
    /// Records up to this index leave memory as soon as they are in the file.
    pub(super) released: Option<u64>,
    /// The last record that has left `records`. A large one does so at once, while its proposer
    /// still holds it, and each reader would otherwise make two more copies.
    departed: Option<(LogPosition, Weak<Entry>)>,
}

/// The changes that the next flush must write.
#[derive(Debug, Default, Clone)]
pub(super) struct Pending {
    /// Disk differs from memory from this index on.
    pub(super) rewrite_from: Option<u64>,
    /// Disk may hold records at or after `rewrite_from`.
    pub(super) truncated: bool,
    pub(super) purged: bool,
    pub(super) vote: bool,
    pub(super) committed: bool,
}

/// The changes that one flush writes. They are copied so that appends can continue.
pub(super) struct Changes {
    pub(super) pending: Pending,
    pub(super) records: Vec<LogRecord>,
    pub(super) bounds: Bounds,
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<Bytes>,
    pub(super) disk_bytes: u64,
}

impl Pending {
    /// Whether a commit is needed. A new commit position alone does not justify one.
    pub(super) fn is_due(&self) -> bool {
        self.rewrite_from.is_some() || self.purged || self.vote
    }

    pub(super) fn rewrite(&mut self, index: u64) {
        self.rewrite_from = Some(self.rewrite_from.map_or(index, |from| from.min(index)));
    }
}

impl Tail {
    /// First index that is read from memory.
    pub(super) fn first(&self) -> u64 {
        match self.records.front() {
            Some(record) => record.position.index,
            None => self.bounds.last.map_or(0, |last| last.index + 1),
        }
    }

    pub(super) fn push(&mut self, record: LogRecord) {
        let index = record.position.index;
        if let Some(last) = self.bounds.last {
            assert!(
                index == last.index + 1,
                "the log ends at {last}; record {index} cannot follow"
            );
        } else {
            self.begins = index;
        }
        self.pending.rewrite(index);
        self.bounds.last = Some(record.position);
        self.bytes += record.size();
        self.unflushed_bytes += record.size();
        self.records.push_back(record);
    }

    /// The records that the file lacks.
    fn unflushed(&self) -> impl Iterator<Item = &LogRecord> {
        let from = self.pending.rewrite_from.unwrap_or(u64::MAX);
        let skip = self.records.partition_point(|r| r.position.index < from);
        self.records.range(skip..)
    }

    /// Updates `unflushed_bytes` after a truncation or a purge.
    pub(super) fn recount(&mut self) {
        self.unflushed_bytes = self.unflushed().map(LogRecord::size).sum();
    }

    /// The unflushed records from `index` on, unless other changes need a commit anyway.
    pub(super) fn appended_from(&self, index: u64) -> Option<Frame> {
        if self.pending.truncated || self.pending.purged || self.pending.vote {
            return None;
        }
        let from = self
            .pending
            .rewrite_from
            .map_or(u64::MAX, |from| from.max(index));
        let skip = self.records.partition_point(|r| r.position.index < from);
        Some((
            self.committed.clone(),
            self.records.range(skip..).cloned().collect(),
        ))
    }

    /// Appends the journal's records after a crash.
    pub(super) fn replay(&mut self, frames: Vec<Frame>) -> Result<(), OpenError> {
        for (committed, records) in frames {
            for record in records {
                if self
                    .bounds
                    .last
                    .is_some_and(|last| last.index + 1 != record.position.index)
                {
                    return Err(OpenError::damaged(
                        FileName::Journal,
                        "it does not continue raft.redb",
                    ));
                }
                self.push(record);
            }
            (self.committed, self.pending.committed) = (committed, true);
        }
        Ok(())
    }

    /// Takes the pending changes for a flush.
    pub(super) fn take_changes(&mut self) -> Changes {
        let mut changes = Changes {
            pending: Pending::default(),
            records: Vec::new(),
            bounds: self.bounds,
            vote: self.vote.clone(),
            committed: self.committed.clone(),
            disk_bytes: self.disk_bytes,
        };
        if self.pending.is_due() {
            changes.records = self.unflushed().cloned().collect();
            changes.pending = std::mem::take(&mut self.pending);
            self.unflushed_bytes = 0;
        }
        changes
    }

    /// Notes a commit. Drops the committed records that are released or exceed `bound`.
    pub(super) fn written(&mut self, disk_bytes: u64, bound: u64) {
        self.disk_bytes = disk_bytes;
        let lacking = self.pending.rewrite_from.unwrap_or(u64::MAX);
        let released = self.released;
        self.drop_front_while(|record, bytes| {
            let index = record.position.index;
            index < lacking && (bytes > bound || Some(index) <= released)
        });
    }

    pub(super) fn drop_front_while(&mut self, gone: impl Fn(&LogRecord, u64) -> bool) {
        while let Some(record) = self.records.front() {
            if !gone(record, self.bytes) {
                break;
            }
            self.bytes -= record.size();
            self.departed = match &record.payload {
                Payload::Entry(entry) => Some((record.position, Arc::downgrade(entry))),
                Payload::Blank | Payload::Membership(_) => None,
            };
            self.records.pop_front();
        }
    }

    /// The record at `index`, if it was the last to leave and is still in use.
    pub(super) fn departed(&self, index: u64) -> Option<LogRecord> {
        let (position, entry) = (self.departed.as_ref()).filter(|(at, _)| at.index == index)?;
        Some(LogRecord {
            position: *position,
            payload: Payload::Entry(entry.upgrade()?),
        })
    }
}

pub(super) fn encode_position(position: LogPosition) -> Vec<u8> {
    [position.term, position.leader, position.index]
        .iter()
        .flat_map(|n| n.to_be_bytes())
        .collect()
}

fn decode_position(bytes: &[u8]) -> Option<LogPosition> {
    let (term, rest) = bytes.split_first_chunk()?;
    let (leader, rest) = rest.split_first_chunk()?;
    Some(LogPosition {
        term: u64::from_be_bytes(*term),
        leader: u64::from_be_bytes(*leader),
        index: u64::from_be_bytes(rest.try_into().ok()?),
    })
}

/// The tail of the stored log, and the journal's epoch.
pub(super) fn load(open: &OpenFile) -> Result<(Tail, Option<u64>), OpenError> {
    let damaged = |what: &str| OpenError::damaged(FILE, format_args!("{what} is damaged"));
    let ends = read_ends(open).map_err(|e| OpenError::from_redb(FILE, e))?;
    let purged = match ends.purged {
        Some(raw) => Some(decode_position(&raw).ok_or_else(|| damaged("the purged position"))?),
        None => None,
    };
    let disk_bytes = match ends.bytes {
        Some(raw) => u64::from_be_bytes(raw[..].try_into().map_err(|_| damaged("the byte count"))?),
        None => 0,
    };
    let last = match ends.last {
        Some(raw) => {
            let record = LogRecord::decode(&raw).map_err(|e| OpenError::damaged(FILE, e))?;
            Some(record.position)
        }
        None => purged,
    };
    let epoch = ends
        .journal
        .map(|raw| raw[..].try_into().map(u64::from_be_bytes));
    let epoch = epoch
        .transpose()
        .map_err(|_| damaged("the journal epoch"))?;
    let tail = Tail {
        bounds: Bounds { purged, last },
        begins: ends.first,
        vote: ends.vote,
        committed: ends.committed,
        disk_bytes,
        ..Tail::default()
    };
    Ok((tail, epoch))
}

struct Ends {
    journal: Option<Bytes>,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<Bytes>,
    bytes: Option<Bytes>,
    first: u64,
    last: Option<Bytes>,
}

fn read_ends(open: &OpenFile) -> Result<Ends, redb::Error> {
    let txn = open.db.begin_read()?;
    let own = txn.open_table(OWN)?;
    let value = |key: &[u8]| -> Result<Option<Bytes>, redb::Error> {
        Ok(own.get(key)?.map(|raw| Bytes::copy_from_slice(raw.value())))
    };
    let log = txn.open_table(LOG)?;
    Ok(Ends {
        journal: value(own::JOURNAL)?,
        vote: value(own::VOTE)?,
        committed: value(own::COMMITTED)?,
        purged: value(own::PURGED)?,
        bytes: value(own::BYTES)?,
        first: log.first()?.map_or(0, |(index, _)| index.value()),
        last: log
            .last()?
            .map(|(_, raw)| Bytes::copy_from_slice(raw.value())),
    })
}
