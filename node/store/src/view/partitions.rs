//! The stored bytes of the partitions in a view, and of its tables, indexes and derived values.

use std::sync::Arc;

use flower_api::report::parts::{Part, PartKind, Parts};
use flower_engine::{
    Patch, Space, ViewError,
    data::parts::{PartSizes, Tenants},
    partition::{Partition, quota::COUNTED},
};

use super::{StateView, Stored};
use crate::sizes::Sizes;

/// The argument of [`State::finish_measurement`](crate::State::finish_measurement).
pub struct Measurement {
    of: Arc<Stored>,
    sizes: Arc<Sizes>,
}

impl StateView {
    /// The bytes of a partition's rows, index entries and cells without the write buffer: an
    /// estimate that reads nothing. `None` until the state [is measured](Self::is_measured).
    pub fn committed_bytes_of(&self, partition: &Partition) -> Option<u64> {
        let totals = COUNTED.map(|space| self.metadata.totals.bytes_in(space));
        self.sizes.partitions.of(partition, totals.iter().sum())
    }

    /// The named partitions that hold data, with their [bytes](Self::committed_bytes_of).
    pub fn committed_sizes(&self) -> impl Iterator<Item = (&Partition, u64)> {
        self.sizes.partitions.iter()
    }

    /// The exact bytes once `pending` is applied too. It looks up the partition's buffered keys.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn bytes_of(
        &self,
        partition: &Partition,
        pending: &[Arc<Patch>],
    ) -> Result<Option<u64>, ViewError> {
        let Some(committed) = self.committed_bytes_of(partition) else {
            return Ok(None);
        };
        let growth = partition.growth(&*self.stored, &[self.buffered(), pending].concat())?;
        Ok(Some(committed.saturating_add_signed(growth)))
    }

    /// An upper bound of [`Self::bytes_of`] that reads nothing.
    pub fn max_bytes_of(&self, partition: &Partition, pending: &[Arc<Patch>]) -> Option<u64> {
        let committed = self.committed_bytes_of(partition)?;
        Some(committed + partition.max_growth(self.buffered()) + partition.max_growth(pending))
    }

    /// Whether the sizes of the partitions are known.
    pub fn is_measured(&self) -> bool {
        self.sizes.partitions.next.is_at_end()
    }

    /// The committed sizes of the tables, indexes and derived values, once they are measured.
    pub fn part_sizes(&self) -> Option<&PartSizes> {
        let parts = &self.sizes.parts;
        parts.next.is_at_end().then_some(&parts.sizes)
    }

    /// Those sizes with the receipts and the metadata, which add up to the committed bytes.
    pub fn parts(&self) -> Option<Parts> {
        let totals = &self.metadata.totals;
        let whole = |kind, rows, spaces: [Space; 2]| Part {
            kind,
            name: String::new(),
            rows,
            bytes: spaces.map(|space| totals.bytes_in(space)).iter().sum(),
        };
        let receipts = [Space::Receipts, Space::ReceiptsByAge];
        let others = [
            whole(PartKind::Receipts, totals.records_in(receipts[0]), receipts),
            whole(PartKind::Metadata, 0, [Space::Meta, Space::Deploy]),
        ];
        let Parts(parts) = self.part_sizes()?.parts(Tenants::All);
        Some(parts.into_iter().chain(others).collect())
    }

    /// A named partition has at least the rows that the others' bytes leave, at their average size.
    pub(super) fn rows_in(&self, partition: &Partition, table: &str) -> Option<[u64; 2]> {
        let sizes = self.part_sizes()?;
        if partition.is_root() {
            return Some([sizes.table(Tenants::Root, table).rows as u64; 2]);
        }
        let all = sizes.table(Tenants::Named, table);
        let others = self
            .committed_sizes()
            .filter(|(name, _)| *name != partition);
        let others: u64 = others.map(|(_, bytes)| bytes).sum();
        let share = 1.0 - others as f64 / all.bytes.max(1) as f64;
        (self.is_measured()).then_some([(all.rows as f64 * share) as u64, all.rows as u64])
    }

    /// Measures a further part of the state, of bounded size.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn measure(&self) -> Result<Measurement, ViewError> {
        Ok(Measurement {
            of: self.stored.clone(),
            sizes: Arc::new(self.sizes.step(&*self.stored)?),
        })
    }

    /// This view with a measurement; `None` if that was made before the last commit.
    pub(crate) fn measured(&self, Measurement { of, sizes }: Measurement) -> Option<Self> {
        Arc::ptr_eq(&of, &self.stored).then(|| Self {
            sizes,
            ..self.with_patches([], &self.metadata, None)
        })
    }

    pub(crate) fn sizes(&self) -> &Arc<Sizes> {
        &self.sizes
    }
}
