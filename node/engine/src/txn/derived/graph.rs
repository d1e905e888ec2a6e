//! The part of the dependency graph that one call touches. Loads and stores cells, marks them
//! dirty, and garbage-collects the unreachable ones. It is discarded when the call ends.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flower_api::manifest::{Derived, Materialize};

use super::frame::Frame;
use crate::{
    data::{
        cell::{
            Cell, CellId, CellOutcome, same_body,
            target::{self, IndexName},
        },
        key::Space,
        range::KeyRange,
        view::Direction,
    },
    deploy::is_injected,
    error::{CallError, ViewError},
    txn::transaction::{DbError, Result, Transaction},
};

/// A cell that the call has loaded.
#[derive(Debug, Default)]
pub(super) struct State {
    /// `None` if the cell is not stored.
    pub record: Option<Cell>,
    /// The encoded record in the view, before this call.
    before: Option<Bytes>,
    /// Whether a new cell becomes a root once it is stored.
    pub rooted: bool,
}

impl State {
    pub fn height(&self) -> u8 {
        self.record.as_ref().map_or(0, |cell| cell.height)
    }
}

/// Evaluations that were unwound, and restart once `cell` has been evaluated.
#[derive(Debug)]
pub(super) struct Waiting {
    pub cell: CellId,
    pub stored: bool,
    /// The unwound cells, outermost first.
    pub path: Vec<CellId>,
}

/// The state of derived values during one call.
#[derive(Debug, Default)]
pub(crate) struct Graph {
    pub(super) cells: BTreeMap<CellId, State>,
    /// Invalidated and new cells, by height.
    pub(super) dirty: BTreeSet<(u8, CellId)>,
    /// Cells that may have lost their last reader or root.
    pub(super) gc_candidates: BTreeSet<CellId>,
    /// The running evaluations, outermost first.
    pub(super) frames: Vec<Frame>,
    pub(super) waiting: Vec<Waiting>,
    /// Whether all running evaluations are being unwound.
    pub(super) unwinding: bool,
    /// Whether the thread has too little stack for another nested evaluation.
    pub(super) low: bool,
    /// The cell that maintenance evaluates.
    pub(super) goal: Option<CellId>,
    /// Cells that hit a cycle during maintenance, with the error. It is `None` if that happened in
    /// an earlier backfill batch.
    pub(super) deferred: BTreeMap<CellId, Option<CallError>>,
    /// Outcomes of cells that are not stored, until the next write.
    pub(super) memo: BTreeMap<CellId, CellOutcome>,
    /// Cells with no dirty transitive dependency.
    pub(super) clean: BTreeSet<CellId>,
    /// `always` roots that may be hollow: a handler read them, or their evaluation found nothing.
    pub(super) hollow: BTreeSet<CellId>,
    /// Stored cells with `onError: "reject"` that this call evaluated.
    pub(super) strict: BTreeSet<CellId>,
    /// The keys of input records that are known to exist.
    inputs: BTreeSet<Vec<u8>>,
    pub(super) changed_rows: BTreeSet<(String, String)>,
    pub(super) changed_entries: BTreeSet<(IndexName, Vec<u8>)>,
    /// The size of the keys of the changed rows and entries.
    pub(crate) changed_bytes: u64,
}

impl Graph {
    /// The lowest height of a dirty stored cell. New cells are ignored, since they have no readers
    /// yet.
    pub(super) fn lowest_dirty(&self) -> Option<u8> {
        let stored = self.dirty.range((1, CellId::default())..).next();
        stored.map(|(height, _)| *height)
    }

    /// Whether a derived function is running.
    pub fn evaluating(&self) -> bool {
        !self.frames.is_empty()
    }

    /// The cell whose function is running.
    pub fn innermost(&self) -> Option<&CellId> {
        self.frames.last().map(|frame| &frame.cell)
    }

    /// Records that the running function read a row.
    pub fn read_row(&mut self, table: &str, id: &str, present: bool) {
        if let Some(frame) = self.frames.last_mut() {
            frame.row(table, id, present);
        }
    }

    /// Records that the running function scanned an index window.
    pub fn read_window(
        &mut self,
        index: &IndexName,
        window: crate::data::reads::Window,
        present: bool,
    ) {
        if let Some(frame) = self.frames.last_mut() {
            frame.window(index, window, present);
        }
    }
}

fn damaged(id: &CellId) -> DbError {
    ViewError(format!("the cell {id:?} is corrupt")).into()
}

impl Transaction {
    /// Records whether the thread has too little stack for another nested evaluation.
    pub(crate) fn low_on_stack(&mut self, low: bool) {
        self.graph.low = low;
    }

    /// The declaration of a derived value.
    pub(super) fn derived<'a>(
        deployment: &'a crate::deploy::Deployment,
        name: &str,
    ) -> Result<&'a Derived> {
        let found = deployment.manifest.derived.get(name);
        found.ok_or_else(|| DbError::Wrong(format!("derived value '{name}' does not exist")))
    }

    /// Loads a cell, unless it is loaded already.
    pub(super) fn load(&mut self, id: &CellId) -> Result<()> {
        if self.graph.cells.contains_key(id) {
            return Ok(());
        }
        let deployment = std::sync::Arc::clone(&self.deployment);
        let (space, key) = id.location(
            Self::derived(&deployment, id.name())?,
            deployment.generation_of(id.name()),
        );
        let before = self.read(space, &key)?;
        let record = match &before {
            Some(value) => Some(Cell::decode(value).ok_or_else(|| damaged(id))?),
            None => None,
        };
        let state = State {
            record,
            before,
            rooted: false,
        };
        self.graph.cells.insert(id.clone(), state);
        Ok(())
    }

    /// The loaded cell's record; `None` if it is not stored.
    pub(super) fn record(&self, id: &CellId) -> Option<&Cell> {
        self.graph.cells.get(id)?.record.as_ref()
    }

    pub(super) fn height(&self, id: &CellId) -> u8 {
        self.graph.cells.get(id).map_or(0, State::height)
    }

    /// Writes a cell's current state, or its deletion, to the patch.
    pub(super) fn store(&mut self, id: &CellId) -> Result<()> {
        let deployment = std::sync::Arc::clone(&self.deployment);
        let (space, key) = id.location(
            Self::derived(&deployment, id.name())?,
            deployment.generation_of(id.name()),
        );
        let Some(state) = self.graph.cells.get(id) else {
            return Ok(());
        };
        let value = state
            .record
            .as_ref()
            .map(|cell| cell.encode(self.stamp.revision));
        match (&state.before, value) {
            (None, None) => self.unput(space, &key),
            (Some(before), Some(value)) if same_body(before, &value) => self.unput(space, &key),
            (_, value) => self.put(space, key, value)?,
        }
        match Self::derived(&deployment, id.name())?.version {
            Some(_) => self.log_kept_change(id),
            None => Ok(()),
        }
    }

    /// Writes or deletes a marker, a key whose presence is its only information.
    pub(crate) fn put_mark(
        &mut self,
        space: Space,
        key: Vec<u8>,
        value: Option<Bytes>,
    ) -> Result<()> {
        // Writes and deletions of a marker always alternate, so one that reverses an earlier write
        // of this call cancels it.
        match self.patch.get(space, &key) {
            Some(written) if written.is_some() != value.is_some() => {
                self.unput(space, &key);
                Ok(())
            }
            _ => self.put(space, key, value),
        }
    }

    /// Visits the keys with `prefix` until `visit` returns false.
    pub(super) fn scan_prefix(
        &mut self,
        space: Space,
        prefix: &[u8],
        visit: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<()> {
        let range = KeyRange::of_prefix(prefix);
        self.scan(
            space,
            &range,
            Direction::Forward,
            u64::MAX,
            &mut |key, _| visit(key),
        )?;
        Ok(())
    }

    /// The cells that read a row or a cell.
    pub(super) fn readers(&mut self, target: &[u8]) -> Result<Vec<CellId>> {
        let prefix = target::readers_of(self.deployment.reader_generation(), target);
        let mut found = Vec::new();
        self.scan_prefix(Space::Readers, &prefix, &mut |key| {
            found.extend(CellId::from_bytes(&key[prefix.len()..]));
            true
        })?;
        Ok(self.maintained(found))
    }

    /// The cells that this transaction keeps up to date, given their names in reader records.
    pub(super) fn maintained(&self, stored: impl IntoIterator<Item = CellId>) -> Vec<CellId> {
        let own = stored
            .into_iter()
            .filter_map(|id| self.deployment.reader(id));
        own.filter(|id| !self.is_shared(id.name())).collect()
    }

    fn has_reader(&mut self, id: &CellId) -> Result<bool> {
        let prefix = target::readers_of(self.deployment.reader_generation(), &target::cell(id));
        let mut found = false;
        let deployment = std::sync::Arc::clone(&self.deployment);
        // A backfill must not collect a cell that the active deployment reads.
        let any = self.is_shared(id.name());
        self.scan_prefix(Space::Readers, &prefix, &mut |key| {
            let reader = || deployment.reader(CellId::from_bytes(&key[prefix.len()..])?);
            found = any || reader().is_some();
            !found
        })?;
        Ok(found)
    }

    /// Adds or removes the root cells of a row.
    pub(crate) fn row_roots(&mut self, table: &str, id: &str, present: bool) -> Result<()> {
        let deployment = std::sync::Arc::clone(&self.deployment);
        for (name, declared) in &deployment.manifest.derived {
            if declared.materialize == Materialize::Each(table.to_owned()) && !self.is_shared(name)
            {
                self.set_root(&CellId::of_row(name, id), present)?;
            }
        }
        Ok(())
    }

    pub(crate) fn set_root(&mut self, id: &CellId, root: bool) -> Result<()> {
        self.load(id)?;
        if !root {
            self.forget_root(id)?;
        }
        let Some(state) = self.graph.cells.get_mut(id) else {
            return Ok(());
        };
        state.rooted = root;
        if let Some(cell) = &mut state.record {
            if cell.root == root {
                return Ok(());
            }
            cell.root = root;
        } else if root {
            self.graph.dirty.insert((0, id.clone()));
        } else {
            self.graph.dirty.remove(&(0, id.clone()));
        }
        if !root {
            self.graph.gc_candidates.insert(id.clone());
        }
        let deployment = std::sync::Arc::clone(&self.deployment);
        if Self::derived(&deployment, id.name())?.materialize == Materialize::Always {
            self.log_root_change(id)?;
        }
        self.store(id)
    }

    /// Whether a stored or new cell is a root or has a reader.
    pub(super) fn is_needed(&mut self, id: &CellId) -> Result<bool> {
        self.load(id)?;
        Ok(self.is_root(id) || self.has_reader(id)?)
    }

    /// Whether the loaded cell is a root, or becomes one once it is stored.
    pub(super) fn is_root(&self, id: &CellId) -> bool {
        let state = self.graph.cells.get(id);
        state.is_some_and(|s| s.record.as_ref().map_or(s.rooted, |cell| cell.root))
    }

    /// Unroots the `always` cells that this call left hollow; intermediate states do not count.
    /// Roots that were hollow before the call stay, because deployments and imports carry roots
    /// over regardless of what their code reads.
    pub(super) fn drop_hollow(&mut self) -> Result<()> {
        let is_hollow = |cell: &Cell| cell.root && cell.hollow;
        for id in std::mem::take(&mut self.graph.hollow) {
            let Some(state) = self.graph.cells.get(&id) else {
                continue;
            };
            let before = state.before.as_deref().and_then(Cell::decode);
            let was = before.as_ref().is_some_and(is_hollow);
            if !was && state.record.as_ref().is_some_and(is_hollow) {
                self.set_root(&id, false)?;
            }
        }
        Ok(())
    }

    /// Removes the cells that are no longer roots and have no reader, transitively.
    pub(super) fn collect(&mut self) -> Result<()> {
        while let Some(id) = self.graph.gc_candidates.pop_first() {
            if !is_injected!(self.deployment, KeptCell) && !self.is_needed(&id)? {
                self.remove(&id)?;
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, id: &CellId) -> Result<()> {
        let dirty = (self.height(id), id.clone());
        self.graph.dirty.remove(&dirty);
        let Some(cell) = self.graph.cells.get_mut(id).and_then(|s| s.record.take()) else {
            return Ok(());
        };
        self.relink(id, &cell.deps, &[])?;
        self.index_value(id, Some(&cell.outcome), None)?;
        self.store(id)
    }

    /// Updates the reader records for a change in the dependencies of `id`.
    pub(super) fn relink(&mut self, id: &CellId, old: &[Bytes], new: &[Bytes]) -> Result<()> {
        if old == new {
            return Ok(());
        }
        let (before, after): (BTreeSet<&Bytes>, BTreeSet<&Bytes>) =
            (old.iter().collect(), new.iter().collect());
        let (of, reader) = (
            self.deployment.reader_generation(),
            self.deployment.as_reader(id),
        );
        let versioned = Self::derived(&self.deployment, id.name())?
            .version
            .is_some();
        for target in before.difference(&after) {
            for key in self.stored_reader(target, &reader)? {
                self.put_mark(Space::Readers, key, None)?;
            }
            if let Some(cell) = target::as_cell(target) {
                self.graph.gc_candidates.insert(cell);
            }
        }
        let unwritten = is_injected!(self.deployment, UnwrittenReader);
        for target in after.difference(&before) {
            if unwritten && target::as_cell(target).is_some() {
                continue;
            }
            for key in target::reader_keys(of, target, &reader) {
                self.put_mark(Space::Readers, key, Some(Bytes::new()))?;
            }
            if versioned {
                self.record_input(id.name(), target)?;
            }
        }
        Ok(())
    }

    /// Records that a versioned value has read a target's table, index or derived value.
    fn record_input(&mut self, name: &str, target: &[u8]) -> Result<()> {
        let key = self.deployment.input_key(name, &target::input(target));
        if self.graph.inputs.insert(key.clone()) && self.read(Space::Readers, &key)?.is_none() {
            self.put(Space::Readers, key, Some(Bytes::new()))?;
        }
        Ok(())
    }

    /// The keys of a dependency's existing reader records, in the legacy or the current format.
    fn stored_reader(&mut self, target: &[u8], id: &CellId) -> Result<Vec<Vec<u8>>> {
        let of = self.deployment.reader_generation();
        if let Some(old) = target::old_key(of, target, id)
            && self.read(Space::Readers, &old)?.is_some()
        {
            return Ok(vec![old]);
        }
        Ok(target::reader_keys(of, target, id))
    }

    /// Fails if a stored cell has an error that must reject the mutation.
    pub(super) fn rejected(&mut self) -> Result<()> {
        let deployment = std::sync::Arc::clone(&self.deployment);
        for id in std::mem::take(&mut self.graph.strict) {
            if let Some(cell) = self.record(&id).filter(|cell| cell.outcome.failed) {
                let declared = Self::derived(&deployment, id.name())?;
                let outcome = cell.outcome.clone();
                return Err(self.rejection(&id, declared, &outcome).into());
            }
        }
        Ok(())
    }
}
