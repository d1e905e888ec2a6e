//! Rolls a received snapshot forward through log records before it is installed, so that a restore
//! needs one copy of the data and takes effect with one rename.

use std::sync::Arc;

use flower_api::Revision;
use flower_engine::{Space, View};
use redb::{ReadableDatabase, ReadableTable};

use super::{COMMIT_BYTES, FILE, Verified};
use crate::{
    Fatal, LogRecord, Payload,
    record::last_writes,
    tables,
    view::{StateMetadata, StateView, stored::Stored},
};

/// Counted for each write in addition to its size, because scattered writes copy whole pages.
const WRITE_OVERHEAD_BYTES: u64 = 512;

fn failed(error: impl std::fmt::Display) -> Fatal {
    Fatal::with(FILE, "replaying the log", error)
}

/// A snapshot that is open for reading. Dropping it removes its file.
pub struct Readable {
    // Declared first, so that the transaction ends before the file closes.
    stored: Stored,
    snapshot: Box<Verified>,
}

impl Readable {
    /// Its records.
    pub fn view(&self) -> &dyn View {
        &self.stored
    }

    /// A view from which a new snapshot can be taken. Drop it before this.
    ///
    /// # Errors
    /// If the disk fails, or only a [selection](super::Receiving::selecting) was received.
    pub fn state_view(&self) -> Result<Arc<StateView>, Fatal> {
        let receiving = &self.snapshot.receiving;
        let header = receiving.header.as_ref();
        let header = header.filter(|_| receiving.selection.is_none());
        let header = header.ok_or_else(|| failed("the snapshot is incomplete"))?;
        let file = receiving.open_file().map_err(failed)?;
        let txn = file.db.begin_read().map_err(failed)?;
        let metadata = StateMetadata {
            applied: header.applied,
            revision: header.revision,
            totals: header.totals,
            ..StateMetadata::default()
        };
        let membership = header.membership.clone();
        let membership = membership.map(|(position, bytes)| (position, bytes.into()));
        let stored = Stored::open(txn, None).map_err(failed)?;
        Ok(Arc::new(StateView::uninstalled(
            stored, metadata, membership,
        )))
    }
}

impl Verified {
    /// Applies the record that follows [`Verified::applied`].
    ///
    /// # Errors
    /// If the record is out of order or the disk fails. Discard the snapshot afterwards.
    pub fn replay(&mut self, record: &LogRecord) -> Result<(), Fatal> {
        let next = self.applied().map_or(0, |at| at.index.saturating_add(1));
        if record.position.index != next {
            return Err(failed(format_args!("entry {next} is missing")));
        }
        let receiving = &mut self.receiving;
        let mut writes = last_writes(record.payload.patches());
        if let Some(selection) = &receiving.selection {
            writes.retain(|write| selection.includes(write.space, &write.key));
        }
        for run in writes.chunk_by(|a, b| a.space == b.space) {
            receiving.write(run).map_err(failed)?;
        }
        if let Some(header) = &mut receiving.header {
            header.totals = receiving.totals;
            header.applied = Some(record.position);
            match &record.payload {
                Payload::Blank => {}
                Payload::Entry(entry) => header.revision = header.revision.max(entry.revision.0),
                Payload::Membership(bytes) => {
                    header.membership = Some((record.position, bytes.to_vec()));
                }
            }
        }
        receiving.uncommitted += record.size() + writes.len() as u64 * WRITE_OVERHEAD_BYTES;
        if receiving.uncommitted >= COMMIT_BYTES {
            receiving.commit()?;
        }
        Ok(())
    }

    /// The last revision.
    pub fn revision(&self) -> Revision {
        Revision(self.receiving.header.as_ref().map_or(0, |h| h.revision))
    }

    /// The bytes of all keys and values.
    pub fn stored_bytes(&self) -> u64 {
        self.receiving.totals.stored_bytes()
    }

    /// The bytes of the keys and values in one space.
    pub fn bytes_in(&self, space: Space) -> u64 {
        self.receiving.totals.bytes_in(space)
    }

    /// The state checksum, computed from the records written. With a
    /// [selection](super::Receiving::selecting), it is that of the whole snapshot before any replay.
    pub fn checksum(&self) -> u128 {
        self.receiving.received().checksum
    }

    /// Opens the state for reading instead of installing it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(mut self: Box<Self>) -> Result<Readable, Fatal> {
        self.receiving.commit()?;
        let file = self.receiving.open_file().map_err(failed)?;
        let txn = file.db.begin_read().map_err(failed)?;
        Ok(Readable {
            stored: Stored::open(txn, None).map_err(failed)?,
            snapshot: self,
        })
    }

    /// Reads a record of [`Space::Meta`].
    ///
    /// # Errors
    /// If the disk fails.
    pub fn meta(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Fatal> {
        let txn = self.receiving.transaction().map_err(failed)?;
        let table = txn.open_table(tables::of_space(Space::Meta));
        let table = table.map_err(failed)?;
        let found = table.get(key).map_err(failed)?;
        Ok(found.map(|value| value.value().to_vec()))
    }

    /// Reads up to `limit` records of [`Space::Meta`] whose keys sort after `after`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn meta_after(&mut self, after: &[u8], limit: usize) -> Result<Vec<[Vec<u8>; 2]>, Fatal> {
        let txn = self.receiving.transaction().map_err(failed)?;
        let table = txn.open_table(tables::of_space(Space::Meta));
        let table = table.map_err(failed)?;
        let first = [after, b"\0"].concat();
        let records = table.range(&first[..]..).map_err(failed)?.take(limit);
        let copies = records.map(|record| {
            let (key, value) = record.map_err(failed)?;
            Ok([key.value().to_vec(), value.value().to_vec()])
        });
        copies.collect()
    }
}
