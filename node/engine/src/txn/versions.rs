//! Versions of a transaction's write set.
//!
//! A loop over a range sees the rows as of its start, regardless of later writes. Otherwise a loop
//! that moves rows ahead would visit them again (the Halloween problem).

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    iter,
    ops::Bound,
};

use bytes::Bytes;

use crate::data::{
    key::Space,
    range::ROW_TAIL,
    view::{self, Direction, PatchBuilder},
};

/// A version of the write set, numbered within its transaction.
pub(crate) type Version = u64;

/// The current version, which includes all writes.
pub(crate) const NOW: Version = Version::MAX;

/// A key's state in the write set: unwritten, deleted, or set to a value.
type Written<T> = Option<Option<T>>;

/// A key's earlier states in ascending order, each with the last version that sees it.
type KeyHistory = Vec<(Version, Written<Bytes>)>;

/// The overwritten states that open loops can still read.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    last: Version,
    open: BTreeSet<Version>,
    past: BTreeMap<(Space, Bytes), KeyHistory>,
    bytes: u64,
}

impl Versions {
    /// Opens a version, which stays readable until it is closed.
    pub fn open(&mut self) -> Version {
        self.last += 1;
        self.open.insert(self.last);
        self.last
    }

    /// Closes a version. Closing `NOW` or an already closed version is harmless.
    pub fn close(&mut self, version: Version) {
        self.open.remove(&version);
        if self.open.is_empty() {
            self.past.clear();
            self.bytes = 0;
        }
    }

    /// Bytes of keys and values that are kept only for loops.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Frees the states that no open loop can read.
    pub fn trim(&mut self) {
        let (open, mut bytes) = (&self.open, 0);
        self.past.retain(|(_, key), known| {
            prune(known, open);
            bytes += size(key, known);
            !known.is_empty()
        });
        self.bytes = bytes;
    }

    /// Saves the state of `key` for open loops. Call it before each write.
    pub fn keep(&mut self, space: Space, key: &[u8], patch: &PatchBuilder) {
        let Some(newest) = self.open.last().copied() else {
            return;
        };
        // Ranges read only rows and index entries, and skip the cells next to rows.
        if space != Space::Index && !(space == Space::Data && key.ends_with(ROW_TAIL)) {
            return;
        }
        let known = self.past.entry((space, Bytes::copy_from_slice(key)));
        let known = known.or_default();
        if known.last().is_some_and(|(until, _)| *until >= newest) {
            return;
        }
        let before = size(key, known);
        prune(known, &self.open);
        known.push((
            newest,
            patch.get(space, key).map(|written| written.cloned()),
        ));
        self.bytes = self.bytes + size(key, known) - before;
    }

    /// A key's state in the write set at a version.
    pub fn get<'a>(
        &'a self,
        version: Version,
        space: Space,
        key: &[u8],
        patch: &'a PatchBuilder,
    ) -> Written<&'a Bytes> {
        let past = match self.past.is_empty() {
            true => None,
            false => self.past.get(&(space, Bytes::copy_from_slice(key))),
        };
        match past.and_then(|states| at(states, version)) {
            Some(written) => written,
            None => patch.get(space, key),
        }
    }

    /// The writes between the bounds at a version, in scan order. The bounds must not be inverted.
    pub fn range<'a>(
        &'a self,
        version: Version,
        patch: &'a PatchBuilder,
        space: Space,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a Bytes>)> {
        let past = (!self.past.is_empty()).then(|| self.past.range(view::bounds(space, from, to)));
        let past = ordered(past.into_iter().flatten(), direction);
        let mut past = past
            .map(move |((_, key), states)| (&key[..], at(states, version)))
            .peekable();
        let now = ordered(patch.range(space, from, to), direction);
        let mut now = now
            .map(|((_, key), value)| (&key[..], value.as_ref()))
            .peekable();
        iter::from_fn(move || {
            loop {
                let order = match (now.peek(), past.peek()) {
                    (None, None) => return None,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some((a, _)), Some((b, _))) => match direction {
                        Direction::Forward => a.cmp(b),
                        Direction::Backward => b.cmp(a),
                    },
                };
                let is = now.next_if(|_| order.is_le());
                let was = past.next_if(|_| order.is_ge());
                let found = match was {
                    Some((key, Some(written))) => written.map(|value| (key, value)),
                    _ => is,
                };
                if found.is_some() {
                    return found;
                }
            }
        })
    }
}

fn size(key: &[u8], known: &KeyHistory) -> u64 {
    let values = known.iter().map(|(_, written)| written.iter().flatten());
    let bytes = values.map(|value| key.len() + value.map(Bytes::len).sum::<usize>());
    bytes.sum::<usize>() as u64
}

/// Removes the states that no open version reads.
fn prune(known: &mut KeyHistory, open: &BTreeSet<Version>) {
    let mut from = 0;
    known.retain(|(until, _)| {
        let needed = open.range(from + 1..=*until).next().is_some();
        from = *until;
        needed
    });
}

/// A key's state at a version, if it has been overwritten since.
fn at(states: &[(Version, Written<Bytes>)], version: Version) -> Option<Written<&Bytes>> {
    let after = states.partition_point(|(until, _)| *until < version);
    let (_, written) = states.get(after)?;
    Some(written.as_ref().map(Option::as_ref))
}

fn ordered<T>(
    mut all: impl DoubleEndedIterator<Item = T>,
    direction: Direction,
) -> impl Iterator<Item = T> {
    iter::from_fn(move || match direction {
        Direction::Forward => all.next(),
        Direction::Backward => all.next_back(),
    })
}
