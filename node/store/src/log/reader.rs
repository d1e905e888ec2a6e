//! Concurrent reads of the log.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use bytes::Bytes;
use redb::{ReadTransaction, ReadableDatabase, ReadableTable};

use super::{Bounds, FILE, LogStats, Shared, Tail};
use crate::{
    damage,
    error::{Fatal, OpenError},
    record::LogRecord,
    tables::LOG,
};

/// Reads the log from any thread, from the in-memory tail if possible and otherwise from the file.
#[derive(Clone)]
pub struct LogReader {
    pub(super) shared: Arc<Shared>,
}

impl LogReader {
    /// The existing records in `range`, in order, up to `max_bytes` but at least one. The result
    /// never mixes records from before and after a truncation.
    ///
    /// # Errors
    /// When the disk fails or a record is damaged.
    pub fn get(&self, range: Range<u64>, max_bytes: u64) -> Result<Vec<LogRecord>, Fatal> {
        if let Some(records) = self.get_in_memory(range.clone(), max_bytes) {
            return Ok(records);
        }
        // The transaction is dropped before this lock, which it must not outlive.
        let open = self.shared.open.read();
        let (disk, recent) = {
            let tail = self.shared.tail.read();
            let Range { start: from, end } = existing(&tail, range);
            if from >= end {
                return Ok(Vec::new());
            }
            let first = tail.first();
            // Start the read transaction under the lock, so that it matches the copied tail.
            let disk = if from < first {
                let txn = open.db.begin_read();
                let txn = txn.map_err(|e| Fatal::with(FILE, "reading the log", e))?;
                Some((from..end.min(first), txn))
            } else {
                None
            };
            (disk, within(&tail.records, from..end, max_bytes))
        };
        let mut records = Vec::new();
        let mut remaining = max_bytes;
        if let Some((range, txn)) = disk {
            let wanted = range.end - range.start;
            let what = format!("reading the log from record {}", range.start);
            let read = damage::contain(|| read_records(&txn, range, &mut remaining));
            records = read.map_err(|error| {
                if let Some(why) = damage::cause(&error) {
                    self.shared.damage.get_or_init(|| why);
                }
                Fatal::with(FILE, what, error)
            })?;
            if (records.len() as u64) < wanted {
                return Ok(records);
            }
        }
        for record in recent {
            if !records.is_empty() && record.size() > remaining {
                break;
            }
            remaining = remaining.saturating_sub(record.size());
            records.push(record);
        }
        Ok(records)
    }

    /// Like [`Self::get`], but `None` if that would read the file.
    pub fn get_in_memory(&self, range: Range<u64>, max_bytes: u64) -> Option<Vec<LogRecord>> {
        let tail = self.shared.tail.read();
        let range = existing(&tail, range);
        if range.is_empty() || range.start >= tail.first() {
            return Some(within(&tail.records, range, max_bytes));
        }
        let record = tail.departed(range.start)?;
        (range.end == range.start + 1 || record.size() >= max_bytes).then(|| vec![record])
    }

    /// Why the file is unusable, if a read has failed for that reason.
    pub fn damage(&self) -> Option<OpenError> {
        Some(OpenError::damaged(FILE, self.shared.damage.get()?))
    }

    /// The log's bounds, including unflushed changes.
    pub fn bounds(&self) -> Bounds {
        self.shared.tail.read().bounds
    }

    /// The last saved vote.
    pub fn vote(&self) -> Option<Bytes> {
        self.shared.tail.read().vote.clone()
    }

    /// The last recorded commit position.
    pub fn committed(&self) -> Option<Bytes> {
        self.shared.tail.read().committed.clone()
    }

    /// The log's memory and disk usage.
    pub fn stats(&self) -> LogStats {
        let tail_bytes = self.shared.tail.read().bytes;
        let cache = self
            .shared
            .open
            .try_read()
            .map(|open| open.db.cache_stats());
        LogStats {
            tail_bytes,
            page_cache_bytes: cache.map_or(0, |cache| cache.used_bytes() as u64),
            log_bytes: self.log_bytes(),
        }
    }

    /// The size of all records. Much cheaper than [`Self::stats`].
    pub fn log_bytes(&self) -> u64 {
        let tail = self.shared.tail.read();
        tail.disk_bytes + tail.unflushed_bytes
    }
}

/// The part of `range` that is in the log.
fn existing(tail: &Tail, range: Range<u64>) -> Range<u64> {
    let first = tail.bounds.purged.map_or(tail.begins, |p| p.index + 1);
    let end = tail.bounds.last.map_or(0, |last| last.index + 1);
    range.start.max(first)..range.end.min(end)
}

/// The contiguous records of `range` in the file, up to `max_bytes` bytes but at least one.
fn read_records(
    txn: &ReadTransaction,
    range: Range<u64>,
    remaining: &mut u64,
) -> Result<Vec<LogRecord>, redb::Error> {
    let damaged = |index: u64, why: &dyn std::fmt::Display| {
        redb::Error::Corrupted(format!("record {index}: {why}"))
    };
    let log = txn.open_table(LOG)?;
    let mut records: Vec<LogRecord> = Vec::new();
    for found in log.range(range.clone())? {
        let (index, raw) = found?;
        let expected = range.start + records.len() as u64;
        let record = LogRecord::decode(raw.value()).map_err(|e| damaged(expected, &e))?;
        if index.value() != expected || record.position.index != expected {
            return Err(damaged(expected, &"it is missing"));
        }
        if !records.is_empty() && record.size() > *remaining {
            break;
        }
        *remaining = remaining.saturating_sub(record.size());
        records.push(record);
    }
    if records.is_empty() {
        return Err(damaged(range.start, &"it is missing"));
    }
    Ok(records)
}

fn within(records: &VecDeque<LogRecord>, range: Range<u64>, max_bytes: u64) -> Vec<LogRecord> {
    let from = records.partition_point(|r| r.position.index < range.start);
    let mut bytes = 0;
    let mut taken = Vec::new();
    for record in records.range(from..) {
        if record.position.index >= range.end || (bytes > 0 && bytes + record.size() > max_bytes) {
            break;
        }
        bytes += record.size();
        taken.push(record.clone());
    }
    taken
}
