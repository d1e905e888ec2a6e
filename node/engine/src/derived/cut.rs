//! Evaluations that a page of a build leaves in the middle: a cell that reads more others than
//! a page evaluates is run again by each page, and reads those that the pages before have come
//! to. Those are kept without a reader until there is one, or nothing left to evaluate.

use bytes::Bytes;

use super::{build::KEPT, cell::CellId};
use crate::{
    data::key::Space,
    limits::Cost,
    txn::transaction::{Result, Transaction},
};

/// Cells without a reader that one page looks at again.
const KEPT_AT_ONCE: usize = 1_000;

/// What a page's evaluations within one cell come to.
#[derive(Debug, Default)]
pub(super) struct Within {
    /// What the page had used before the first of them.
    base: Option<Cost>,
    /// Cells evaluated.
    pub came_to: u64,
    /// The cell was left in the middle.
    pub cut: bool,
}

impl Within {
    /// Whether they have used up a page's share, `now` being what the page has used. They come
    /// to one cell at least, so that the next page has less to do.
    fn is_full(&mut self, now: &Cost, patch_bytes: u64, share: &Cost, patch_share: u64) -> bool {
        let base = *self.base.get_or_insert(*now);
        let over = |now: u64, base: u64, share: u64| now - base > share;
        self.came_to > 0
            && (over(now.rows_read, base.rows_read, share.rows_read)
                || over(now.bytes_read, base.bytes_read, share.bytes_read)
                || over(now.ranges, base.ranges, share.ranges)
                || over(now.cells, base.cells, share.cells)
                || over(now.gas, base.gas, share.gas)
                || patch_bytes > patch_share)
    }
}

impl Transaction {
    /// Whether the evaluation that runs is to be left before it begins another within it: it
    /// goes on in the next page, where those that it has come to are read.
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

    /// Notes the cells that an evaluation has come to before it was cut: nothing reads them yet.
    pub(super) fn keep(&mut self) -> Result<()> {
        for id in std::mem::take(&mut self.graph.doubtful) {
            self.load(&id)?;
            if self.record(&id).is_some() {
                let key = self.note_key(KEPT, id.as_bytes());
                self.patch.put(Space::Readers, key, Bytes::new());
            }
        }
        Ok(())
    }

    /// Collects those of the cells left by evaluations that were cut that nothing came to read.
    /// False when there are more than one page looks at.
    pub(super) fn judge_kept(&mut self) -> Result<bool> {
        match &mut self.building {
            Some(building) if !building.judged => building.judged = true,
            _ => return Ok(true),
        }
        let kept = self.noted(KEPT, KEPT_AT_ONCE)?;
        for (key, _) in &kept.found {
            if let Some(id) = CellId::from_bytes(key) {
                self.load(&id)?;
                self.graph.doubtful.insert(id);
            }
        }
        self.collect()?;
        Ok(kept.end)
    }
}
