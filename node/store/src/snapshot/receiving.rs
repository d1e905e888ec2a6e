//! The receiving side of a snapshot: writes it to a separate file in bounded memory, then replaces
//! the state with it.

mod blocks;
mod replay;
mod selection;

use std::sync::Arc;

use bytes::{Buf, Bytes};
use flower_api::{
    capacity::StorageFormat,
    limits::{MIB, PEER_MESSAGE_BYTES},
};
use flower_engine::{Space, Write, data::parts::PartSizes};
use redb::{Durability, WriteTransaction};
use xxhash_rust::xxh3::Xxh3;

use super::{
    BLOCKS, CHANGES, FORMAT, HEADER, Header, MAGIC, PIECE, RUN, SnapshotError, SnapshotReader,
    TRAILER, Trailer, decoded, open_frame, refused,
};
use crate::{
    backend::{self, OpenFile},
    dense,
    disk::{Disk, FileName},
    error::Fatal,
    pages,
    record::LogPosition,
    sizes::Parts,
    state::{self, Checkpointed, State},
    tables,
    view::{StateMetadata, StateView, Totals},
};

pub use replay::Readable;
use selection::Selection;

const FILE: FileName = FileName::Incoming;
/// Bytes received between commits, which bounds memory. The commits are durable, because until then
/// redb tracks every written page, which would exhaust memory for a large snapshot.
const COMMIT_BYTES: u64 = 8 * MIB;
/// The largest possible value. Every value was once in a log entry, which fit in a peer message.
const VALUE_BYTES: u64 = PEER_MESSAGE_BYTES;

/// A snapshot that is being received.
pub struct Receiving {
    disk: Arc<dyn Disk>,
    file: Option<OpenFile>,
    header: Option<Header>,
    totals: Totals,
    /// Counted on the way, which saves reading the whole file again.
    parts: Parts,
    hash: Xxh3,
    uncommitted: u64,
    txn: Option<WriteTransaction>,
    /// An incomplete large value: space, key, bytes so far.
    partial: Option<(Space, Vec<u8>, Vec<u8>)>,
    space: u8,
    /// The last record's space and key.
    last: Option<(Space, Vec<u8>)>,
    /// Whether the file becomes dense even if its group was not created so.
    wants_dense: bool,
    selection: Option<Selection>,
}

/// A complete, verified snapshot that is not yet durable.
pub struct Verified {
    receiving: Receiving,
}

/// The result of accepting a frame.
pub enum Received {
    /// More frames must come.
    More(Box<Receiving>),
    /// That was the last one.
    Whole(Box<Verified>),
}

/// Removes the file of an uninstalled snapshot, which would otherwise use disk space until the next
/// transfer.
impl Drop for Receiving {
    fn drop(&mut self) {
        if self.close() {
            // If this fails, the next transfer or start removes the file.
            let _ = pages::remove_incoming(&*self.disk);
        }
    }
}

impl Receiving {
    /// Starts receiving into an empty file, with a page cache of `cache_bytes`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn start(disk: Arc<dyn Disk>, cache_bytes: u64) -> Result<Self, Fatal> {
        let failed = |e: &dyn std::fmt::Display| Fatal::with(FILE, "starting a snapshot", e);
        pages::remove_incoming(&*disk).map_err(|e| failed(&e))?;
        let found = backend::open(&*disk, FILE, cache_bytes, &state::make_tables)
            .map_err(|e| failed(&e))?;
        Ok(Self {
            wants_dense: disk.wants_dense(),
            last: None,
            disk,
            file: Some(found.open),
            header: None,
            totals: Totals::default(),
            parts: Parts::default(),
            hash: Xxh3::new(),
            uncommitted: 0,
            txn: None,
            partial: None,
            space: 0,
            selection: None,
        })
    }

    /// Removes the file of an interrupted transfer, or completes an interrupted installation.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn remove_stray(disk: &dyn Disk) -> Result<(), Fatal> {
        let failed = |e| Fatal::with(FILE, "removing an incomplete snapshot", e);
        pages::remove_incoming(disk).map_err(failed)
    }

    /// Closes the file. Returns false if it was already closed.
    fn close(&mut self) -> bool {
        self.txn = None;
        let file = self.file.take();
        if let Some(file) = &file {
            file.seal();
        }
        file.is_some()
    }

    /// Accepts one frame. An error aborts the transfer and leaves the state unchanged.
    ///
    /// # Errors
    /// `Refused` for a bad frame, `Fatal` when the disk fails.
    pub fn accept(mut self, frame: &[u8]) -> Result<Received, SnapshotError> {
        let (kind, body) = open_frame(frame)?;
        match (kind, self.header.is_some()) {
            (HEADER, false) => self.take_header(body)?,
            (RUN, true) => self.take_run(body)?,
            (PIECE, true) => self.take_piece(body)?,
            (BLOCKS | CHANGES, true) if self.selection.is_some() => {
                return Err(refused("a partition cannot be selected from its blocks"));
            }
            (BLOCKS, true) => self.take_blocks(body)?,
            (CHANGES, true) => self.take_changes(body)?,
            (TRAILER, true) => {
                self.take_trailer(body)?;
                return Ok(Received::Whole(Box::new(Verified { receiving: self })));
            }
            (HEADER, true) => return Err(refused("it has two headers")),
            (_, false) => return Err(refused("it does not begin with a header")),
            (other, true) => return Err(refused(format!("frame of unknown kind {other}"))),
        }
        self.hash.update(frame);
        if self.uncommitted >= COMMIT_BYTES {
            self.commit()?;
        }
        Ok(Received::More(Box::new(self)))
    }

    fn take_header(&mut self, body: &[u8]) -> Result<(), SnapshotError> {
        let Some(rest) = body.strip_prefix(&MAGIC[..]) else {
            return Err(refused("it is not a Flower snapshot"));
        };
        match rest.split_first() {
            Some((&FORMAT, rest)) => {
                self.header = Some(decoded("header", rest)?);
                Ok(())
            }
            Some((other, _)) => Err(refused(format!(
                "it has format {other}; this version supports only format {FORMAT}"
            ))),
            None => Err(refused("its header is truncated")),
        }
    }

    fn take_run(&mut self, body: &[u8]) -> Result<(), SnapshotError> {
        let (space, rows) = self.take_entries(body)?;
        self.insert(space, &rows)
    }

    /// The space of a run, and its keys and values.
    fn take_entries<'a>(
        &mut self,
        mut body: &'a [u8],
    ) -> Result<(Space, Entries<'a>), SnapshotError> {
        if self.partial.is_some() {
            return Err(refused("a large value is truncated"));
        }
        let space = self.take_space(&mut body)?;
        Ok((space, entries(body)?))
    }

    fn take_piece(&mut self, mut body: &[u8]) -> Result<(), SnapshotError> {
        let space = self.take_space(&mut body)?;
        if body.remaining() < 5 {
            return Err(refused("a part of a value is truncated"));
        }
        let last = body.get_u8() == 1;
        let length = body.get_u32() as usize;
        let Some((key, part)) = body.split_at_checked(length) else {
            return Err(refused("a part of a value is truncated"));
        };
        let mut value = match self.partial.take() {
            None => Vec::new(),
            Some((s, k, value)) if s == space && k == key => value,
            Some(_) => return Err(refused("a large value is truncated")),
        };
        value.extend_from_slice(part);
        if value.len() as u64 > VALUE_BYTES {
            return Err(refused(format!(
                "a value is larger than {VALUE_BYTES} bytes"
            )));
        }
        if last {
            self.insert(space, &[(key, &value[..])])
        } else {
            self.partial = Some((space, key.to_vec(), value));
            Ok(())
        }
    }

    fn take_space(&mut self, body: &mut &[u8]) -> Result<Space, SnapshotError> {
        let Some((&number, rest)) = body.split_first() else {
            return Err(refused("an empty frame"));
        };
        *body = rest;
        let space = Space::from_number(number)
            .filter(|_| number >= self.space)
            .ok_or_else(|| refused(format!("table {number} is unknown or out of order")))?;
        self.space = number;
        Ok(space)
    }

    /// Appends records, which must sort after all others in their space.
    fn insert(&mut self, space: Space, rows: &[(&[u8], &[u8])]) -> Result<(), SnapshotError> {
        let last = self.last.as_ref().filter(|(of, _)| *of == space);
        let keys = (last.map(|(_, key)| &key[..]).into_iter()).chain(rows.iter().map(|row| row.0));
        if !keys.is_sorted_by(|a, b| a < b) {
            return Err(refused("its keys are out of order"));
        }
        if let Some((key, _)) = rows.last() {
            self.last = Some((space, key.to_vec()));
        }
        let selected = self.selection.as_mut().map(|one| one.select(space, rows));
        if selected.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let rows = selected.as_deref().unwrap_or(rows);
        let (totals, wants_dense) = (self.totals, self.wants_dense);
        let txn = self.transaction().map_err(failed)?;
        let written = match dense::Writer::open(txn, space, &totals, wants_dense).map_err(failed)? {
            Some(writer) => {
                let changes: Vec<_> = rows
                    .iter()
                    .map(|(key, value)| (*key, Some(*value)))
                    .collect();
                writer.write(&changes, &mut |_, _| ())
            }
            None => tables::append(txn, space, rows),
        };
        written.map_err(failed)?;
        for (key, value) in rows {
            self.totals.add(space, key, value);
            self.parts.sizes.insert(space, key, value);
            self.uncommitted += (key.len() + value.len()) as u64;
        }
        Ok(())
    }

    /// Applies sorted writes of one space to the records received so far.
    fn write(&mut self, run: &[&Write]) -> Result<(), redb::Error> {
        let (mut totals, wants_dense, mut changes) =
            (self.totals, self.wants_dense, PartSizes::default());
        let resized = &mut |write: &Write, change| changes.add(write.space, &write.key, change);
        state::write_run(self.transaction()?, wants_dense, run, &mut totals, resized)?;
        self.totals = totals;
        self.parts.sizes.merge(&changes);
        Ok(())
    }

    fn transaction(&mut self) -> Result<&WriteTransaction, redb::Error> {
        if self.txn.is_none() {
            self.txn = Some(self.open_file()?.db.begin_write()?);
        }
        self.txn.as_ref().ok_or(redb::Error::DatabaseClosed)
    }

    fn open_file(&self) -> Result<&OpenFile, redb::Error> {
        self.file.as_ref().ok_or(redb::Error::DatabaseClosed)
    }

    fn commit(&mut self) -> Result<(), Fatal> {
        self.uncommitted = 0;
        match self.txn.take() {
            Some(txn) => txn.commit().map_err(|e| failed(e.into())),
            None => Ok(()),
        }
    }

    fn take_trailer(&mut self, body: &[u8]) -> Result<(), SnapshotError> {
        let trailer: Trailer = decoded("trailer", body)?;
        if self.partial.is_some() {
            return Err(refused("a large value is truncated"));
        }
        let declared = self.header.as_ref().map(|header| header.totals);
        if trailer.hash != self.hash.digest128()
            || trailer.records != self.received().all_records()
            || declared != Some(*self.received())
        {
            return Err(refused(
                "its contents do not match its header and trailer; frames are missing or \
                 changed",
            ));
        }
        self.commit()?;
        Ok(())
    }
}

impl Verified {
    /// Writes a snapshot of `view` to `disk`, ready to be installed there.
    ///
    /// # Errors
    /// When reading or writing fails. No partial file remains.
    pub fn copy_of(
        view: Arc<StateView>,
        disk: Arc<dyn Disk>,
        cache_bytes: u64,
    ) -> Result<Box<Self>, Fatal> {
        let failed = |e: SnapshotError| Fatal::new(format!("cannot copy the state: {e}"));
        let mut receiving = Receiving::start(disk, cache_bytes)?;
        receiving.wants_dense |= view.storage_format() == Some(StorageFormat::Dense);
        for frame in SnapshotReader::new(view) {
            match receiving.accept(&frame?).map_err(failed)? {
                Received::More(more) => receiving = *more,
                Received::Whole(verified) => return Ok(verified),
            }
        }
        Err(Fatal::new("the snapshot is incomplete"))
    }

    /// The snapshot's log position.
    pub fn applied(&self) -> Option<LogPosition> {
        self.receiving.header.as_ref().and_then(|h| h.applied)
    }

    /// The snapshot's membership configuration.
    pub fn membership(&self) -> Option<(LogPosition, Bytes)> {
        let header = self.receiving.header.as_ref()?;
        let (position, bytes) = header.membership.clone()?;
        Some((position, bytes.into()))
    }

    /// Makes the snapshot durable and replaces the state with it. New views show it, and existing
    /// ones are unaffected. A power cut at any point leaves either the old or the new state.
    ///
    /// # Errors
    /// When the disk fails; the state is not to be used afterwards.
    pub fn install(self, state: &mut State) -> Result<Checkpointed, Fatal> {
        let (images, installed) = (state.view().images_received() + 1, self.applied());
        self.replace(state, images, installed)
    }

    /// Installs a copy of the state itself, which does not count as a received snapshot.
    pub(crate) fn install_compacted(self, state: &mut State) -> Result<Checkpointed, Fatal> {
        let view = state.view();
        self.replace(state, view.images_received(), view.installed())
    }

    fn replace(
        mut self,
        state: &mut State,
        images: u64,
        installed: Option<LogPosition>,
    ) -> Result<Checkpointed, Fatal> {
        state.usable()?;
        if self.receiving.selection.is_some() {
            return Err(Fatal::new("a part of a snapshot cannot be installed"));
        }
        if let Err(e) = self.finish(images, installed) {
            return Err(state.fail("syncing a snapshot", e));
        }
        self.receiving.close();
        if let Err(e) = pages::install(&*self.receiving.disk) {
            return Err(state.fail("replacing the state with a snapshot", e));
        }
        state.replace_file()
    }

    /// The final durable commit, which writes the state metadata.
    fn finish(&mut self, images: u64, installed: Option<LogPosition>) -> Result<(), redb::Error> {
        let receiving = &mut self.receiving;
        let header = receiving
            .header
            .take()
            .ok_or_else(|| redb::Error::Corrupted("the snapshot has no header".into()))?;
        let mut txn = match receiving.txn.take() {
            Some(replayed) => replayed,
            None => receiving.open_file()?.db.begin_write()?,
        };
        txn.set_durability(Durability::Immediate)?;
        txn.set_quick_repair(true);
        if let Some((position, bytes)) = header.membership {
            state::put_membership(&txn, position, &bytes.into())?;
        }
        let metadata = StateMetadata {
            applied: header.applied,
            revision: header.revision,
            totals: header.totals,
            installed,
            images,
        };
        state::put_metadata(&txn, &metadata)?;
        receiving.parts.save(&txn, metadata.totals.checksum)?;
        receiving.open_file()?.pages.mark_complete()?;
        txn.commit()?;
        Ok(())
    }
}

type Entries<'a> = Vec<(&'a [u8], &'a [u8])>;

fn entries(mut body: &[u8]) -> Result<Entries<'_>, SnapshotError> {
    let (mut rows, truncated) = (Vec::new(), || refused("a run of records is truncated"));
    while !body.is_empty() {
        if body.remaining() < 8 {
            return Err(truncated());
        }
        let (key, value) = (body.get_u32() as usize, body.get_u32() as usize);
        let row = key
            .checked_add(value)
            .and_then(|size| body.split_off(..size));
        rows.push(row.ok_or_else(truncated)?.split_at(key));
    }
    Ok(rows)
}

fn failed(error: redb::Error) -> Fatal {
    Fatal::with(FILE, "receiving a snapshot", error)
}
