//! A view of a single partition.

use std::{
    ops::{Bound, Deref},
    sync::Arc,
};

use bytes::Bytes;

use super::keys::{ROOT_START, is_metadata};
use crate::{
    Direction, Space, View, ViewError,
    data::{key::Key, partition::Partition},
};

struct Scoped<G> {
    partition: Partition,
    group: G,
}

impl Partition {
    /// This partition's part of a group's state, under the keys of `_`. No scan leaves it.
    ///
    /// A scan of a named partition's receipts uses stored keys. It also visits the other
    /// keys in the shard, with empty values, so that the caller can limit its work.
    pub fn view(&self, group: Arc<dyn View>) -> Arc<dyn View> {
        Arc::new(Scoped {
            partition: self.clone(),
            group,
        })
    }

    /// Like [`Self::view`], for a borrowed state.
    pub fn within<'a>(&self, group: &'a dyn View) -> impl View + use<'a> {
        Scoped {
            partition: self.clone(),
            group,
        }
    }
}

impl<G: Deref<Target: View> + Send + Sync> View for Scoped<G> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let stored = self.partition.key(space, key);
        self.group.get(space, stored.as_deref().unwrap_or(key))
    }

    fn row_bounds(&self, partition: &Partition, table: &str) -> Option<[u64; 2]> {
        self.group.row_bounds(partition, table)
    }

    fn prefetch(&self, space: Space, keys: &mut dyn Iterator<Item = Vec<u8>>) -> bool {
        let stored = |key: Vec<u8>| match self.partition.key(space, &key) {
            Some(stored) => stored.to_vec(),
            None => key,
        };
        self.group.prefetch(space, &mut keys.map(stored))
    }

    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        let Self { partition, group } = self;
        // Receipts expire for the whole group at once.
        if space == Space::ReceiptsByAge || (partition.is_root() && is_metadata(space)) {
            return group.scan(space, from, to, direction, visit);
        }
        if space == Space::Receipts && !partition.is_root() {
            let [start, end] = partition.range(space);
            let (from, to) = (or_else(from, &start), or_else(to, &end));
            return group.scan(space, from, to, direction, &mut |key, value| {
                visit(
                    key,
                    if partition.owns(space, key) {
                        value
                    } else {
                        b""
                    },
                )
            });
        }
        let from = match from {
            Bound::Unbounded => Bound::Included(partition.bound(space, b"")),
            bound => bound.map(|key| partition.bound(space, key)),
        };
        let to = match to {
            Bound::Unbounded => Bound::Excluded(partition.end(space)),
            bound => bound.map(|key| partition.bound(space, key)),
        };
        let [from, to] = [&from, &to].map(|bound| bound.as_ref().map(|key| &key[..]));
        if partition.is_root() {
            return group.scan(space, from, to, direction, visit);
        }
        let (prefix, skip) = match is_metadata(space) {
            true => (&b""[..], partition.name().len() + 2),
            false => (ROOT_START, partition.name().len() + 1),
        };
        let mut key = Key::new();
        group.scan(space, from, to, direction, &mut |stored, value| {
            key.clear();
            key.extend_from_slice_copy(prefix);
            key.extend_from_slice_copy(&stored[skip..]);
            visit(&key, value)
        })
    }

    fn partition(&self) -> &Partition {
        &self.partition
    }
}

fn or_else<'a>(bound: Bound<&'a [u8]>, limit: &'a [u8]) -> Bound<&'a [u8]> {
    match bound {
        Bound::Unbounded => Bound::Excluded(limit),
        bound => bound,
    }
}
