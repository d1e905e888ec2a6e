//! Maintenance: re-evaluates dirty cells by ascending height and collects unreachable ones. A cycle
//! fails the call only if it remains at the end, because its cells may be about to lose their last
//! reader.

use flower_api::wire::code;

use super::evaluate::HostAction;
use crate::{
    data::cell::CellId,
    error::CallError,
    txn::transaction::{DbError, Result, Transaction},
};

impl Transaction {
    /// Selects the next dirty cell, or collects garbage if there is none. `last` means that the
    /// handler has returned, so `onError: "reject"` is enforced.
    pub(crate) fn next_dirty(&mut self, last: bool) -> Result<HostAction> {
        debug_assert!(
            !last || !self.graph.evaluating(),
            "the handler returned while a derived value was still being evaluated"
        );
        if !self.writable || self.graph.evaluating() {
            return Ok(HostAction::Done);
        }
        if let Some(step) = self.unfinished()? {
            return Ok(step);
        }
        self.mark_changes()?;
        while let Some(id) = self.lowest_dirty() {
            if self.is_needed(&id)? {
                self.graph.goal = Some(id.clone());
                return self.begin(id, true);
            }
            self.remove(&id)?;
        }
        self.collect()?;
        // This comes first, because a root above a deferred cell may only seem hollow.
        self.deferred()?;
        if last {
            self.drop_hollow()?;
            self.collect()?;
            self.rejected()?;
        }
        Ok(HostAction::Done)
    }

    pub(super) fn lowest_dirty(&self) -> Option<CellId> {
        let waiting = self.graph.dirty.iter().map(|(_, id)| id);
        let mut ready = waiting.filter(|id| !self.graph.deferred.contains_key(*id));
        ready.next().cloned()
    }

    /// On a cycle, defers the cell being maintained until all others are up to date. Other errors
    /// pass through.
    pub(super) fn defer(&mut self, error: DbError) -> Result<HostAction> {
        match error {
            DbError::Stop(error) if is_cycle(&error) => {
                let Some(goal) = self.graph.goal.take() else {
                    return Err(DbError::Stop(error));
                };
                self.graph.deferred.insert(goal, Some(*error));
                self.graph.waiting.clear();
                self.graph.unwinding = true;
                Ok(HostAction::Unwind)
            }
            // The function may catch the error and continue, so keep the goal.
            error => Err(error),
        }
    }

    /// Fails the call if a deferred cell is still needed.
    fn deferred(&mut self) -> Result<()> {
        let dirty = &self.graph.dirty;
        let is_dirty = |id: &CellId| dirty.iter().any(|(_, other)| other == id);
        let deferred = std::mem::take(&mut self.graph.deferred);
        let mut left = deferred.into_iter().filter(|(id, _)| is_dirty(id));
        match left.find_map(|(_, error)| error) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }
}

fn is_cycle(error: &CallError) -> bool {
    matches!(error, CallError::Refused(problem) if problem.code == code::DERIVED_CYCLE)
}
