//! Evaluates cells as a state machine: each step gives the host an outcome, or a function to run
//! first.
//!
//! Running evaluations form a stack of frames. When it gets too deep, it is unwound and the
//! innermost cell is evaluated first on an empty stack, so long dependency chains need no deep
//! native stack.

use std::sync::Arc;

use flower_api::{
    limits,
    manifest::{Derived, FieldType, Materialize, OnError},
    plain,
};

use super::{frame::Frame, graph::Waiting};
use crate::{
    data::{
        cell::{Cell, CellId, CellOutcome, Failed, target},
        record,
        types::{self, Errors},
    },
    limits::setting,
    problem,
    txn::transaction::{DbError, Result, Transaction},
};

/// The maximum nesting depth of evaluations.
const NESTED: usize = 8;

/// The host's next action.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HostAction {
    /// Return this JSON value to the script.
    Value(String),
    /// Throw this JSON error.
    Throw(String),
    /// Run this derived value's function with this JSON key, report its result, and repeat the
    /// request.
    Evaluate(String, String),
    /// Abort the running function; it will be restarted later.
    Unwind,
    /// There is nothing left to do.
    Done,
}

/// The result of a derived function.
#[derive(Debug)]
pub(crate) enum FunctionResult<'a> {
    /// The return value, as JSON.
    Value(&'a str),
    Undefined,
    /// The exception, as JSON.
    Thrown(&'a str),
    /// It exceeded the gas limit for one cell.
    Gas,
    /// It exceeded the stack limit for one evaluation, which does not depend on the caller.
    Stack,
}

impl Transaction {
    /// Reads the cell of derived value `name` for a key given as JSON.
    pub(crate) fn cell(&mut self, name: &str, key: &str) -> Result<HostAction> {
        if self.graph.frames.is_empty() {
            // The read comes from a handler.
            self.graph.goal = None;
        }
        match self.find_cell(name, key) {
            Err(error) => self.defer(error),
            found => found,
        }
    }

    fn find_cell(&mut self, name: &str, key: &str) -> Result<HostAction> {
        let deployment = Arc::clone(&self.deployment);
        let declared = Self::derived(&deployment, name)?;
        let id = CellId::new(name, declared, key)?;
        if let Some(step) = self.unfinished()? {
            return Ok(step);
        }
        self.check_cycle(&id, &[])?;
        self.mark_changes()?;
        self.load(&id)?;
        let from_handler = self.graph.frames.is_empty();
        if from_handler && self.writable && declared.materialize == Materialize::Always {
            self.set_root(&id, true)?;
            self.graph.hollow.insert(id.clone());
        }
        if self.record(&id).is_some() {
            if let Some(below) = self.dirty_below(&id)? {
                return self.begin(below, true);
            }
            let outcome = self.record(&id).map(|cell| cell.outcome.clone());
            return match outcome {
                Some(outcome) => self.deliver(&id, declared, &outcome),
                None => Ok(HostAction::Done),
            };
        }
        let stored = match self.graph.frames.last() {
            Some(frame) => frame.stored,
            None => false,
        };
        let stored = stored || self.graph.cells.get(&id).is_some_and(|state| state.rooted);
        if !stored && let Some(outcome) = self.graph.memo.get(&id).cloned() {
            return self.deliver(&id, declared, &outcome);
        }
        self.begin(id, stored)
    }

    /// The step that takes priority, if any: unwinding, or the cell that aborted evaluations wait
    /// for.
    pub(super) fn unfinished(&mut self) -> Result<Option<HostAction>> {
        if self.graph.unwinding {
            return Ok(Some(HostAction::Unwind));
        }
        match self.graph.waiting.last() {
            Some(waiting) if self.graph.frames.is_empty() => {
                let (cell, stored) = (waiting.cell.clone(), waiting.stored);
                self.begin(cell, stored).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn deliver(
        &mut self,
        id: &CellId,
        declared: &Derived,
        outcome: &CellOutcome,
    ) -> Result<HostAction> {
        // Only stored readers use this, and their dependencies are stored too.
        let present = self.record(id).is_some_and(|cell| !cell.hollow);
        match self.graph.frames.last_mut() {
            Some(frame) => frame.cell(id, present),
            None if outcome.failed && self.writable && declared.on_error == OnError::Reject => {
                return Err(self.rejection(id, declared, outcome).into());
            }
            None => {}
        }
        if !outcome.failed {
            return Ok(HostAction::Value(outcome.json.clone()));
        }
        // Serializing these types cannot fail.
        let error = serde_json::to_string(&outcome.thrown(id, declared)).unwrap_or_default();
        Ok(HostAction::Throw(error))
    }

    /// The error of a mutation that a failed cell rejects.
    pub(super) fn rejection(
        &mut self,
        id: &CellId,
        declared: &Derived,
        outcome: &CellOutcome,
    ) -> crate::CallError {
        let message = outcome.message(id, declared);
        match outcome.fault() {
            None => problem::derived_rejected(message, None),
            fault => problem::derived_rejected(self.disclose(message), fault),
        }
    }

    /// The cells whose evaluation is in progress, outermost first.
    fn chain(&self) -> impl Iterator<Item = &CellId> {
        let waiting = self.graph.waiting.iter().flat_map(|w| &w.path);
        waiting.chain(self.graph.frames.iter().map(|frame| &frame.cell))
    }

    /// Fails if `id` is being evaluated or is on `path`, which leads to it from the running cell.
    /// Stored cells form a cycle only in a state that another leader changed concurrently, but the
    /// traversal must terminate even then.
    fn check_cycle(&mut self, id: &CellId, path: &[CellId]) -> Result<()> {
        let Some(at) = self.chain().chain(path).position(|cell| cell == id) else {
            return Ok(());
        };
        let mut cycle: Vec<CellId> = self.chain().chain(path).skip(at).cloned().collect();
        cycle.push(id.clone());
        Err(problem::derived_cycle(&self.shown_path(&cycle)).into())
    }

    /// The first dirty cell among `top` and its transitive dependencies; `None` if `top` is up to
    /// date. Dependencies are visited in read order, because an earlier read can determine the
    /// later ones.
    pub(super) fn dirty_below(&mut self, top: &CellId) -> Result<Option<CellId>> {
        let Some(lowest) = self.graph.lowest_dirty() else {
            return Ok(None);
        };
        let mut path: Vec<(CellId, std::vec::IntoIter<CellId>)> = Vec::new();
        let mut next = Some(top.clone());
        loop {
            if let Some(id) = next.take() {
                let above: Vec<CellId> = path.iter().map(|(cell, _)| cell.clone()).collect();
                self.check_cycle(&id, &above)?;
                self.load(&id)?;
                let height = self.height(&id);
                if self.graph.dirty.contains(&(height, id.clone())) {
                    return Ok(Some(id));
                }
                if height > lowest && !self.graph.clean.contains(&id) {
                    let deps = self.record(&id).map(|cell| cell.deps.clone());
                    let deps = deps.unwrap_or_default();
                    let below: Vec<CellId> =
                        deps.iter().filter_map(|d| target::as_cell(d)).collect();
                    path.push((id, below.into_iter()));
                }
            }
            match path.last_mut() {
                None => return Ok(None),
                Some((_, below)) => next = below.next(),
            }
            if next.is_none()
                && let Some((done, _)) = path.pop()
            {
                self.graph.clean.insert(done);
            }
        }
    }

    /// Starts an evaluation, or unwinds the stack first if it is too deep.
    pub(super) fn begin(&mut self, cell: CellId, stored: bool) -> Result<HostAction> {
        if self.is_cut() {
            return Ok(HostAction::Unwind);
        }
        let nested = self.graph.frames.len();
        if nested >= NESTED || (nested > 0 && self.graph.low) {
            self.give_up(cell, stored);
            return Ok(HostAction::Unwind);
        }
        let depth = self.chain().count() + 1;
        if depth > limits::HEIGHT {
            let mut path: Vec<CellId> = self.chain().cloned().collect();
            path.push(cell);
            let path = self.shown_path(&path);
            return Err(problem::derived_depth(limits::HEIGHT, &path).into());
        }
        let deployment = Arc::clone(&self.deployment);
        let key = cell.key_json(Self::derived(&deployment, cell.name())?);
        let name = cell.name().to_owned();
        // Push the frame before charging for it, so that a budget error names the cell.
        self.graph.frames.push(Frame::new(cell, stored));
        self.cost.cells += 1;
        if self.cost.cells > self.limits.cells {
            let what = "evaluations of derived values";
            return Err(
                problem::budget(&self.limits, what, self.limits.cells, setting::CELLS).into(),
            );
        }
        Ok(HostAction::Evaluate(name, key))
    }

    fn give_up(&mut self, cell: CellId, stored: bool) {
        let path = self.graph.frames.iter().map(|f| f.cell.clone()).collect();
        self.graph.waiting.push(Waiting { cell, stored, path });
        self.graph.unwinding = true;
    }

    /// Records the running function's result. Returns whether its caller must be unwound too.
    pub(crate) fn leave(&mut self, ended: FunctionResult) -> Result<bool> {
        let Some(frame) = self.graph.frames.pop() else {
            return Err(DbError::Wrong("no derived value is being evaluated".into()));
        };
        let outer = !self.graph.frames.is_empty();
        if self.graph.unwinding {
            self.graph.unwinding = outer;
            return Ok(outer);
        }
        let deployment = Arc::clone(&self.deployment);
        let declared = Self::derived(&deployment, frame.cell.name())?;
        let outcome = self.outcome_of(frame.cell.name(), declared, ended);
        let id = frame.cell.clone();
        if frame.stored {
            let outcome = self.indexable(&id, declared, outcome);
            self.settle_cell(frame, declared, outcome)?;
        } else {
            self.graph.memo.insert(id.clone(), outcome);
        }
        if self.graph.frames.is_empty() && self.graph.waiting.last().is_some_and(|w| w.cell == id) {
            self.graph.waiting.pop();
        }
        Ok(false)
    }

    /// Validates a function's result and converts it to an outcome.
    fn outcome_of(&self, name: &str, declared: &Derived, ended: FunctionResult) -> CellOutcome {
        let unfit = |why: String| {
            CellOutcome::error(format!(
                "{name}: the result does not match the declared type: {why}"
            ))
        };
        let (json, most) = match ended {
            FunctionResult::Value(json) => (json, self.limits.record_bytes),
            FunctionResult::Undefined if matches!(declared.value, FieldType::Optional { .. }) => {
                return CellOutcome::value("null");
            }
            FunctionResult::Undefined if declared.value.default_value().is_some() => {
                ("null", self.limits.record_bytes)
            }
            FunctionResult::Undefined => {
                let why = format!("must be {}, not undefined", types::name(&declared.value));
                return unfit(why);
            }
            FunctionResult::Thrown(json) => return self.thrown_outcome(json),
            FunctionResult::Gas => {
                let (share, setting) = (self.limits.cell_gas(), setting::GAS);
                return CellOutcome::error(format!(
                    "the function ran out of gas (limit {share}, a tenth of {setting})"
                ));
            }
            FunctionResult::Stack => {
                let most = self.limits.stack_bytes;
                return CellOutcome::error(format!(
                    "stack overflow (fixed limit of {most} bytes); reduce the depth of recursion"
                ));
            }
        };
        let bytes = json.len() as u64;
        if bytes > most {
            let setting = setting::RECORD;
            return CellOutcome::error(format!(
                "{name}: its value has {bytes} bytes; the limit is {most} ({setting})"
            ));
        }
        let json = &*record::well_formed(std::borrow::Cow::Borrowed(json));
        let mut value = match plain::value(json) {
            Ok(value) => value,
            Err(error) => return unfit(error.to_string()),
        };
        let mut errors = Errors::default();
        let converted = types::normalize(&declared.value, &mut value);
        types::check(&declared.value, &value, "", &mut errors);
        match (errors.0.is_empty(), converted) {
            (true, false) => CellOutcome::value(json),
            (true, true) => CellOutcome::value(&value.to_string()),
            (false, _) => unfit(errors.text()),
        }
    }

    fn thrown_outcome(&self, json: &str) -> CellOutcome {
        let (bytes, most) = (json.len() as u64, self.limits.record_bytes);
        let thrown: Failed =
            serde_json::from_str(&record::whole(json)).unwrap_or_else(|e| Failed {
                name: "Error".into(),
                message: format!("the thrown value cannot be represented as JSON: {e}"),
                ..Failed::default()
            });
        if thrown.data.is_some() && bytes > most {
            let setting = setting::RECORD;
            return CellOutcome::error(format!(
                "the function threw a fault of {bytes} bytes; the limit is {most} ({setting})"
            ));
        }
        CellOutcome::failed(thrown)
    }

    /// Stores a cell's new outcome and dependencies, and invalidates its readers.
    fn settle_cell(
        &mut self,
        frame: Frame,
        declared: &Derived,
        outcome: CellOutcome,
    ) -> Result<()> {
        let (id, empty) = (frame.cell.clone(), frame.empty);
        let deps = frame.targets();
        self.load(&id)?;
        let height = self.height_over(&deps)?;
        let Some(state) = self.graph.cells.get_mut(&id) else {
            return Ok(());
        };
        let old = state.record.take();
        let old_height = old.as_ref().map_or(0, |cell| cell.height);
        let root = old.as_ref().map_or(state.rooted, |cell| cell.root);
        state.record = Some(Cell {
            root,
            hollow: empty,
            height,
            deps: deps.clone(),
            outcome: outcome.clone(),
        });
        self.graph.dirty.remove(&(old_height, id.clone()));
        self.check_height(&id, height)?;
        self.built(&id, outcome.failed);
        if !root {
            self.graph.gc_candidates.insert(id.clone());
        } else if empty && declared.materialize == Materialize::Always {
            self.graph.hollow.insert(id.clone());
        }
        // A backfill has its own rule for failed cells.
        let guards_index =
            self.building.is_none() && self.index_guards.iter().any(|name| name == id.name());
        if declared.on_error == OnError::Reject || guards_index {
            self.graph.strict.insert(id.clone());
        }
        let before = old.as_ref().map(|cell| &cell.outcome);
        let old_deps = old.as_ref().map_or(&[][..], |cell| &cell.deps);
        self.relink(&id, old_deps, &deps)?;
        self.index_value(&id, before, Some(&outcome))?;
        self.store(&id)?;
        if let Some(old) = &old {
            // Readers depend on whether the cell is hollow as well as on its outcome.
            if before != Some(&outcome) || old.hollow != empty {
                for reader in self.readers(&target::cell(&id))? {
                    self.mark(reader)?;
                }
            }
            if old_height != height {
                self.raise_readers(&id, old_height)?;
            }
        }
        Ok(())
    }
}
