//! Suspends evaluations that exceed a backfill batch.
//!
//! A cell that reads more cells than one batch can evaluate is restarted in each batch, and reuses
//! the cells that earlier batches stored. Those are kept without a reader until they get one or
//! nothing is left to evaluate.

use bytes::Bytes;

use crate::data::cell::keys::KEPT;
use crate::{
    data::{cell::CellId, key::Space},
    limits::Cost,
    txn::transaction::{Result, Transaction},
};

/// The most kept cells that one batch checks for readers.
const KEPT_AT_ONCE: usize = 1_000;

/// The progress of the evaluations nested in one cell.
#[derive(Debug, Default)]
pub(super) struct NestedProgress {
    /// The batch's cost before the first of them.
    base: Option<Cost>,
    /// Cells evaluated.
    pub evaluated_cells: u64,
    /// Whether the outer cell's evaluation was suspended.
    pub cut: bool,
}

impl NestedProgress {
    /// Whether they have spent a batch's budget, given its total cost `now`. At least one cell is
    /// always evaluated, so that every batch makes progress.
    fn is_full(&mut self, now: &Cost, patch_bytes: u64, share: &Cost, patch_share: u64) -> bool {
        let base = *self.base.get_or_insert(*now);
        let over = |now: u64, base: u64, share: u64| now - base > share;
        self.evaluated_cells > 0
            && (over(now.rows_read, base.rows_read, share.rows_read)
                || over(now.bytes_read, base.bytes_read, share.bytes_read)
                || over(now.ranges, base.ranges, share.ranges)
                || over(now.cells, base.cells, share.cells)
                || over(now.gas, base.gas, share.gas)
                || patch_bytes > patch_share)
    }
}

impl Transaction {
    /// Whether to suspend the running evaluation instead of starting a nested one. The next batch
    /// restarts it and reuses the cells stored so far.
    pub(super) fn is_cut(&mut self) -> bool {
        if self.graph.frames.is_empty() || self.graph.goal.is_none() {
            return false;
        }
        let (cost, patch_bytes) = (self.cost, self.patch_bytes());
        let Some(building) = &mut self.building else {
            return false;
        };
        let (share, patch_share) = (building.share, building.patch_share);
        let within = &mut building.within;
        if !within.is_full(&cost, patch_bytes, &share, patch_share) {
            return false;
        }
        within.cut = true;
        self.graph.waiting.clear();
        self.graph.unwinding = true;
        true
    }

    /// Logs the cells that a suspended evaluation stored, which have no reader yet.
    pub(super) fn keep(&mut self) -> Result<()> {
        for id in std::mem::take(&mut self.graph.gc_candidates) {
            self.load(&id)?;
            if self.record(&id).is_some() {
                let key = self.note_key(KEPT, id.as_bytes());
                self.patch.put(Space::Readers, key, Bytes::new());
            }
        }
        Ok(())
    }

    /// Collects the kept cells that never got a reader. Returns false if there are too many for one
    /// batch.
    pub(super) fn collect_kept(&mut self) -> Result<bool> {
        match &mut self.building {
            Some(building) if !building.kept_checked => building.kept_checked = true,
            _ => return Ok(true),
        }
        let kept = self.take_logged(KEPT, KEPT_AT_ONCE)?;
        for (key, _) in &kept.found {
            if let Some(id) = CellId::from_bytes(key) {
                self.load(&id)?;
                self.graph.gc_candidates.insert(id);
            }
        }
        self.collect()?;
        Ok(kept.end)
    }
}
