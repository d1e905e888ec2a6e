//! Read views of the state. A view pins its pages and buffered writes, so hold it for one call
//! only. The registry tracks the age of the oldest view.

use std::{
    collections::BTreeMap,
    io::Write as _,
    ops::Bound,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flower_api::{Revision, capacity::StorageFormat};
use flower_engine::{Direction, Patch, Space, View, ViewError, Write, data::view::Layers};
use parking_lot::{Mutex, RwLock};
use redb::{ReadableDatabase, ReadableTable};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use self::{filter::Filter, stored::Stored};
use flower_engine::partition::Partition;

use crate::{
    backend::OpenFile,
    damage, dense,
    disk::cache::FileCache,
    record::{LogPosition, Payload, last_writes},
    sizes::Sizes,
    tables::{OWN, own},
    value_cache::ValueCache,
};

mod filter;
mod partitions;
mod prefetch;
mod read_ahead;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

pub use partitions::Measurement;
pub(crate) use read_ahead::Streams;

/// The state file's metadata, updated in the same transaction as its contents.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct StateMetadata {
    pub(crate) applied: Option<LogPosition>,
    /// Highest revision of an applied entry.
    pub(crate) revision: u64,
    pub(crate) totals: Totals,
    /// The position of the snapshot that the file was created from.
    pub(crate) installed: Option<LogPosition>,
    /// The number of snapshots that the directory has received.
    pub(crate) images: u64,
}

impl StateMetadata {
    pub(crate) fn advance(&mut self, position: LogPosition, payload: &Payload) {
        self.applied = Some(position);
        if let Payload::Entry(entry) = payload {
            self.revision = self.revision.max(entry.revision.0);
        }
    }
}

/// Sums over all records of the replicated spaces; equal on every replica at equal positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The XOR of all record hashes, which detects diverged replicas.
    pub checksum: u128,
    /// Number of records, by the number of the space.
    pub records: [u64; Space::ALL.len()],
    /// Bytes of keys and values, by the number of the space.
    pub bytes: [u64; Space::ALL.len()],
}

impl Totals {
    /// Records of `space`.
    pub fn records_in(&self, space: Space) -> u64 {
        self.records[space as usize]
    }
    /// Bytes of keys and values in `space`.
    pub fn bytes_in(&self, space: Space) -> u64 {
        self.bytes[space as usize]
    }
    /// Bytes of all keys and values.
    pub fn stored_bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }
    /// All records.
    pub fn all_records(&self) -> u64 {
        self.records.iter().sum()
    }

    pub(crate) fn add(&mut self, space: Space, key: &[u8], value: &[u8]) {
        self.checksum ^= hash_record(space, key, value);
        self.records[space as usize] += 1;
        self.bytes[space as usize] += (key.len() + value.len()) as u64;
    }

    pub(crate) fn subtract(&mut self, space: Space, key: &[u8], value: &[u8]) {
        self.checksum ^= hash_record(space, key, value);
        let at = space as usize;
        self.records[at] = self.records[at].saturating_sub(1);
        self.bytes[at] = self.bytes[at].saturating_sub((key.len() + value.len()) as u64);
    }
}

/// The hash of one record. The key's length separates the key from the value.
pub(crate) fn hash_record(space: Space, key: &[u8], value: &[u8]) -> u128 {
    let parts = [
        &[space as u8][..],
        &(key.len() as u64).to_be_bytes(),
        key,
        value,
    ];
    // Setting up the streaming hasher costs more than hashing a small record.
    let mut small = [0; 256];
    let mut rest = &mut small[..];
    if parts.iter().all(|part| rest.write_all(part).is_ok()) {
        let unused = rest.len();
        return xxh3_128(&small[..small.len() - unused]);
    }
    let mut hash = Xxh3::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.digest128()
}

/// A read-only state: a redb transaction, and the buffered writes applied after it.
pub struct StateView {
    stored: Arc<Stored>,
    buffered: Layers,
    filter: Filter,
    /// Its totals exclude the buffered writes.
    metadata: StateMetadata,
    totals: OnceLock<Totals>,
    /// They exclude the buffered writes too.
    sizes: Arc<Sizes>,
    membership: Option<(LogPosition, Bytes)>,
    seq: u64,
    cache: Arc<ValueCache>,
    ticket: Ticket,
}

impl StateView {
    /// The newest committed state of `open`. Without its `sizes`, the saved ones are loaded.
    pub(crate) fn newest(
        open: &Arc<OpenFile>,
        cache: &Arc<ValueCache>,
        registry: &Arc<Registry>,
        sizes: Option<Arc<Sizes>>,
    ) -> Result<Self, redb::Error> {
        let txn = open.db.begin_read()?;
        let own = txn.open_table(OWN)?;
        let damaged = |what: &str| redb::Error::Corrupted(format!("the {what} is damaged"));
        let metadata: StateMetadata = match own.get(own::STANDING)? {
            Some(raw) => {
                postcard::from_bytes(raw.value()).map_err(|_| damaged("state metadata"))?
            }
            None => StateMetadata::default(),
        };
        let membership = match own.get(own::MEMBERSHIP)? {
            Some(raw) => {
                let (position, bytes): (LogPosition, Vec<u8>) =
                    postcard::from_bytes(raw.value()).map_err(|_| damaged("configuration"))?;
                Some((position, bytes.into()))
            }
            None => None,
        };
        let sizes = match sizes {
            Some(sizes) => sizes,
            None => {
                if let Some(why) = own.get(own::DAMAGE)? {
                    open.damage.record(&String::from_utf8_lossy(why.value()));
                    open.damage.set_saved();
                }
                match damage::contain(|| Sizes::load(&txn, &metadata.totals)) {
                    Err(error) if open.damage.record_error(&error) => Arc::new(Sizes::unmeasured()),
                    loaded => Arc::new(loaded?),
                }
            }
        };
        Ok(Self {
            sizes,
            stored: Arc::new(Stored::open(txn, Some(open))?),
            buffered: Layers::default(),
            filter: Filter::default(),
            seq: seq_of(metadata.applied),
            totals: metadata.totals.into(),
            metadata,
            membership,
            cache: cache.clone(),
            ticket: registry.enter(),
        })
    }

    /// The state in a file that is not installed, and so has no metadata of its own.
    pub(crate) fn uninstalled(
        stored: Stored,
        metadata: StateMetadata,
        membership: Option<(LogPosition, Bytes)>,
    ) -> Self {
        Self {
            sizes: Arc::new(Sizes::unmeasured()),
            stored: Arc::new(stored),
            buffered: Layers::default(),
            filter: Filter::default(),
            seq: seq_of(metadata.applied),
            totals: metadata.totals.into(),
            metadata,
            membership,
            cache: Arc::new(ValueCache::new(1 << 16)),
            ticket: Arc::new(Registry::default()).enter(),
        }
    }

    /// The state after further entries, whose writes are not committed yet.
    pub(crate) fn with_patches(
        &self,
        patches: impl IntoIterator<Item = Arc<Patch>>,
        metadata: &StateMetadata,
        membership: Option<(LogPosition, Bytes)>,
    ) -> Self {
        let (mut buffered, mut filter) = (self.buffered.clone(), self.filter.clone());
        for patch in patches {
            filter.add(&patch);
            buffered.push(patch);
        }
        Self {
            stored: self.stored.clone(),
            buffered,
            filter,
            metadata: metadata.clone(),
            totals: OnceLock::new(),
            sizes: self.sizes.clone(),
            membership: membership.or_else(|| self.membership.clone()),
            seq: seq_of(metadata.applied),
            cache: self.cache.clone(),
            ticket: self.ticket.registry.enter(),
        }
    }

    fn uncached(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if self.filter.may_contain(space, key)
            && let Some(written) = self.buffered.get(space, key)
        {
            return Ok(written.cloned());
        }
        self.stored.get(space, key)
    }

    /// Position of the last applied entry; absent for an empty state.
    pub fn applied(&self) -> Option<LogPosition> {
        self.metadata.applied
    }
    /// Highest revision of an applied entry.
    pub fn revision(&self) -> Revision {
        Revision(self.metadata.revision)
    }
    /// The last applied configuration, encoded by the consensus module.
    pub fn membership(&self) -> Option<Bytes> {
        self.membership.as_ref().map(|(_, bytes)| bytes.clone())
    }
    /// The log position of that configuration.
    pub fn membership_position(&self) -> Option<LogPosition> {
        self.membership.as_ref().map(|(position, _)| *position)
    }
    /// The checksum in [`Self::totals`].
    pub fn checksum(&self) -> u128 {
        self.totals().checksum
    }
    /// Like [`Self::try_totals`], but falls back to [`Self::committed_totals`] if the disk fails.
    pub fn totals(&self) -> &Totals {
        self.try_totals().unwrap_or(&self.metadata.totals)
    }
    /// Sums over all records. The first call looks up every key in the write buffer.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn try_totals(&self) -> Result<&Totals, ViewError> {
        if let Some(totals) = self.totals.get() {
            return Ok(totals);
        }
        let mut totals = self.metadata.totals;
        let writes = last_writes(self.buffered());
        if (self.stored.pages.as_ref()).is_some_and(|pages| pages.has_missed()) {
            self.stored.prefetch_writes(&writes);
        }
        for Write { space, key, value } in writes {
            if let Some(before) = self.stored.get(*space, key)? {
                totals.subtract(*space, key, &before);
            }
            if let Some(value) = value {
                totals.add(*space, key, value);
            }
        }
        Ok(self.totals.get_or_init(|| totals))
    }
    /// The result of [`Self::try_totals`], if that needs no read.
    pub fn known_totals(&self) -> Option<&Totals> {
        let is_committed = self.buffered().iter().all(|patch| patch.is_empty());
        (self.totals.get()).or(is_committed.then_some(&self.metadata.totals))
    }
    /// The sums without the write buffer: an estimate that reads nothing.
    pub fn committed_totals(&self) -> &Totals {
        &self.metadata.totals
    }
    /// The number of snapshots that the directory has received.
    pub fn images_received(&self) -> u64 {
        self.metadata.images
    }
    /// The position of the snapshot that this file was created from, if any.
    pub fn installed(&self) -> Option<LogPosition> {
        self.metadata.installed
    }

    /// The file's format; `None` while it is empty and can take either.
    pub fn storage_format(&self) -> Option<StorageFormat> {
        match self.stored.block_bytes {
            Some(_) => Some(StorageFormat::Dense),
            None => (!dense::is_undecided(&self.metadata.totals)).then_some(StorageFormat::Plain),
        }
    }
    /// Whether each page is verified when it is read.
    pub fn has_checksums(&self) -> bool {
        (self.stored.file.as_ref()).is_some_and(|file| file.pages.has_checksums())
    }
    /// The first damage that any read, write or scrub has found in the file.
    pub fn damage(&self) -> Option<&str> {
        self.stored.file.as_ref()?.damage.get()
    }
    pub(crate) fn record_damage(&self, why: &str) {
        (self.stored.file.iter()).for_each(|file| file.damage.record(why));
    }
    /// The operating system's cache of the file, if the disk offers it.
    pub fn file_cache(&self) -> Option<Arc<dyn FileCache>> {
        self.stored.pages.as_ref()?.cache().cloned()
    }
    /// The state without the write buffer.
    pub(crate) fn committed(&self) -> &Stored {
        &self.stored
    }
    /// The size of the committed keys and values in the file's encoding.
    pub fn encoded_bytes(&self) -> u64 {
        let totals = &self.metadata.totals;
        let Some(blocks) = self.stored.block_bytes else {
            return totals.stored_bytes();
        };
        let plain = Space::ALL
            .into_iter()
            .filter(|space| !dense::is_packed(*space));
        blocks + plain.map(|space| totals.bytes_in(space)).sum::<u64>()
    }

    /// The hits of the value cache on rows and cells.
    pub fn row_cache_hits(&self) -> u64 {
        self.cache.row_hits()
    }

    /// The same state, read through another cache.
    pub(crate) fn with_cache(&self, cache: Arc<ValueCache>) -> Self {
        Self {
            cache,
            ..self.with_patches([], &self.metadata, None)
        }
    }

    pub(crate) fn metadata(&self) -> &StateMetadata {
        &self.metadata
    }
    pub(crate) fn buffered(&self) -> &[Arc<Patch>] {
        self.buffered.patches()
    }

    /// Recomputes the totals by reading all records.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn recount(&self) -> Result<Totals, ViewError> {
        let mut totals = Totals::default();
        for space in Space::ALL {
            let every = &mut |key: &[u8], value: &[u8]| {
                totals.add(space, key, value);
                true
            };
            self.scan(
                space,
                Bound::Unbounded,
                Bound::Unbounded,
                Direction::Forward,
                every,
            )?;
        }
        Ok(totals)
    }
}

/// A view's number derives from its applied position, so numbers never repeat.
pub(crate) fn seq_of(applied: Option<LogPosition>) -> u64 {
    applied.map_or(0, |position| position.index + 1)
}

impl View for StateView {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let cached = self.cache.keeps(space);
        if cached && let Some(value) = self.cache.get(space, key, self.seq) {
            return Ok(value);
        }
        let value = self.uncached(space, key)?;
        if cached {
            self.cache.put(space, key, value.as_ref(), self.seq);
        }
        Ok(value)
    }

    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        self.buffered
            .scan_over(&*self.stored, space, from, to, direction, visit)
    }

    fn prefetch(&self, space: Space, keys: &mut dyn Iterator<Item = Vec<u8>>) -> bool {
        self.stored.prefetch_for_call(space, keys)
    }

    fn row_bounds(&self, partition: &Partition, table: &str) -> Option<[u64; 2]> {
        self.rows_in(partition, table)
    }
}

/// The newest view, for any thread.
#[derive(Clone)]
pub struct Views {
    newest: Arc<RwLock<Arc<StateView>>>,
    registry: Arc<Registry>,
}

impl Views {
    pub(crate) fn new(first: StateView, registry: Arc<Registry>) -> Self {
        Self {
            newest: Arc::new(RwLock::new(Arc::new(first))),
            registry,
        }
    }

    /// The newest view.
    pub fn newest(&self) -> Arc<StateView> {
        self.newest.read().clone()
    }

    pub(crate) fn publish(&self, view: StateView) {
        let old = std::mem::replace(&mut *self.newest.write(), Arc::new(view));
        drop(old);
    }

    /// The number of live views other than the newest.
    pub fn held(&self) -> usize {
        self.registry.live.lock().len().saturating_sub(1)
    }

    /// The age in milliseconds of the oldest superseded view that is still held, or 0. Age counts
    /// from the first call after the view was superseded, so call this regularly with the monotonic
    /// clock.
    pub fn oldest_age_ms(&self, now_mono_ms: u64) -> u64 {
        let mut live = self.registry.live.lock();
        let Some(newest) = live.last_key_value().map(|(number, _)| *number) else {
            return 0;
        };
        let mut oldest = None;
        for (_, seen) in live.range_mut(..newest) {
            let since = *seen.get_or_insert(now_mono_ms);
            oldest = Some(oldest.map_or(since, |o: u64| o.min(since)));
        }
        oldest.map_or(0, |since| now_mono_ms.saturating_sub(since))
    }
}

/// The live views by sequence number, with the time at which each was first seen to be superseded.
#[derive(Default)]
pub(crate) struct Registry {
    live: Mutex<BTreeMap<u64, Option<u64>>>,
    next: Mutex<u64>,
}

impl Registry {
    fn enter(self: &Arc<Self>) -> Ticket {
        let mut next = self.next.lock();
        *next += 1;
        self.live.lock().insert(*next, None);
        Ticket {
            number: *next,
            registry: self.clone(),
        }
    }
}

struct Ticket {
    number: u64,
    registry: Arc<Registry>,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.registry.live.lock().remove(&self.number);
    }
}
