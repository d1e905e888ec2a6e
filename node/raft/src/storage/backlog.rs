//! Bounds the memory of the entries that wait to be applied.
//!
//! openraft reads 1,024 entries ahead of the state machine, and 64 at a time after a start, whatever
//! their size. Beyond a limit, it therefore gets them without their contents, which the state
//! machine reads when their turn comes. They are still in the log then, because a committed entry is
//! never truncated, and a purge waits until it is applied.

use std::{io, sync::Arc};

use flower_store::LogRecord;
use openraft::EntryPayload;
use tokio::sync::Semaphore;

use super::log::FlushedLog;
use crate::types::{Contents, RaftEntry, position, record};

#[derive(Clone)]
pub(super) struct Backlog {
    bytes: Arc<Semaphore>,
    limit: u32,
}

impl Backlog {
    /// Lets `limit` bytes of contents wait in memory. A larger entry waits there only alone.
    pub(super) fn new(limit: u64) -> Self {
        let limit = limit.clamp(1, u64::from(u32::MAX >> 4)) as u32;
        let bytes = Arc::new(Semaphore::new(limit as usize));
        Self { bytes, limit }
    }

    /// Counts an entry until it is dropped, or else drops its contents.
    pub(super) fn admit(&self, mut entry: RaftEntry) -> RaftEntry {
        let bytes = size(&entry);
        if let EntryPayload::Normal(proposed) = &mut entry.payload {
            let permits = bytes.min(self.limit.into()) as u32;
            match self.bytes.clone().try_acquire_many_owned(permits) {
                Ok(permit) => proposed.waiting = Some(Arc::new(permit)),
                Err(_) => proposed.contents = Contents::InLog { bytes },
            }
        }
        entry
    }
}

/// The size of an entry's patches.
pub(super) fn size(entry: &RaftEntry) -> u64 {
    match &entry.payload {
        EntryPayload::Normal(proposed) => match &proposed.contents {
            Contents::Loaded(entry) => entry.size(),
            Contents::InLog { bytes } => *bytes,
        },
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

/// The records of consecutive entries, with all their contents.
pub(super) async fn load(log: &FlushedLog, entries: Vec<RaftEntry>) -> io::Result<Vec<LogRecord>> {
    let is_loaded = |entry: &RaftEntry| match &entry.payload {
        EntryPayload::Normal(proposed) => matches!(proposed.contents, Contents::Loaded(_)),
        EntryPayload::Blank | EntryPayload::Membership(_) => true,
    };
    if entries.iter().all(is_loaded) {
        return Ok(entries.iter().map(record).collect());
    }
    let wanted = Vec::from_iter(entries.into_iter().map(|entry| position(&entry.log_id)));
    let first = wanted[0].index;
    let range = first..first + wanted.len() as u64;
    let records = log.entries().records(range, u64::MAX).await?;
    match records.iter().map(|record| &record.position).eq(&wanted) {
        true => Ok(records),
        false => Err(io::Error::other(format!(
            "the log has lost entry {first} or one after it before it was applied"
        ))),
    }
}
