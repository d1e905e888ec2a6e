//! `state.redb` and its only writer. Entries go into non-durable commits, which a checkpoint makes
//! durable once the log is. After a crash the rest is replayed from the log, so dropping the writer
//! writes nothing.
//!
//! Applied entries collect in a write buffer, which views read. A commit writes the buffer in key
//! order and each key once. There are no commits during a checkpoint.

mod bulk;
mod checkpoint;
mod commit;
mod usage;

use std::sync::Arc;

use bytes::Bytes;
use flower_engine::{Patch, Space};
use redb::{Durability, ReadableDatabase, WriteTransaction};

use self::{commit::Buffer, usage::Usage};
use crate::{
    backend::{self, OpenFile},
    damage,
    disk::{Disk, FileName},
    error::{Fatal, OpenError},
    record::{LogPosition, Payload},
    scrub::ScrubStep,
    sizes::Sizes,
    tables::{self, OWN, own},
    value_cache::{ValueCache, ValueCacheStats},
    view::{Measurement, Registry, StateMetadata, StateView, Totals, Views, seq_of},
};

pub(crate) use bulk::write_run;
pub use checkpoint::{Checkpoint, CheckpointResult};
pub use commit::{Commit, CommitResult};

const FILE: FileName = FileName::State;

/// Proof that the state is durable up to a position. Only [`State::checkpoint`] and snapshot
/// installation create one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpointed(Option<LogPosition>);

impl Checkpointed {
    /// The last durable position; absent for an empty state.
    pub fn position(&self) -> Option<LogPosition> {
        self.0
    }

    /// For tests of a log without a state.
    pub fn pretend(position: LogPosition) -> Self {
        Self(Some(position))
    }
}

/// The recovery work done while opening the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OpenReport {
    /// Whether redb had to scan the whole file. A power cut never causes this, because checkpoints
    /// store the data for a quick repair.
    pub full_repair: bool,
}

/// The result of applying an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Applied {
    /// The entry.
    pub position: LogPosition,
    /// Records written or removed.
    pub writes: usize,
    /// The entry's size, which counts towards the next checkpoint.
    pub bytes: u64,
}

/// Sizes and counters of the state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateStats {
    /// Size of `state.redb`.
    pub file_bytes: u64,
    /// Bytes of its allocated pages at a recent checkpoint; estimated for files above 32 MiB.
    pub allocated_bytes: Option<u64>,
    /// Unused bytes in its pages, measured or estimated in the same way.
    pub fragmented_bytes: Option<u64>,
    /// Sums over all records.
    pub totals: Totals,
    /// Receipts kept.
    pub receipts: u64,
    /// Bytes of the keys and values of receipts and their expiry index.
    pub receipt_bytes: u64,
    /// redb's page cache.
    pub page_cache: PageCacheStats,
    /// The value cache.
    pub value_cache: ValueCacheStats,
    /// Live views other than the newest.
    pub held_views: usize,
}

impl StateStats {
    /// Replaces the sums, for example with the exact ones of a view.
    #[must_use]
    pub fn with_totals(self, totals: Totals) -> Self {
        Self {
            totals,
            receipts: totals.records_in(Space::Receipts),
            receipt_bytes: totals.bytes_in(Space::Receipts) + totals.bytes_in(Space::ReceiptsByAge),
            ..self
        }
    }
}

/// redb's page cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PageCacheStats {
    /// Bytes in use.
    pub bytes: u64,
    /// Pages read from it.
    pub hits: u64,
    /// Pages read from the file.
    pub misses: u64,
    /// Pages evicted.
    pub evictions: u64,
}

/// The state's writer.
pub struct State {
    disk: Arc<dyn Disk>,
    cache_bytes: u64,
    value_cache_bytes: u64,
    open: Arc<OpenFile>,
    cache: Arc<ValueCache>,
    registry: Arc<Registry>,
    views: Views,
    metadata: StateMetadata,
    durable: Option<LogPosition>,
    measured: Option<Usage>,
    checkpoints: u64,
    /// Whether the last checkpoint holds every commit.
    synced: bool,
    /// Shared with the checkpoint in progress.
    checkpointing: Arc<()>,
    buffer: Buffer,
    buffer_limit: u64,
    failed: Option<Fatal>,
}

impl Drop for State {
    fn drop(&mut self) {
        self.open.seal();
    }
}

impl State {
    /// Opens or creates `state.redb`. `cache_bytes` sizes redb's page cache, and
    /// `value_cache_bytes` the value cache.
    ///
    /// # Errors
    /// When the disk fails, the file is damaged, or of an unknown format.
    pub fn open(
        disk: Arc<dyn Disk>,
        cache_bytes: u64,
        value_cache_bytes: u64,
    ) -> Result<(Self, OpenReport), OpenError> {
        let found = backend::open(&*disk, FILE, cache_bytes, &make_tables)?;
        let open = Arc::new(found.open);
        let cache = Arc::new(ValueCache::new(value_cache_bytes));
        let registry = Arc::new(Registry::default());
        let first = StateView::newest(&open, &cache, &registry, None)
            .map_err(|e| OpenError::from_redb(FILE, e))?;
        let metadata = first.metadata().clone();
        let state = Self {
            disk,
            cache_bytes,
            value_cache_bytes,
            open,
            cache,
            views: Views::new(first, registry.clone()),
            registry,
            durable: metadata.applied,
            metadata,
            measured: None,
            checkpoints: 0,
            synced: true,
            checkpointing: Arc::default(),
            buffer: Buffer::default(),
            buffer_limit: commit::BUFFER_LIMIT,
            failed: None,
        };
        let report = OpenReport {
            full_repair: found.walked,
        };
        Ok((state, report))
    }

    /// Position of the last applied entry.
    pub fn applied(&self) -> Option<LogPosition> {
        self.metadata.applied
    }

    /// Position up to which the state is durable.
    pub fn durable(&self) -> Option<LogPosition> {
        self.durable
    }

    /// Proof of the current durable position.
    pub fn checkpointed(&self) -> Checkpointed {
        Checkpointed(self.durable)
    }

    /// The newest view.
    pub fn view(&self) -> Arc<StateView> {
        self.views.newest()
    }

    /// A handle on the newest view, for other threads.
    pub fn views(&self) -> Views {
        self.views.clone()
    }

    /// Applies an entry. [`State::view`] shows it at once, and the next checkpoint makes it
    /// durable.
    ///
    /// # Errors
    /// If the disk fails; the state is unusable afterwards.
    ///
    /// # Panics
    /// If `position` is not after the applied position, since applying an entry twice would corrupt
    /// the totals.
    pub fn apply(&mut self, position: LogPosition, payload: &Payload) -> Result<Applied, Fatal> {
        let applied = self.buffer(position, payload)?;
        if self.is_full() {
            self.commit("applying entries")?;
        }
        Ok(applied)
    }

    /// Like [`State::apply`], but without I/O: the caller commits when [`State::is_full`] says so.
    ///
    /// # Errors
    /// If the disk has failed before.
    ///
    /// # Panics
    /// As [`State::apply`].
    pub fn buffer(&mut self, position: LogPosition, payload: &Payload) -> Result<Applied, Fatal> {
        self.usable()?;
        assert!(
            self.metadata
                .applied
                .is_none_or(|last| position.index > last.index),
            "entry {position} after {:?}",
            self.metadata.applied
        );
        let patch = Patch::merged(payload.patches());
        let bytes = match payload {
            Payload::Blank => 0,
            Payload::Entry(entry) => entry.size(),
            Payload::Membership(bytes) => bytes.len() as u64,
        };
        for write in patch.writes() {
            self.cache
                .written(write.space, &write.key, seq_of(Some(position)));
        }
        let writes = patch.writes().len();
        self.buffer.patches.push(patch.clone());
        self.buffer.bytes += bytes;
        if let Payload::Membership(bytes) = payload {
            self.buffer.membership = Some((position, bytes.clone()));
        }
        self.metadata.advance(position, payload);
        let membership = self.buffer.membership.clone();
        self.views.publish(
            self.view()
                .with_patches([patch], &self.metadata, membership),
        );
        Ok(Applied {
            position,
            writes,
            bytes,
        })
    }

    fn committed_view(
        &mut self,
        what: &str,
        sizes: Option<Arc<Sizes>>,
    ) -> Result<StateView, Fatal> {
        StateView::newest(&self.open, &self.cache, &self.registry, sizes)
            .map_err(|e| self.fail(what, e))
    }

    /// Publishes the result of [`StateView::measure`]. It is dropped if a commit has finished since
    /// that view was taken, and overwritten by one that has begun.
    pub fn finish_measurement(&mut self, measurement: Measurement) {
        if let Some(view) = self.view().measured(measurement) {
            self.views.publish(view);
        }
    }

    /// The next step of a scrub. Does no I/O.
    pub fn scrub_step(&self) -> ScrubStep {
        ScrubStep {
            open: self.open.clone(),
            view: self.view(),
            checkpoint: (self.synced && !self.is_checkpointing()).then_some(self.checkpoints),
        }
    }

    /// Resizes the value cache, and the one that replaces it when a snapshot is installed.
    /// Shrinking empties it.
    pub fn resize_value_cache(&mut self, bytes: u64) {
        if bytes < std::mem::replace(&mut self.value_cache_bytes, bytes) {
            // Evicting only some values would leave the allocator's pages and the index in use.
            let smaller = Arc::new(self.cache.successor(bytes));
            self.views.publish(self.view().with_cache(smaller.clone()));
            std::mem::replace(&mut self.cache, smaller).resize(0);
        } else {
            self.cache.resize(bytes);
        }
    }

    /// Sizes and counters. Computing the sums may read the disk.
    pub fn stats(&self) -> StateStats {
        self.committed_stats().with_totals(*self.view().totals())
    }

    /// Like [`State::stats`], but the sums exclude the write buffer and need no reads.
    pub fn committed_stats(&self) -> StateStats {
        let cache = self.open.db.cache_stats();
        let file_bytes = self.disk.len(FILE).ok().flatten().unwrap_or(0);
        let usage = Usage::current(self.measured, [file_bytes, self.disk_bytes()], &self.view());
        StateStats {
            file_bytes,
            allocated_bytes: Some(usage.allocated),
            fragmented_bytes: Some(usage.fragmented),
            page_cache: PageCacheStats {
                bytes: cache.used_bytes() as u64,
                hits: cache.read_hits(),
                misses: cache.read_misses(),
                evictions: cache.evictions(),
            },
            value_cache: self.cache.stats(),
            held_views: self.views.held(),
            ..StateStats::default()
        }
        .with_totals(self.metadata.totals)
    }

    /// The disk space of the file, without its holes.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk.allocated(FILE).unwrap_or(0)
    }

    /// Closes the current file and opens the one that was renamed over it.
    pub(crate) fn replace_file(&mut self) -> Result<Checkpointed, Fatal> {
        self.open.seal();
        let opened = backend::open(&*self.disk, FILE, self.cache_bytes, &make_tables)
            .map_err(|e| Fatal::with(FILE, "opening an installed snapshot", e))?;
        self.open = Arc::new(opened.open);
        self.cache = Arc::new(ValueCache::new(self.value_cache_bytes));
        self.buffer = Buffer::default();
        let view = self.committed_view("opening an installed snapshot", None)?;
        self.views.publish(view);
        self.metadata = self.views.newest().metadata().clone();
        self.durable = self.metadata.applied;
        self.measured = None;
        self.synced = true;
        Ok(Checkpointed(self.durable))
    }

    pub(crate) fn usable(&self) -> Result<(), Fatal> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn fail(&mut self, what: &str, cause: impl std::fmt::Display) -> Fatal {
        let fatal = Fatal::with(FILE, what, cause);
        self.failed = Some(fatal.clone());
        self.open.seal();
        fatal
    }
}

pub(crate) fn make_tables(txn: &WriteTransaction) -> Result<(), redb::Error> {
    for space in Space::ALL {
        txn.open_table(tables::of_space(space))?;
    }
    put_metadata(txn, &StateMetadata::default())
}

pub(crate) fn put_metadata(
    txn: &WriteTransaction,
    metadata: &StateMetadata,
) -> Result<(), redb::Error> {
    let bytes = postcard::to_vec(metadata)
        .map_err(|e| redb::Error::Corrupted(format!("cannot encode the state metadata: {e}")))?;
    txn.open_table(OWN)?.insert(own::STANDING, &bytes[..])?;
    Ok(())
}

pub(crate) fn put_membership(
    txn: &WriteTransaction,
    position: LogPosition,
    bytes: &Bytes,
) -> Result<(), redb::Error> {
    let bytes = postcard::to_vec(&(position, &bytes[..]))
        .map_err(|e| redb::Error::Corrupted(format!("the configuration: {e}")))?;
    txn.open_table(OWN)?.insert(own::MEMBERSHIP, &bytes[..])?;
    Ok(())
}

/// Makes all earlier commits durable, with their sizes and the data for a quick repair.
fn commit_durably(open: &OpenFile, sizes: &Sizes, checksum: u128) -> Result<(), redb::Error> {
    let mut txn = open.db.begin_write()?;
    if let Err(error) = damage::contain(|| sizes.save(&txn, checksum))
        && !open.damage.record_error(&error)
    {
        return Err(error);
    }
    let damage = open.damage.unsaved();
    if let Some(why) = damage {
        txn.open_table(OWN)?.insert(own::DAMAGE, why.as_bytes())?;
    }
    txn.set_durability(Durability::Immediate)?;
    txn.set_quick_repair(true);
    txn.commit()?;
    if damage.is_some() {
        open.damage.set_saved();
    }
    Ok(())
}
