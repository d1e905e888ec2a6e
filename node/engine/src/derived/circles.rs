//! Circles in a build. A page puts off the cells that met one until nothing else is left to
//! evaluate: a mutation may open the circle, or nothing may read the cell in the end. Then they
//! are decided about one by one, and each page gets further with that: only a circle that a
//! root leads to over the rows of now ends the build.

use std::collections::BTreeSet;

use super::{cell::CellId, target};
use crate::txn::transaction::{Result, Transaction};

impl Transaction {
    /// Decides about a cell that was put off, when nothing else is dirty: lets it be evaluated,
    /// or removes it. False when there is none.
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
        // What lies between may be outdated: a root that read the cell once may not do so any
        // more. The first dirty cell that it comes to is read whatever the others come to. The
        // choice rests on nothing but what is stored, or pages of one evaluation each would
        // take turns among the cells of a circle, and never come to its end.
        let first = self.dirty_below(&root)?.unwrap_or(id);
        match self.graph.deferred.remove(&first) {
            Some(Some(error)) => Err(error.into()),
            _ => Ok(true),
        }
    }

    /// A root for which the cell is stored, or that it is itself. When there is none, it is
    /// removed with all that reads it.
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
