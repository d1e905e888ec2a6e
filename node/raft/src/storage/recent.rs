//! An in-memory ring of the keys written by recent entries.
//!
//! It tells whether a read set is still valid at a later entry without reading the data again. Its
//! size is bounded in bytes, and questions about evicted entries get the result `Unknown`.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use flower_api::Revision;
use flower_engine::{
    Entry, ReadSet, Space,
    partition::{metadata_owner, owner_of},
};
use parking_lot::Mutex;

/// Estimated overhead of one key or entry, in bytes.
const KEY_BYTES: u64 = 48;
/// For entries that the watches have yet to see, the ring may grow to this many times its limit.
/// Losing one would make all of them run again.
const UNSEEN_FACTOR: u64 = 8;
/// Changed partitions are no longer tracked once this many have not been taken.
const MAX_CHANGED: usize = 50_000;

/// Keys written by one entry.
#[derive(Debug, Clone)]
pub struct Written {
    /// The entry's index in the log.
    pub index: u64,
    /// The last revision that it holds.
    pub revision: Revision,
    /// Its keys, sorted. Receipts are left out, because no query reads them.
    pub keys: Arc<[(Space, Bytes)]>,
    bytes: u64,
}

impl Written {
    /// The keys of an entry.
    pub fn of(index: u64, entry: &Entry) -> Self {
        let writes = entry.patches.iter().flat_map(|patch| patch.writes());
        let seen = |space| !matches!(space, Space::Receipts | Space::ReceiptsByAge);
        let mut keys: Vec<_> = writes
            .filter(|write| seen(write.space))
            .map(|write| (write.space, &write.key[..]))
            .collect();
        if entry.patches.len() > 1 {
            keys.sort();
            keys.dedup();
        }
        // One buffer for all, because a key can be a slice that keeps its whole entry in memory.
        let mut packed = Vec::with_capacity(keys.iter().map(|(_, key)| key.len()).sum());
        keys.iter()
            .for_each(|(_, key)| packed.extend_from_slice(key));
        let mut packed = Bytes::from(packed);
        Self {
            index,
            revision: entry.revision,
            bytes: packed.len() as u64 + (keys.len() as u64 + 1) * KEY_BYTES,
            keys: (keys.iter())
                .map(|(space, key)| (*space, packed.split_to(key.len())))
                .collect(),
        }
    }

    /// Whether the entry may have changed anything in `reads`.
    pub(crate) fn touches(&self, reads: &ReadSet) -> bool {
        reads.touched_by_sorted(&self.keys)
    }
}

/// Whether a range of entries wrote to a read set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Touched {
    /// No entry did.
    No,
    /// This entry was the last that did.
    By(u64),
    /// Some of the entries have been evicted.
    Unknown,
}

/// The ring buffer. Positions are log indexes.
#[derive(Debug)]
pub struct Ring {
    limit: u64,
    bytes: u64,
    /// The writes of entries up to this index are unknown.
    floor: u64,
    /// The last entry recorded, which may not be applied yet.
    last: u64,
    /// Its revision, or an earlier one.
    revision: Revision,
    entries: VecDeque<Written>,
    /// The last entry that the watches have seen, if there are any.
    seen: Option<u64>,
    /// The last entry that changed each partition's metadata or jobs, if that is tracked.
    changed: Option<BTreeMap<Box<[u8]>, u64>>,
}

impl Ring {
    /// An empty ring of at most `limit` bytes, over a state that has applied `at`.
    pub fn new(limit: u64, at: u64) -> Self {
        Self {
            limit,
            bytes: 0,
            floor: at,
            last: at,
            revision: Revision(0),
            entries: VecDeque::new(),
            seen: None,
            changed: None,
        }
    }

    /// Records an entry that is about to be applied.
    pub fn note(&mut self, written: Written) {
        self.last = self.last.max(written.index);
        self.revision = self.revision.max(written.revision);
        if written.keys.is_empty() {
            return;
        }
        if let Some(changed) = &mut self.changed {
            for name in written
                .keys
                .iter()
                .filter_map(|(space, key)| changed_partition(*space, key))
            {
                match changed.get_mut(name) {
                    Some(index) => *index = written.index,
                    None => changed.extend([(name.into(), written.index)]),
                }
            }
            self.changed.take_if(|changed| changed.len() > MAX_CHANGED);
        }
        self.bytes += written.bytes;
        self.entries.push_back(written);
        self.trim();
    }

    /// The partitions whose metadata or jobs have changed since the last call; `None` if any of them
    /// may have. The caller reads them from a state that has applied at least `applied`.
    pub fn take_changed(&mut self, applied: u64) -> Option<Vec<Box<[u8]>>> {
        let Some(changed) = &mut self.changed else {
            // Tracking must not miss an entry that is recorded but not applied yet.
            let pending = self.since(applied)?;
            let names = pending.iter().flat_map(|entry| {
                let names = entry
                    .keys
                    .iter()
                    .filter_map(|(space, key)| changed_partition(*space, key));
                names.map(|name| (name.into(), entry.index))
            });
            self.changed = Some(names.collect());
            return None;
        };
        let names = changed.keys().cloned().collect();
        changed.retain(|_, index| *index > applied);
        Some(names)
    }

    /// Changes the size limit, dropping the oldest entries as needed.
    pub fn resize(&mut self, limit: u64) {
        self.limit = limit;
        self.trim();
    }

    /// Keeps the entries after `seen` a little longer, or none.
    pub fn keep_after(&mut self, seen: Option<u64>) {
        self.seen = seen;
        self.trim();
    }

    fn trim(&mut self) {
        while let Some(old) = self.entries.front() {
            let is_unseen = self.seen.is_some_and(|seen| old.index > seen);
            let factor = if is_unseen { UNSEEN_FACTOR } else { 1 };
            if self.bytes <= self.limit.saturating_mul(factor) {
                break;
            }
            self.bytes -= old.bytes;
            self.floor = self.floor.max(old.index);
            self.entries.pop_front();
        }
    }

    /// Records an entry without writes that is about to be applied.
    pub fn pass(&mut self, index: u64) {
        self.last = self.last.max(index);
    }

    /// Clears the ring before the state is replaced by one that has applied `at`.
    pub fn reset(&mut self, at: u64) {
        *self = Self {
            revision: self.revision,
            ..Self::new(self.limit, at.max(self.last))
        };
    }

    /// The index of the last entry recorded.
    pub fn last(&self) -> u64 {
        self.last
    }

    /// The revision of the last entry recorded, or an earlier one.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Bytes in use.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether an entry in `(after, upto]` wrote to `reads`.
    pub fn touched(&self, reads: &ReadSet, after: u64, upto: u64) -> Touched {
        if upto <= after {
            return Touched::No;
        }
        if after < self.floor || upto > self.last {
            return Touched::Unknown;
        }
        let from = self.entries.partition_point(|w| w.index <= after);
        let upto = self.entries.partition_point(|w| w.index <= upto);
        let mut between = self.entries.range(from..upto).rev();
        between
            .find(|written| written.touches(reads))
            .map_or(Touched::No, |written| Touched::By(written.index))
    }

    /// The writes after `after`, in order; `None` if some have been evicted.
    pub fn since(&self, after: u64) -> Option<Vec<Written>> {
        if after < self.floor {
            return None;
        }
        let from = self.entries.partition_point(|w| w.index <= after);
        Some(self.entries.range(from..).cloned().collect())
    }
}

fn changed_partition(space: Space, key: &[u8]) -> Option<&[u8]> {
    match space {
        Space::Index => {
            let (name, key) = owner_of(space, key)?;
            key.starts_with(b"__").then_some(name.as_bytes())
        }
        _ => metadata_owner(space, key),
    }
}

/// A shared [`Ring`], updated as entries are applied. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Recent(Arc<Mutex<Ring>>);

impl Recent {
    /// See [`Ring::new`].
    pub fn new(limit: u64, at: u64) -> Self {
        Self(Arc::new(Mutex::new(Ring::new(limit, at))))
    }

    /// Runs `work` with the ring locked.
    pub fn with<T>(&self, work: impl FnOnce(&mut Ring) -> T) -> T {
        work(&mut self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use flower_engine::{EntryKind, PatchBuilder, ReadSetBuilder, Window};
    use proptest::prelude::*;

    use super::*;

    fn entry(index: u64, keys: &[&[u8]]) -> Written {
        let mut patch = PatchBuilder::new();
        for key in keys {
            patch.put(Space::Index, key.to_vec(), &b"v"[..]);
        }
        let entry = Entry {
            kind: EntryKind::Mutations,
            revision: Revision(index),
            stamp_ms: 0,
            patches: vec![Arc::new(patch.seal())],
        };
        Written::of(index, &entry)
    }

    fn reads(key: &[u8]) -> ReadSet {
        let mut builder = ReadSetBuilder::default();
        builder.record(Space::Index, key);
        builder.finish()
    }

    #[test]
    fn evicted_entries_are_unknown() {
        let one = entry(0, &[b"a"]).bytes;
        let mut ring = Ring::new(2 * one, 3);
        assert_eq!(ring.touched(&reads(b"a"), 3, 3), Touched::No);
        assert_eq!(ring.touched(&reads(b"a"), 2, 3), Touched::Unknown);
        ring.note(entry(4, &[b"a"]));
        ring.pass(5);
        ring.note(entry(6, &[b"b"]));
        assert_eq!(ring.touched(&reads(b"a"), 3, 6), Touched::By(4));
        assert_eq!(ring.touched(&reads(b"a"), 4, 6), Touched::No);
        assert_eq!(ring.touched(&reads(b"b"), 4, 5), Touched::No);
        assert_eq!(
            ring.touched(&reads(b"b"), 4, 7),
            Touched::Unknown,
            "not yet"
        );
        ring.note(entry(7, &[b"c"]));
        assert_eq!(
            ring.touched(&reads(b"a"), 3, 7),
            Touched::Unknown,
            "forgotten"
        );
        assert_eq!(ring.touched(&reads(b"a"), 4, 7), Touched::No);
        assert_eq!(ring.since(3).map(|w| w.len()), None);
        assert_eq!(ring.since(4).map(|w| w.len()), Some(2));
        assert!(ring.bytes() <= 2 * one);
        ring.reset(20);
        assert_eq!(ring.touched(&reads(b"a"), 7, 20), Touched::Unknown);
        assert_eq!(ring.since(20).map(|w| w.len()), Some(0));
    }

    #[test]
    fn receipts_are_left_out() {
        let mut patch = PatchBuilder::new();
        patch.put(Space::Receipts, &b"r"[..], &b"v"[..]);
        patch.put(Space::Meta, &b"active"[..], &b"v"[..]);
        let entry = Entry {
            kind: EntryKind::Mutations,
            revision: Revision(1),
            stamp_ms: 0,
            patches: vec![Arc::new(patch.seal())],
        };
        let keys = Written::of(1, &entry).keys;
        assert_eq!(keys.len(), 1);
        assert_eq!(keys[0].0, Space::Meta);
    }

    proptest! {
        /// The result matches a scan of the full history, or is `Unknown`.
        #[test]
        fn agrees_with_an_unbounded_ring(
            limit in 60u64..1_000,
            entries in prop::collection::vec(prop::collection::vec(0u8..6, 0..4), 1..30),
            key in 0u8..6, window in (0u8..6, 0u8..6), at in (0u64..31, 0u64..31),
        ) {
            let mut builder = ReadSetBuilder::default();
            builder.record(Space::Index, &[key]);
            if window.0 < window.1 {
                builder.window(Window {
                    space: Space::Index,
                    from: Bytes::copy_from_slice(&[window.0]),
                    to: Some(Bytes::copy_from_slice(&[window.1])),
                });
            }
            let reads = builder.finish();
            let mut ring = Ring::new(limit, 0);
            let mut all = Vec::new();
            for (i, keys) in entries.iter().enumerate() {
                let keys: Vec<[u8; 1]> = keys.iter().map(|k| [*k]).collect();
                let keys: Vec<&[u8]> = keys.iter().map(|k| &k[..]).collect();
                let written = entry(i as u64 + 1, &keys);
                all.push(written.clone());
                ring.note(written);
            }
            let (after, upto) = at;
            let inside = |w: &&Written| w.index > after && w.index <= upto;
            let expected = all.iter().filter(inside).rfind(|w| w.touches(&reads));
            match ring.touched(&reads, after, upto) {
                Touched::Unknown => {
                    prop_assert!(upto > entries.len() as u64 || ring.since(after).is_none());
                }
                Touched::No => prop_assert!(expected.is_none()),
                Touched::By(index) => prop_assert_eq!(expected.map(|w| w.index), Some(index)),
            }
        }
    }
}
