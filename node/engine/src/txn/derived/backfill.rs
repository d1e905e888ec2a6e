//! Backfills derived values in batches.
//!
//! A batch replays the change log that mutations wrote since the last batch, takes the next roots,
//! and evaluates cells by ascending height until its budget is spent. It logs the cells that are
//! still dirty for the next batch. The whole log is replayed before any evaluation, so evaluations
//! see a consistent state and their errors are real. Import steps are also batches, but are given
//! their roots.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use flower_api::{
    manifest::{Materialize, OnError},
    plain,
};

use super::{evaluate::HostAction, suspension::NestedProgress};
use crate::{
    data::{
        cell::{Cell, CellId, target},
        key::Space,
        record::{self, Row},
    },
    deploy::{self, Backfill, BatchTask, Deployment, walk},
    limits::{Cost, Limits},
    problem,
    txn::{
        indexes,
        transaction::{Result, Transaction, damaged},
    },
};

/// The most rows in a batch. A batch ends earlier if another budget runs out.
pub const PAGE_ROWS: u64 = 2_000;
/// The most logged rows, and the most logged roots, that one batch replays.
const REPLAY_LIMIT: usize = 2_000;
/// The most pending cells of each kind that one batch takes over. More stale cells than this fail
/// the backfill, because all of them must be known before any evaluation.
const WAITING: usize = 20_000;
/// Roots taken at a time.
const FEED: u64 = 16;
/// The budget multiplier for a batch that takes no new roots and only catches up with mutations.
const CATCH_UP_FACTOR: u64 = 4;

// Kinds of change log entries; the byte follows the log's key prefix. See also `cell::keys::KEPT`.
pub(super) const ALWAYS: u8 = b'a';
const CELL: u8 = b'c';
/// A cell that hit a cycle. It is evaluated again once nothing else is dirty.
const CYCLE: u8 = b'y';
const FAILING: u8 = b'f';
const ROOT: u8 = b'n';
pub(super) const ROW: u8 = b'r';
/// A cell that a mutation changed, and that the new deployment shares with the active one.
pub(super) const SHARED: u8 = b's';

/// The state of the batch being evaluated.
#[derive(Debug)]
pub(crate) struct Building {
    backfill: Backfill,
    running: Arc<Deployment>,
    /// The number of roots that the batch may take, and has taken.
    rows: u64,
    fed: u64,
    /// The budget for evaluations, and the cost incurred before they began.
    pub(super) share: Cost,
    base: Cost,
    pub(super) patch_share: u64,
    begun: bool,
    /// Whether the change log has been fully processed.
    followed: bool,
    /// Whether the log has new roots that this batch did not take.
    roots_left: bool,
    /// Stored cells that this batch evaluated to an error.
    failing: BTreeSet<CellId>,
    /// The progress of the evaluations nested in the current cell.
    pub(super) within: NestedProgress,
    /// Whether the cells kept from suspended evaluations have been checked for readers.
    pub(super) kept_checked: bool,
}

impl Building {
    /// `limits` are those of a call, so that a batch blocks mutations no longer than a call does.
    pub fn new(task: &BatchTask, limits: &Limits) -> Self {
        let rows = task.rows.clamp(1, PAGE_ROWS);
        let part = |limit: u64| (limit / 4).saturating_mul(rows) / PAGE_ROWS;
        Self {
            backfill: task.build.clone(),
            running: Arc::clone(&task.running),
            rows,
            fed: 0,
            share: Cost {
                rows_read: part(limits.rows_read),
                bytes_read: part(limits.bytes_read),
                ranges: part(limits.ranges.saturating_mul(4)),
                cells: rows,
                gas: part(limits.gas / 4),
                ..Cost::default()
            },
            base: Cost::default(),
            patch_share: limits.patch_bytes / 4,
            begun: false,
            followed: true,
            roots_left: false,
            failing: BTreeSet::new(),
            within: NestedProgress::default(),
            kept_checked: false,
        }
    }

    /// Whether the cost `now` exhausts the budget. A batch always evaluates at least one cell.
    fn is_spent(&self, now: &Cost, patch_bytes: u64) -> bool {
        let times = if self.fed == 0 { CATCH_UP_FACTOR } else { 1 };
        let (share, base) = (&self.share, &self.base);
        let over = |now: u64, base: u64, share: u64| now - base > share.saturating_mul(times);
        now.cells > base.cells
            && (over(now.rows_read, base.rows_read, share.rows_read)
                || over(now.bytes_read, base.bytes_read, share.bytes_read)
                || over(now.ranges, base.ranges, share.ranges)
                || now.cells - base.cells >= share.cells.saturating_mul(times)
                || over(now.gas, base.gas, share.gas)
                || patch_bytes > self.patch_share)
    }
}

impl Transaction {
    /// Returns the batch's patch, the updated backfill, and whether the change log is empty.
    pub(crate) fn finish_page(mut self) -> Option<deploy::EvaluatedBatch> {
        let building = self.building.take()?;
        let (_, patch) = self.finish();
        Some((patch, building.backfill, building.followed))
    }

    /// Whether this is a backfill batch, and the active deployment maintains this value's cells.
    pub(super) fn is_shared(&self, name: &str) -> bool {
        self.building
            .as_ref()
            .is_some_and(|b| b.backfill.kept.contains(name))
    }

    pub(super) fn note_key(&self, kind: u8, rest: &[u8]) -> Vec<u8> {
        let mut key = self.deployment.generation.log();
        key.push(kind);
        key.extend_from_slice(rest);
        key
    }

    /// Selects the next cell for the batch to evaluate.
    pub(crate) fn next_built(&mut self) -> Result<HostAction> {
        if self.graph.evaluating() {
            // Called from inside a derived function; the batch continues when that returns.
            return Ok(HostAction::Done);
        }
        if let Some(step) = self.unfinished()? {
            return Ok(step);
        }
        if self.building.as_ref().is_some_and(|b| !b.begun) && !self.replay_log()? {
            // A later batch collects the roots whose rows were deleted.
            self.keep()?;
            return self.yield_batch();
        }
        if self.building.as_ref().is_some_and(|b| b.within.cut) {
            self.keep()?;
            return self.yield_batch();
        }
        loop {
            while let Some(id) = self.lowest_dirty() {
                if let Some(building) = &mut self.building {
                    building.within = NestedProgress::default();
                }
                if self.is_spent() {
                    self.collect()?;
                    return self.yield_batch();
                }
                if self.is_needed(&id)? {
                    self.graph.goal = Some(id.clone());
                    return self.begin(id, true);
                }
                self.remove(&id)?;
            }
            self.collect()?;
            // This must precede the collection of kept cells: a deferred cell may have created
            // them, and would recreate them forever.
            if self.decide_deferred()? {
                continue;
            }
            // Collect first, because errors in cells without readers do not count.
            if !self.collect_kept()? {
                return self.yield_batch();
            }
            self.failing()?;
            if self.is_spent() || !self.feed()? {
                return Ok(HostAction::Done);
            }
        }
    }

    fn is_spent(&self) -> bool {
        let building = self.building.as_ref();
        building.is_some_and(|b| b.is_spent(&self.cost, self.patch_bytes()))
    }

    /// Replays the change log: marks the cells that mutations invalidated or the last batch left
    /// dirty. Returns false if the log is too long for one batch; nothing may be evaluated then.
    fn replay_log(&mut self) -> Result<bool> {
        let whole = self.limits;
        // Replay is bounded by the number of log entries, not by a call's limits.
        self.limits.rows_read = u64::MAX;
        self.limits.bytes_read = u64::MAX;
        for kind in [CELL, ROOT, CYCLE, FAILING] {
            self.replay_pending(kind)?;
        }
        // Replay these after the pending cells, whose rows or roots may have been deleted since.
        let rows = self.take_logged(ROW, REPLAY_LIMIT)?;
        for (key, value) in &rows.found {
            self.replay_row(key, value)?;
        }
        let roots = self.take_logged(ALWAYS, REPLAY_LIMIT)?;
        for (key, _) in &roots.found {
            self.replay_root(key)?;
        }
        let shared = self.take_logged(SHARED, REPLAY_LIMIT)?;
        for id in shared
            .found
            .iter()
            .filter_map(|(key, _)| CellId::from_bytes(key))
        {
            for reader in self.readers(&target::cell(&id))? {
                self.mark(reader)?;
            }
        }
        self.mark_changes()?;
        let cost = self.cost;
        self.limits = whole;
        if let Some(building) = &mut self.building {
            building.begun = true;
            building.base = cost;
            let times = |share: u64| share.saturating_mul(CATCH_UP_FACTOR);
            // The last evaluation may use the full backfill limits on top of the batch's budget.
            self.limits.rows_read += cost.rows_read + times(building.share.rows_read);
            self.limits.bytes_read += cost.bytes_read + times(building.share.bytes_read);
            self.limits.ranges += times(building.share.ranges);
            self.limits.cells += times(building.share.cells);
        }
        Ok(rows.end && roots.end && shared.end)
    }

    /// Takes over the pending cells of one kind from earlier batches.
    fn replay_pending(&mut self, kind: u8) -> Result<()> {
        let waiting = self.take_logged(kind, WAITING)?;
        let too_many = match kind {
            _ if waiting.end => None,
            CELL => Some(
                "were invalidated by concurrent writes: too many rows changed, or too many cells \
             read the same row or range. Deploy again when there are fewer writes",
            ),
            CYCLE => Some("depend on cells that form a cycle"),
            _ => None,
        };
        if let Some(why) = too_many {
            return Err(problem::too_many_wait(WAITING, why).into());
        }
        // No stored cell depends on new roots or unchecked errors, so a later batch can take them.
        if let Some(building) = &mut self.building {
            building.followed &= waiting.end;
            building.roots_left |= kind == ROOT && !waiting.end;
        }
        for (key, _) in &waiting.found {
            let Some(id) = CellId::from_bytes(key) else {
                continue;
            };
            match kind {
                CELL => self.mark(id)?,
                ROOT => self.set_root(&id, true)?,
                CYCLE => self.defer_again(id)?,
                _ => {
                    self.load(&id)?;
                    self.built(&id, true);
                }
            }
        }
        Ok(())
    }

    /// Deletes a former root's pending log entry, which would make it a root again.
    pub(super) fn forget_root(&mut self, id: &CellId) -> Result<()> {
        if self.building.as_ref().is_some_and(|b| b.roots_left) {
            let key = self.note_key(ROOT, id.as_bytes());
            if self.view.get(Space::Readers, &key)?.is_some() {
                self.patch.delete(Space::Readers, key);
            }
        }
        Ok(())
    }

    /// Defers a cell again that hit a cycle in an earlier batch.
    fn defer_again(&mut self, id: CellId) -> Result<()> {
        self.load(&id)?;
        match self.record(&id) {
            Some(_) => self.mark(id.clone())?,
            None => self.set_root(&id, true)?,
        }
        self.graph.deferred.insert(id, None);
        Ok(())
    }

    /// Removes up to `most` log entries of one kind and returns them without the key prefix.
    pub(super) fn take_logged(&mut self, kind: u8, most: usize) -> Result<walk::ScanChunk> {
        let prefix = self.note_key(kind, &[]);
        let every = |_: &[u8]| true;
        let view = Arc::clone(&self.view);
        let most = (most, usize::MAX);
        let mut found = walk::scan_chunk(&*view, Space::Readers, &prefix, &[], most, &every)?;
        for (key, _) in &mut found.found {
            self.patch.delete(Space::Readers, key.clone());
            *key = key.slice(prefix.len()..);
        }
        Ok(found)
    }

    /// Marks the readers of a logged row and of the index entries that changed with it.
    fn replay_row(&mut self, key: &[u8], before: &Bytes) -> Result<()> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let nul = key.iter().position(|b| *b == 0).unwrap_or(key.len());
        let (table, id) = (text(&key[..nul]), text(key.get(nul + 1..).unwrap_or(&[])));
        let deployment = Arc::clone(&self.deployment);
        let Some(declared) = deployment.manifest.tables.get(&table) else {
            return Ok(());
        };
        let old: Option<Row> = match before.is_empty() {
            true => None,
            false => Some(plain::object(&text(before)).map_err(|_| damaged(&table, &id))?),
        };
        let stored = self.view.get(Space::Data, &record::row_key(&table, &id))?;
        let body = stored.as_ref().and_then(|value| record::body(value));
        let new: Option<Row> = match body {
            None => None,
            Some(body) => Some(plain::object(body).map_err(|_| damaged(&table, &id))?),
        };
        if record::same(old.as_ref(), new.as_ref()) {
            return Ok(());
        }
        let changes = indexes::changes(
            &deployment,
            (&table, declared),
            &id,
            old.as_ref(),
            new.as_ref(),
        )?;
        self.row_changed(&table, &id, &changes);
        if old.is_some() != new.is_some() {
            self.row_roots(&table, &id, new.is_some())?;
        }
        Ok(())
    }

    /// Makes an `always` cell a root if and only if its counterpart in the active deployment is
    /// one.
    fn replay_root(&mut self, key: &[u8]) -> Result<()> {
        let Some((running, old)) = self
            .building
            .as_ref()
            .zip(CellId::from_bytes(key))
            .map(|(b, id)| (Arc::clone(&b.running), id))
        else {
            return Ok(());
        };
        let Some(new) = self.carried(&running, &old) else {
            return Ok(());
        };
        let root = self.cell_before(&running, &old)?.is_some_and(|c| c.root);
        self.set_root(&new, root)
    }

    /// The new deployment's counterpart of a cell of the active one, if it is declared `always`.
    fn carried(&self, running: &Deployment, old: &CellId) -> Option<CellId> {
        let declared = self.deployment.manifest.derived.get(old.name())?;
        let before = running.manifest.derived.get(old.name())?;
        if declared.materialize != Materialize::Always || self.is_shared(old.name()) {
            return None;
        }
        CellId::new(old.name(), declared, &old.key_json(before)).ok()
    }

    /// Reads a cell of the active deployment.
    fn cell_before(&self, running: &Deployment, id: &CellId) -> Result<Option<Cell>> {
        let Some(declared) = running.manifest.derived.get(id.name()) else {
            return Ok(None);
        };
        let (space, key) = id.location(declared, running.generation_of(id.name()));
        let found = self.view.get(space, &key)?;
        Ok(found.and_then(|value| Cell::decode(&value)))
    }

    /// Takes the next roots. Returns false if the batch can take no more.
    fn feed(&mut self) -> Result<bool> {
        let Some(building) = &self.building else {
            return Ok(false);
        };
        let most = building.rows.saturating_sub(building.fed).min(FEED);
        let Some(step) = building.backfill.steps.front().cloned() else {
            return Ok(false);
        };
        if most == 0 {
            return Ok(false);
        }
        let (after, running) = (building.backfill.after(), Arc::clone(&building.running));
        let view = Arc::clone(&self.view);
        let found = match &step {
            deploy::BackfillStep::Indexes { .. } => return Ok(false),
            deploy::BackfillStep::Each { table } => {
                let found = walk::rows(&*view, table, &after, most as usize)?;
                for (key, _) in &found.found {
                    let id = record::id_of_row_key(key).ok_or_else(|| damaged(table, "?"))?;
                    self.row_roots(table, id, true)?;
                }
                found
            }
            deploy::BackfillStep::Always { name } => {
                let (space, found) = walk::cells(&*view, &running, name, &after, most as usize)?;
                for (key, value) in &found.found {
                    let root = Cell::decode(value).is_some_and(|cell| cell.root);
                    if let Some((old, _)) = CellId::at(space, key).filter(|_| root)
                        && let Some(new) = self.carried(&running, &old)
                    {
                        self.set_root(&new, true)?;
                    }
                }
                found
            }
        };
        if let Some(building) = &mut self.building {
            building.fed += building.backfill.walked(&found);
        }
        Ok(true)
    }

    /// Logs the dirty cells for the next batch.
    fn yield_batch(&mut self) -> Result<HostAction> {
        let dirty: Vec<CellId> = self.graph.dirty.iter().map(|(_, id)| id.clone()).collect();
        // An import resends its roots with each step. If they were logged as well, a step with
        // fewer roots would be no shorter.
        let of = self.building.as_ref().map(|b| b.running.generation);
        let noted = of != Some(self.deployment.generation);
        let failing = match &mut self.building {
            Some(building) => {
                building.followed = false;
                building.begun = true;
                std::mem::take(&mut building.failing)
            }
            None => BTreeSet::new(),
        };
        // Cells that hit a cycle stay deferred in the next batch. If batches began with them, the
        // backfill would never end.
        let dirty = dirty.into_iter().map(|id| match self.record(&id) {
            _ if self.graph.deferred.contains_key(&id) => (CYCLE, id),
            Some(_) => (CELL, id),
            None => (ROOT, id),
        });
        // Failed cells are checked once nothing is dirty, without being evaluated again. Otherwise
        // batches could spend their whole budget on them forever.
        let failing = failing.into_iter().map(|id| (FAILING, id));
        let left = dirty.chain(failing);
        let left: Vec<(u8, CellId)> = left.filter(|(kind, _)| noted || *kind != ROOT).collect();
        for (kind, id) in left {
            let key = self.note_key(kind, id.as_bytes());
            self.patch.put(Space::Readers, key, Bytes::new());
        }
        self.graph.deferred.clear();
        Ok(HostAction::Done)
    }

    /// Records that a stored cell was evaluated.
    pub(super) fn built(&mut self, id: &CellId, failed: bool) {
        if let Some(building) = &mut self.building {
            building.within.evaluated_cells += 1;
            match failed {
                true => building.failing.insert(id.clone()),
                false => building.failing.remove(id),
            };
        }
    }

    /// A failed cell fails the backfill, unless it also fails in the active deployment. An import
    /// stores every error, even under `onError: "reject"`: an export must be restorable when this
    /// version rejects a value that the exporting version accepted.
    fn failing(&mut self) -> Result<()> {
        let Some(building) = &mut self.building else {
            return Ok(());
        };
        let running = Arc::clone(&building.running);
        let deployment = Arc::clone(&self.deployment);
        for id in std::mem::take(&mut building.failing) {
            let Some(cell) = self.record(&id).filter(|cell| cell.outcome.failed) else {
                continue;
            };
            let outcome = cell.outcome.clone();
            let declared = Self::derived(&deployment, id.name())?;
            let own = running.generation == deployment.generation;
            let same_key = running
                .manifest
                .derived
                .get(id.name())
                .is_some_and(|before| before.key == declared.key);
            let excused = own
                || (same_key
                    && declared.on_error == OnError::Store
                    && self
                        .cell_before(&running, &id)?
                        .is_some_and(|cell| cell.outcome.failed));
            if !excused {
                return Err(problem::derived_failed(outcome.message(&id, declared)).into());
            }
        }
        Ok(())
    }
}
