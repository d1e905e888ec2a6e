//! Read access to the state. A [`View`] is an immutable snapshot, a [`Patch`] is a mutation's
//! sealed write set, and an [`Overlay`] combines a view with unapplied patches.

use std::{
    collections::{BTreeMap, btree_map},
    ops::Bound,
    sync::Arc,
};

use bytes::Bytes;
use flower_api::features::FeatureLevel;
use serde::{Deserialize, Serialize};

use crate::error::ViewError;

use super::key::Space;

mod layers;
mod overlay;

pub use layers::Layers;
pub use overlay::Overlay;

/// Order of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Backward,
}

/// A consistent snapshot of the state.
pub trait View: Send + Sync {
    /// The value under `key`.
    ///
    /// # Errors
    /// When the disk fails.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError>;

    /// Visits the entries between the bounds in order, until `visit` returns false.
    ///
    /// # Errors
    /// When the disk fails.
    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError>;

    /// Starts the reads of keys that are about to be read, and returns whether it did. While reads
    /// find their pages in memory, it takes no key, and may be asked again after the next read.
    fn prefetch(&self, _space: Space, _keys: &mut dyn Iterator<Item = Vec<u8>>) -> bool {
        false
    }

    /// Bounds on the number of a table's rows in a partition, if the maintained totals give any.
    /// They may lack the latest writes.
    fn row_bounds(
        &self,
        _partition: &crate::data::partition::Partition,
        _table: &str,
    ) -> Option<[u64; 2]> {
        None
    }

    /// Whether this is the view of a partition other than `_`.
    fn is_named_partition(&self) -> bool {
        !self.partition().is_root()
    }

    /// The partition that this view shows.
    fn partition(&self) -> &crate::data::partition::Partition {
        const { &crate::data::partition::Partition::ROOT }
    }
}

/// One write: a value, or a deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// Table.
    pub space: Space,
    /// Key.
    pub key: Bytes,
    /// The new value; `None` for a deletion.
    pub value: Option<Bytes>,
}

/// The write set of a mutation: sorted by (space, key), each at most once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Unmeasured")]
pub struct Patch {
    writes: Vec<Write>,
    #[serde(skip)]
    size: u64,
}

/// The serialized fields of a [`Patch`].
#[derive(Deserialize)]
struct Unmeasured {
    writes: Vec<Write>,
}

impl From<Unmeasured> for Patch {
    fn from(Unmeasured { writes }: Unmeasured) -> Self {
        Self::measured(writes)
    }
}

impl Patch {
    fn measured(writes: Vec<Write>) -> Self {
        let size = writes
            .iter()
            .map(|w| (w.key.len() + w.value.as_ref().map_or(0, Bytes::len) + 2) as u64)
            .sum();
        Self { writes, size }
    }

    /// A patch of writes that are sorted by space and key, without duplicates.
    pub(crate) fn from_sorted(writes: Vec<Write>) -> Self {
        let patch = Self::measured(writes);
        debug_assert!(patch.is_well_formed());
        patch
    }

    /// The writes, sorted by (space, key).
    pub fn writes(&self) -> &[Write] {
        &self.writes
    }

    /// Whether nothing is written.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Bytes of keys and values.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The write of `key`, if any: a value or a deletion.
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Option<&Bytes>> {
        // Every call looks up metadata, which sorts first and which mutations rarely write.
        if self.writes.first()?.space > space {
            return None;
        }
        let at = self
            .writes
            .binary_search_by(|w| (w.space, &w.key[..]).cmp(&(space, key)))
            .ok()?;
        Some(self.writes[at].value.as_ref())
    }

    /// The combined effect of this patch and a later one.
    #[must_use]
    pub fn then(&self, later: &Self) -> Self {
        let mut writes = Vec::with_capacity(self.writes.len() + later.writes.len());
        let mut earlier = self.writes.iter().peekable();
        for write in &later.writes {
            let key = (write.space, &write.key);
            while let Some(before) = earlier.next_if(|w| (w.space, &w.key) < key) {
                writes.push(before.clone());
            }
            earlier.next_if(|w| (w.space, &w.key) == key);
            writes.push(write.clone());
        }
        writes.extend(earlier.cloned());
        Self::measured(writes)
    }

    /// The combined effect of a sequence of patches.
    pub fn merged(patches: &[Arc<Self>]) -> Arc<Self> {
        if let [only] = patches {
            return only.clone();
        }
        let writes = last_writes(patches).into_iter().cloned().collect();
        Arc::new(Self::measured(writes))
    }

    /// The writes of a key range.
    pub(crate) fn range(&self, space: Space, from: Bound<&[u8]>, to: Bound<&[u8]>) -> &[Write] {
        let writes = &self.writes;
        let start = writes.partition_point(|w| {
            w.space < space || w.space == space && !within(&w.key, from, Bound::Unbounded)
        });
        let inside = |w: &Write| w.space == space && within(&w.key, Bound::Unbounded, to);
        match &writes[start..] {
            rest @ [first, ..] if inside(first) => &rest[..rest.partition_point(inside)],
            _ => &[],
        }
    }

    /// Whether the writes are sorted and distinct. Checks patches from disk or peers.
    pub fn is_well_formed(&self) -> bool {
        self.writes
            .windows(2)
            .all(|w| (w[0].space, &w[0].key) < (w[1].space, &w[1].key))
    }
}

/// The last write of each key, sorted.
pub fn last_writes(patches: &[Arc<Patch>]) -> Vec<&Write> {
    let mut writes: Vec<&Write> = patches.iter().rev().flat_map(|p| p.writes()).collect();
    // The sort is stable, so the last patch's write comes first among equal keys.
    writes.sort_by(|a, b| (a.space, &a.key).cmp(&(b.space, &b.key)));
    writes.dedup_by(|a, b| a.space == b.space && a.key == b.key);
    writes
}

/// Collects writes. The last write of a key wins.
#[derive(Debug, Clone, Default)]
pub struct PatchBuilder {
    writes: BTreeMap<(Space, Bytes), Option<Bytes>>,
}

impl PatchBuilder {
    /// An empty patch.
    pub fn new() -> Self {
        Self::default()
    }
    /// Writes a value.
    pub fn put(&mut self, space: Space, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.writes.insert((space, key.into()), Some(value.into()));
    }
    /// Deletes a key.
    pub fn delete(&mut self, space: Space, key: impl Into<Bytes>) {
        self.writes.insert((space, key.into()), None);
    }
    /// Discards the write of `key`.
    pub fn forget(&mut self, space: Space, key: &[u8]) {
        self.writes.remove(&(space, Bytes::copy_from_slice(key)));
    }
    /// The write of `key`, if any: a value or a deletion.
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Option<&Bytes>> {
        if !self.may_write(space) {
            return None;
        }
        self.writes
            .get(&(space, Bytes::copy_from_slice(key)))
            .map(Option::as_ref)
    }
    /// False if `space` lies outside the written ones. It saves copying a key for the lookup.
    fn may_write(&self, space: Space) -> bool {
        let ends = self
            .writes
            .first_key_value()
            .zip(self.writes.last_key_value());
        ends.is_some_and(|((first, _), (last, _))| (first.0..=last.0).contains(&space))
    }
    /// The collected writes of a key range, in order.
    pub fn range(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> btree_map::Range<'_, (Space, Bytes), Option<Bytes>> {
        if !self.may_write(space) {
            return btree_map::Range::default();
        }
        self.writes.range(bounds(space, from, to))
    }
    /// The size that the sealed patch will have.
    pub fn size(&self) -> u64 {
        let sizes = self
            .writes
            .iter()
            .map(|((_, key), value)| (key.len() + value.as_ref().map_or(0, Bytes::len) + 2) as u64);
        sizes.sum()
    }
    /// Number of keys written.
    pub fn len(&self) -> usize {
        self.writes.len()
    }
    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }
    /// Adds later writes, which override these.
    pub fn add(&mut self, later: Self) {
        self.writes.extend(later.writes);
    }
    /// Converts the writes to an immutable patch.
    pub fn seal(self) -> Patch {
        Patch::measured(
            self.writes
                .into_iter()
                .map(|((space, key), value)| Write { space, key, value })
                .collect(),
        )
    }
}

impl From<&Patch> for PatchBuilder {
    fn from(patch: &Patch) -> Self {
        let writes = patch.writes().iter();
        Self {
            writes: writes
                .map(|w| ((w.space, w.key.clone()), w.value.clone()))
                .collect(),
        }
    }
}

type Bounds = (Bound<(Space, Bytes)>, Bound<(Space, Bytes)>);

/// Bounds of the keys of a space, in a map of all spaces.
pub(crate) fn bounds(space: Space, from: Bound<&[u8]>, to: Bound<&[u8]>) -> Bounds {
    let key = |key: &[u8]| (space, Bytes::copy_from_slice(key));
    let low = match from {
        Bound::Included(k) => Bound::Included(key(k)),
        Bound::Excluded(k) => Bound::Excluded(key(k)),
        Bound::Unbounded => Bound::Included((space, Bytes::new())),
    };
    let high = match to {
        Bound::Included(k) => Bound::Included(key(k)),
        Bound::Excluded(k) => Bound::Excluded(key(k)),
        Bound::Unbounded => match Space::from_number(space as u8 + 1) {
            Some(next) => Bound::Excluded((next, Bytes::new())),
            None => Bound::Unbounded,
        },
    };
    (low, high)
}

/// Whether the bounds are empty in a way that makes `BTreeMap::range` panic.
fn is_inverted(low: &Bound<(Space, Bytes)>, high: &Bound<(Space, Bytes)>) -> bool {
    match (low, high) {
        (Bound::Included(a), Bound::Included(b)) => a > b,
        (Bound::Included(a) | Bound::Excluded(a), Bound::Included(b) | Bound::Excluded(b)) => {
            a >= b
        }
        _ => false,
    }
}

/// Whether `key` lies between the bounds.
pub fn within(key: &[u8], from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    let above = match from {
        Bound::Included(f) => key >= f,
        Bound::Excluded(f) => key > f,
        Bound::Unbounded => true,
    };
    let below = match to {
        Bound::Included(t) => key <= t,
        Bound::Excluded(t) => key < t,
        Bound::Unbounded => true,
    };
    above && below
}

/// Scans `base` merged with `written`, which must be within the bounds and in scan order.
///
/// # Errors
/// When the base cannot be read.
pub(crate) fn scan_merged<'a>(
    base: &dyn View,
    mut written: impl Iterator<Item = (&'a [u8], Option<&'a Bytes>)>,
    space: Space,
    from: Bound<&[u8]>,
    to: Bound<&[u8]>,
    direction: Direction,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), ViewError> {
    let before = |a: &[u8], b: &[u8]| match direction {
        Direction::Forward => a < b,
        Direction::Backward => a > b,
    };
    let mut next = written.next();
    let mut going = true;
    base.scan(space, from, to, direction, &mut |key, value| {
        while let Some((k, v)) = next.filter(|(k, _)| before(k, key)) {
            next = written.next();
            if let Some(v) = v {
                going = visit(k, v);
                if !going {
                    return false;
                }
            }
        }
        match next {
            Some((k, v)) if k == key => {
                next = written.next();
                going = v.is_none_or(|v| visit(k, v));
            }
            _ => going = visit(key, value),
        }
        going
    })?;
    while going && let Some((k, v)) = next {
        next = written.next();
        if let Some(v) = v {
            going = visit(k, v);
        }
    }
    Ok(())
}

/// An in-memory view, for tests and for building a state from scratch.
#[derive(Debug, Clone, Default)]
pub struct MemoryView {
    entries: BTreeMap<(Space, Bytes), Bytes>,
}

impl MemoryView {
    /// Applies a patch.
    pub fn apply(&mut self, patch: &Patch) {
        for w in patch.writes() {
            let key = (w.space, w.key.clone());
            match &w.value {
                Some(value) => self.entries.insert(key, value.clone()),
                None => self.entries.remove(&key),
            };
        }
    }
    /// All entries, in order.
    pub fn entries(&self) -> impl Iterator<Item = (Space, &Bytes, &Bytes)> {
        self.entries
            .iter()
            .map(|((space, key), value)| (*space, key, value))
    }
}

impl View for MemoryView {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        Ok(self
            .entries
            .get(&(space, Bytes::copy_from_slice(key)))
            .cloned())
    }
    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        let (low, high) = bounds(space, from, to);
        if is_inverted(&low, &high) {
            return Ok(());
        }
        let mut found = self.entries.range((low, high));
        let mut next = || match direction {
            Direction::Forward => found.next(),
            Direction::Backward => found.next_back(),
        };
        while let Some(((_, key), value)) = next() {
            if !visit(key, value) {
                break;
            }
        }
        Ok(())
    }
}

/// The feature level that the group has reached.
///
/// # Errors
/// If the state cannot be read.
pub fn feature_level(view: &dyn View) -> Result<FeatureLevel, ViewError> {
    let record = view.get(Space::Meta, super::key::meta::FEATURE_LEVEL)?;
    FeatureLevel::decode(record.as_deref())
        .ok_or_else(|| ViewError("the feature level's record is corrupt".into()))
}
