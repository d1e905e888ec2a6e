//! Receives one partition of a snapshot, so that reading it needs no room for the others.

use flower_engine::{
    Space,
    partition::{Partition, owner_of},
};

use super::Receiving;
use crate::view::Totals;

/// The part of a snapshot that is stored.
pub(super) struct Selection {
    partition: Partition,
    /// The sums over all records of the snapshot, by which it is verified.
    pub received: Totals,
}

impl Selection {
    /// Whether a record is the partition's, or metadata or a bundle of the group.
    pub fn includes(&self, space: Space, key: &[u8]) -> bool {
        match owner_of(space, key) {
            Some((name, _)) => name == self.partition.name(),
            None => matches!(space, Space::Meta | Space::Deploy),
        }
    }

    /// Counts the records, and returns those to store.
    pub fn select<'a>(
        &mut self,
        space: Space,
        rows: &[(&'a [u8], &'a [u8])],
    ) -> super::Entries<'a> {
        for (key, value) in rows {
            self.received.add(space, key, value);
        }
        let rows = rows.iter().copied();
        rows.filter(|(key, _)| self.includes(space, key)).collect()
    }
}

impl Receiving {
    /// Stores only a named partition and the group's metadata, also of the replayed log. The whole
    /// snapshot is still verified. It must have plain records, and can be read but not installed.
    #[must_use]
    pub fn selecting(mut self, partition: Partition) -> Self {
        self.selection = Some(Selection {
            partition,
            received: Totals::default(),
        });
        self
    }

    /// The sums over the stored records or, with a selection, over all of the snapshot.
    pub(super) fn received(&self) -> &Totals {
        let selection = self.selection.as_ref();
        selection.map_or(&self.totals, |selection| &selection.received)
    }
}
