//! The stored bytes of the partitions in a view.

use std::sync::Arc;

use flower_engine::{
    Patch, ViewError,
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
        self.sizes.of(partition, totals.iter().sum())
    }

    /// The named partitions that hold data, with their [bytes](Self::committed_bytes_of).
    pub fn committed_sizes(&self) -> impl Iterator<Item = (&Partition, u64)> {
        self.sizes.iter()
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
        self.sizes.is_complete()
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
