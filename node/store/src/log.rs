//! The Raft log: `raft.redb`, with an in-memory tail and an optional journal in front. Changes are
//! readable at once and durable after [`Log::flush`], which takes one sync. `Drop` writes nothing
//! that a later start relies on.

mod commit;
mod journal;
mod reader;
mod tail;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

pub use self::reader::LogReader;
use self::{journal::Journal, tail::Tail};
use crate::{
    backend::{self, OpenFile},
    disk::{Disk, FileName},
    error::{Fatal, OpenError},
    record::{LogPosition, LogRecord},
    sabotage::{Bug, has_bug},
    state::Checkpointed,
    tables::{LOG, OWN, own},
};

const FILE: FileName = FileName::Log;

/// Proof that the log is durable up to a position. Only [`Log::flush`] creates one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flushed(Option<LogPosition>);

impl Flushed {
    /// The last durable position; absent for an empty log.
    pub fn position(self) -> Option<LogPosition> {
        self.0
    }

    /// Whether the durable log includes the position `applied`.
    pub(crate) fn covers(self, applied: LogPosition) -> bool {
        self.0.is_some_and(|durable| durable >= applied)
    }
}

/// Where the log begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Bounds {
    /// The last record that was purged.
    pub purged: Option<LogPosition>,
    /// The last record; the purged one when none is left.
    pub last: Option<LogPosition>,
}

/// Sizes of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogStats {
    /// Bytes of the records held in memory.
    pub tail_bytes: u64,
    /// Bytes of redb's page cache in use.
    pub page_cache_bytes: u64,
    /// Bytes of all records that are not purged, flushed or not.
    pub log_bytes: u64,
}

/// The log's writer. Its methods take `&self`, because appends must never wait for a running flush;
/// they form the next batch. One lock serializes appends, truncations and purges, and another
/// serializes flushes.
pub struct Log {
    shared: Arc<Shared>,
    tail_bytes: u64,
    walked: bool,
    /// Held while the in-memory log is modified.
    turn: Mutex<()>,
    /// Held by a flush.
    file: Mutex<FileSide>,
}

#[derive(Default)]
struct FileSide {
    /// Set after a failed write. The file's contents are then unknown, so nothing more is written.
    failed: Option<Fatal>,
    journal: Option<Journal>,
}

struct Shared {
    /// Locked for writing only while the file shrinks. Taken before `tail`, so that appends do not
    /// wait for that.
    open: RwLock<OpenFile>,
    tail: RwLock<Tail>,
    /// The first damage that a read has found.
    damage: OnceLock<String>,
}

impl Log {
    /// Opens or creates `raft.redb`. `cache_bytes` sizes redb's page cache, and `tail_bytes` limits
    /// the flushed records kept in memory.
    ///
    /// # Errors
    /// When the disk fails, the file is damaged, or of an unknown format.
    pub fn open(disk: &dyn Disk, cache_bytes: u64, tail_bytes: u64) -> Result<Self, OpenError> {
        let found = backend::open(disk, FILE, cache_bytes, &|txn| {
            txn.open_table(LOG)?;
            txn.open_table(OWN)?.insert(own::JOURNAL, &[0; 8][..])?;
            Ok(())
        })?;
        let (mut tail, epoch) = tail::load(&found.open)?;
        if let Some(epoch @ 1..) = epoch {
            tail.replay(journal::read(disk, epoch)?)?;
            let written = commit::write(&found.open, &tail.take_changes(), Some(0), false);
            tail.written(
                written.map_err(|e| OpenError::from_redb(FILE, e))?,
                tail_bytes,
            );
        }
        Ok(Self {
            shared: Arc::new(Shared {
                open: RwLock::new(found.open),
                tail: RwLock::new(tail),
                damage: OnceLock::new(),
            }),
            tail_bytes,
            walked: found.walked,
            turn: Mutex::default(),
            file: Mutex::default(),
        })
    }

    /// Whether opening scanned the whole file because the last process was killed. Only a short log
    /// needs that.
    pub fn walked(&self) -> bool {
        self.walked
    }

    /// Sends small appends to `raft.journal` from now on, which makes flushes several times
    /// cheaper. Versions without a journal refuse the log until it is closed or opened again.
    /// `salt` is a random number.
    ///
    /// # Errors
    /// If the file cannot be written. The log goes on without a journal.
    pub fn start_journal(&self, disk: &dyn Disk, salt: u64) -> std::io::Result<()> {
        let mut file = self.file.lock();
        if file.journal.is_none() && file.failed.is_none() {
            // Journaled records stay in the tail until they are in `raft.redb`.
            file.journal = Some(Journal::create(disk, self.tail_bytes.max(2) / 2, salt)?);
        }
        Ok(())
    }

    /// Moves the journal's records into `raft.redb` and stops using it.
    ///
    /// # Errors
    /// As [`Log::flush`].
    pub fn close_journal(&self) -> Result<(), Fatal> {
        self.write(|file| match file.journal.take() {
            Some(_) => self.commit(Some(0), false).map(drop),
            None => Ok(()),
        })
    }

    /// The limit on the flushed records that are kept in memory.
    pub fn max_tail_bytes(&self) -> u64 {
        self.tail_bytes
    }

    /// Creates a reader. There may be any number, on any thread.
    pub fn reader(&self) -> LogReader {
        LogReader {
            shared: self.shared.clone(),
        }
    }

    /// Appends records. They are readable at once, and durable after the next [`Log::flush`].
    ///
    /// # Panics
    /// If the records are not contiguous, since a gap would lose entries.
    pub fn append(&self, records: impl IntoIterator<Item = LogRecord>) {
        let records: Vec<LogRecord> = records.into_iter().collect();
        let _turn = self.turn.lock();
        let mut tail = self.shared.tail.write();
        for record in records {
            tail.push(record);
        }
    }

    /// Drops all records after `index`, or all records if it is `None`. Readers see this at once,
    /// and it is durable after the next [`Log::flush`].
    ///
    /// # Errors
    /// If the disk fails.
    ///
    /// # Panics
    /// If the truncation reaches into the purged records.
    pub fn truncate_after(&self, index: Option<u64>) -> Result<(), Fatal> {
        self.truncate(index, |index| self.position_of(index))
    }

    /// Like [`Log::truncate_after`], but reads nothing, because the caller knows the new last record.
    ///
    /// # Errors
    /// Never.
    pub fn truncate_to(&self, last: LogPosition) -> Result<(), Fatal> {
        self.truncate(Some(last.index), |_| Ok(last))
    }

    fn truncate(
        &self,
        index: Option<u64>,
        position_of: impl FnOnce(u64) -> Result<LogPosition, Fatal>,
    ) -> Result<(), Fatal> {
        let _turn = self.turn.lock();
        let bounds = self.reader().bounds();
        if bounds.last.map(|last| last.index) <= index {
            return Ok(());
        }
        assert!(
            bounds.purged.map(|purged| purged.index) <= index,
            "the log is purged up to {:?}; it cannot be truncated after {index:?}",
            bounds.purged
        );
        let last = match index {
            Some(index) if bounds.purged.map(|p| p.index) == Some(index) => bounds.purged,
            Some(index) => Some(position_of(index)?),
            None => None,
        };
        let mut tail = self.shared.tail.write();
        while let Some(record) = tail.records.back() {
            if Some(record.position.index) <= index {
                break;
            }
            tail.bytes -= record.size();
            tail.records.pop_back();
        }
        tail.bounds.last = last;
        tail.pending.rewrite(index.map_or(0, |index| index + 1));
        tail.pending.truncated = true;
        tail.recount();
        Ok(())
    }

    fn position_of(&self, index: u64) -> Result<LogPosition, Fatal> {
        let found = self.reader().get(index..index + 1, u64::MAX)?;
        match found.first() {
            Some(record) => Ok(record.position),
            None => Err(Fatal::with(
                FILE,
                format_args!("reading record {index}"),
                "it is missing",
            )),
        }
    }

    /// Saves the vote. The caller must call [`Log::flush`] before sending the vote to anyone.
    pub fn save_vote(&self, vote: Bytes) {
        let mut tail = self.shared.tail.write();
        tail.vote = Some(vote);
        tail.pending.vote = true;
    }

    /// Records the commit position. It is written with the next flush that has other changes.
    pub fn note_committed(&self, committed: Option<Bytes>) {
        let mut tail = self.shared.tail.write();
        tail.committed = committed;
        tail.pending.committed = true;
    }

    /// Notes that the records up to `index` are unlikely to be read again. The next commit drops
    /// them from memory; they stay readable from the file.
    pub fn release(&self, index: u64) {
        self.shared.tail.write().released = Some(index);
    }

    /// Discards all records up to and including `upto`, which may be beyond the end after a
    /// snapshot. Readers see this at once, and the next [`Log::flush`] frees the disk space.
    ///
    /// # Errors
    /// If the state is not durable up to `upto`, because the log is then the only durable copy.
    pub fn purge(&self, upto: LogPosition, behind: &Checkpointed) -> Result<(), Fatal> {
        if behind.position().map(|position| position.index) < Some(upto.index)
            && !has_bug(Bug::PurgePastCheckpoint)
        {
            return Err(Fatal::new(format!(
                "cannot purge the log up to {upto}: the state is durable only up to {}",
                behind
                    .position()
                    .map_or_else(|| "nothing".to_owned(), |p| p.to_string())
            )));
        }
        let _turn = self.turn.lock();
        let mut tail = self.shared.tail.write();
        if tail.bounds.purged.map(|p| p.index) >= Some(upto.index) {
            return Ok(());
        }
        tail.drop_front_while(|record, _| record.position.index <= upto.index);
        if tail.bounds.last.is_none_or(|last| last.index <= upto.index) {
            tail.bounds.last = Some(upto);
            if tail.pending.rewrite_from.is_some() {
                tail.pending.rewrite_from = Some(upto.index + 1);
                tail.pending.truncated = true;
            }
        }
        tail.bounds.purged = Some(upto);
        tail.pending.purged = true;
        tail.recount();
        Ok(())
    }

    /// Makes all changes so far durable with one sync, or none if there are no changes. Concurrent
    /// appends wait for the next flush.
    ///
    /// # Errors
    /// When the disk fails; no later flush succeeds.
    pub fn flush(&self) -> Result<Flushed, Fatal> {
        self.write(|file| {
            let Some(journal) = &mut file.journal else {
                return self.commit(None, false);
            };
            let tail = self.shared.tail.read();
            let (frame, last) = (tail.appended_from(journal.next_index), tail.bounds.last);
            drop(tail);
            if let Some(frame) = frame
                && journal.append(frame)?
            {
                return Ok(Flushed(last));
            }
            let flushed = self.commit(Some(journal.next_epoch()), journal.is_new())?;
            journal.restart();
            Ok(flushed)
        })
    }

    /// Returns the space of purged records to the file system. This moves the remaining records,
    /// and flushes and reads of the file wait for it.
    ///
    /// # Errors
    /// As [`Log::flush`].
    pub fn shrink(&self) -> Result<(), Fatal> {
        self.write(|_| {
            Ok(self
                .shared
                .open
                .write()
                .db
                .compact(redb::CompactionMode::Balanced)
                .map(drop)?)
        })
    }

    /// Runs one write at a time, and none after a failure.
    fn write<T>(
        &self,
        write: impl FnOnce(&mut FileSide) -> Result<T, redb::Error>,
    ) -> Result<T, Fatal> {
        let mut file = self.file.lock();
        if let Some(fatal) = &file.failed {
            return Err(fatal.clone());
        }
        let written = write(&mut file).map_err(|e| Fatal::with(FILE, "writing the log", e));
        written.inspect_err(|fatal| file.failed = Some(fatal.clone()))
    }

    fn commit(&self, epoch: Option<u64>, is_first: bool) -> Result<Flushed, redb::Error> {
        let changes = self.shared.tail.write().take_changes();
        if changes.pending.is_due() || epoch.is_some() {
            let bytes = commit::write(&self.shared.open.read(), &changes, epoch, is_first)?;
            self.shared.tail.write().written(bytes, self.tail_bytes);
        }
        Ok(Flushed(changes.bounds.last))
    }

    /// The log's memory and disk usage.
    pub fn stats(&self) -> LogStats {
        self.reader().stats()
    }
}
