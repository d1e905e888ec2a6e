//! Dependency cycles during a backfill.
//!
//! A batch defers cells that hit a cycle until nothing else is dirty, because a mutation may break
//! the cycle or the cell may lose its readers. It then resolves them one at a time, so every batch
//! makes progress. Only a cycle reachable from a root over the current rows fails the backfill.

use std::collections::BTreeSet;

use crate::{
    data::cell::{CellId, target},
    txn::transaction::{Result, Transaction},
};

impl Transaction {
    /// Resolves one deferred cell by scheduling or removing it. Call only when nothing else is
    /// dirty. Returns false if no cell is deferred.
    pub(super) fn decide_deferred(&mut self) -> Result<bool> {
        let graph = &self.graph;
        let mut dirty = graph.dirty.iter().map(|(_, id)| id);
        let found = dirty.find(|id| graph.deferred.contains_key(*id));
        let Some(id) = found.cloned() else {
            return Ok(false);
        };
        let Some(root) = self.root_above(&id)? else {
            return Ok(true);
        };
        // The path from the root may be stale, so the root may no longer read this cell. Its first
        // dirty dependency, however, is read regardless of the others' values. The choice must
        // depend only on stored state; otherwise single-evaluation batches would rotate through a
        // cycle's cells forever.
        let first = self.dirty_below(&root)?.unwrap_or(id);
        match self.graph.deferred.remove(&first) {
            Some(Some(error)) => Err(error.into()),
            _ => Ok(true),
        }
    }

    /// Finds a root that depends on the cell, or the cell itself if it is a root. If there is none,
    /// removes the cell and all its readers.
    fn root_above(&mut self, id: &CellId) -> Result<Option<CellId>> {
        let (mut seen, mut next) = (BTreeSet::new(), vec![id.clone()]);
        while let Some(id) = next.pop() {
            if !seen.insert(id.clone()) {
                continue;
            }
            self.load(&id)?;
            if self.is_root(&id) {
                return Ok(Some(id));
            }
            next.extend(self.readers(&target::cell(&id))?);
        }
        for id in &seen {
            self.remove(id)?;
        }
        self.collect()?;
        Ok(None)
    }
}
