//! Verifies the invariants of the stored dependency graph, for tests and tools. It reads
//! everything, so calls never use it; the engine trusts its own writes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flower_api::manifest::Materialize;

use crate::{
    data::{
        cell::{
            Cell, CellId, Generation,
            keys::{entry_key, suspended_cell},
            target,
        },
        key::Space,
        range::{KeyRange, ROW_TAIL},
        record,
        view::{Direction, View},
    },
    deploy::Deployment,
    error::ViewError,
};

/// Returns one line per violated invariant of the deployment's cells:
///
/// - Reader records are exactly the reverse of dependencies.
/// - Heights are exact.
/// - Every cell is a root or has a reader, and no cell is missing.
/// - Value indexes match the cells.
pub fn check(view: &dyn View, deployment: &Deployment) -> Vec<String> {
    match Checker::read(view, deployment) {
        Ok(checker) => checker.run(),
        Err(error) => vec![error.to_string()],
    }
}

/// Rewrites the reader records of spanning windows in the legacy format.
#[cfg(test)]
pub(crate) fn to_old_readers(view: &dyn View, of: Generation) -> crate::data::view::Patch {
    let mut patch = crate::data::view::PatchBuilder::new();
    for space in [Space::Data, Space::Cells] {
        for (key, value) in all(view, space).unwrap_or_default() {
            let Some((id, cell)) = CellId::at(space, &key).zip(Cell::decode(&value)) else {
                continue;
            };
            for dep in &cell.deps {
                let Some(old) = target::old_key(of, dep, &id.0) else {
                    continue;
                };
                for new in target::reader_keys(of, dep, &id.0) {
                    patch.delete(Space::Readers, new);
                }
                patch.put(Space::Readers, old, Bytes::new());
            }
        }
    }
    patch.seal()
}

struct Checker<'a> {
    deployment: &'a Deployment,
    cells: BTreeMap<CellId, Cell>,
    readers: BTreeSet<Bytes>,
    /// The reader records that cells of other deployments may have.
    foreign: BTreeSet<Vec<u8>>,
    /// Cells that a backfill has stored ahead of their readers.
    suspended: BTreeSet<CellId>,
    /// The entries of value indexes.
    entries: BTreeSet<Bytes>,
    rows: BTreeSet<Bytes>,
    wrong: Vec<String>,
}

fn all(view: &dyn View, space: Space) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
    let mut found = Vec::new();
    let range = KeyRange::of_prefix(&[]);
    view.scan(
        space,
        range.from.as_ref().map(Vec::as_slice),
        range.to.as_ref().map(Vec::as_slice),
        Direction::Forward,
        &mut |key, value| {
            found.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            true
        },
    )?;
    Ok(found)
}

impl<'a> Checker<'a> {
    fn read(view: &dyn View, deployment: &'a Deployment) -> Result<Self, ViewError> {
        let mut checker = Self {
            deployment,
            cells: BTreeMap::new(),
            readers: BTreeSet::new(),
            foreign: BTreeSet::new(),
            suspended: BTreeSet::new(),
            entries: BTreeSet::new(),
            rows: BTreeSet::new(),
            wrong: Vec::new(),
        };
        for space in [Space::Data, Space::Cells] {
            for (key, value) in all(view, space)? {
                if space == Space::Data && key.ends_with(ROW_TAIL) {
                    checker.rows.insert(key);
                } else {
                    checker.cell(space, &key, &value);
                }
            }
        }
        let keys = all(view, Space::Readers)?.into_iter();
        let shared = deployment.reader_generation();
        let (prefix, inputs) = (shared.readers(), deployment.input_records());
        for (key, _) in keys {
            checker.suspended.extend(suspended_cell(&key));
            let is_reader = key.starts_with(&prefix) && !key.starts_with(&inputs);
            if is_reader && Generation::of_reader(&key) == Some(shared) {
                checker.readers.insert(key);
            }
        }
        for (name, derived) in &deployment.manifest.derived {
            if let Some(index) = &derived.index {
                let prefix =
                    record::index_prefix(name, &deployment.generation_of(name).named(index));
                let found = all(view, Space::Index)?.into_iter().map(|(key, _)| key);
                let found = found.filter(|key| key.starts_with(&prefix));
                checker.entries.extend(found);
            }
        }
        Ok(checker)
    }

    fn cell(&mut self, space: Space, key: &[u8], value: &[u8]) {
        let shown = key.escape_ascii();
        let Some((id, generation)) = CellId::at(space, key) else {
            self.wrong.push(format!(
                "the key {shown} in {space} is not a valid cell key"
            ));
            return;
        };
        if generation != self.deployment.generation_of(id.name()) {
            let shared = self.deployment.reader_generation();
            let reader = id.as_reader(generation, shared);
            let cell = Cell::decode(value).filter(|_| generation >= shared);
            for dep in cell.into_iter().flat_map(|cell| cell.deps) {
                self.foreign
                    .extend(target::reader_keys(shared, &dep, &reader));
            }
            return;
        }
        let Some(declared) = self.deployment.manifest.derived.get(id.name()) else {
            self.wrong
                .push(format!("{id:?} belongs to an undeclared derived value"));
            return;
        };
        if id.location(declared, generation) != (space, key.to_vec()) {
            self.wrong
                .push(format!("{id:?} is stored under the wrong key"));
        }
        match Cell::decode(value) {
            Some(cell) => {
                self.cells.insert(id, cell);
            }
            None => self.wrong.push(format!("{id:?} is corrupt")),
        }
    }

    fn run(mut self) -> Vec<String> {
        let mut expected = BTreeSet::new();
        let mut entries = BTreeSet::new();
        let mut wrong = std::mem::take(&mut self.wrong);
        for (id, cell) in &self.cells {
            let mut height = 0;
            for dep in &cell.deps {
                expected.extend(self.expected(dep, id));
                if let Some(below) = target::as_cell(dep) {
                    match self.cells.get(&below) {
                        Some(below) => height = height.max(below.height),
                        None => wrong.push(format!("{id:?} reads {below:?}, which is not stored")),
                    }
                }
            }
            if cell.height != height + 1 {
                let (is, should) = (cell.height, height + 1);
                wrong.push(format!("{id:?} has height {is}; it must be {should}"));
            }
            entries.extend(self.entry(id, cell));
        }
        for key in expected.difference(&self.readers) {
            wrong.push(format!(
                "the reader record {} is missing",
                key.escape_ascii()
            ));
        }
        for key in self
            .readers
            .difference(&expected)
            .filter(|key| !self.foreign.contains(&key[..]))
        {
            wrong.push(format!(
                "the reader record {} is orphaned",
                key.escape_ascii()
            ));
        }
        for key in entries.symmetric_difference(&self.entries) {
            wrong.push(format!(
                "the entry {} is missing or stale",
                key.escape_ascii()
            ));
        }
        self.roots(&mut wrong);
        wrong
    }

    /// The expected reader records of a dependency, or its legacy record if that exists.
    fn expected(&self, dep: &[u8], id: &CellId) -> Vec<Bytes> {
        let (of, id) = (
            self.deployment.reader_generation(),
            &self.deployment.as_reader(id),
        );
        let old = target::old_key(of, dep, id).map(Bytes::from);
        match old.filter(|key| self.readers.contains(key)) {
            Some(old) => vec![old],
            None => target::reader_keys(of, dep, id)
                .into_iter()
                .map(Bytes::from)
                .collect(),
        }
    }

    fn entry(&self, id: &CellId, cell: &Cell) -> Option<Bytes> {
        let declared = self.deployment.manifest.derived.get(id.name())?;
        let index = declared.index.as_ref().filter(|_| !cell.outcome.failed)?;
        entry_key(
            self.deployment.generation_of(id.name()),
            id,
            index,
            &cell.outcome,
        )
        .ok()
        .map(Bytes::from)
    }

    fn roots(&self, wrong: &mut Vec<String>) {
        for (id, cell) in &self.cells {
            let Some(declared) = self.deployment.manifest.derived.get(id.name()) else {
                continue;
            };
            let prefix = target::readers_of(self.deployment.reader_generation(), &target::cell(id));
            let read = self.readers.range(Bytes::from(prefix.clone())..).next();
            let read = read.is_some_and(|key| key.starts_with(&prefix));
            if !cell.root && !read && !self.suspended.contains(id) {
                wrong.push(format!("{id:?} has no root and no reader"));
            }
            let should = match &declared.materialize {
                Materialize::Demand => Some(false),
                Materialize::Always => None,
                Materialize::Each(_) => {
                    let (_, key) = id.location(declared, self.deployment.generation_of(id.name()));
                    let row = key.windows(2).rposition(|pair| pair == b"\0c");
                    let row = row.map(|at| [&key[..at], ROW_TAIL].concat());
                    Some(row.is_some_and(|row| self.rows.contains(&row[..])))
                }
            };
            if should.is_some_and(|should| should != cell.root) {
                wrong.push(format!("{id:?} has the wrong root flag"));
            }
        }
        for (name, declared) in &self.deployment.manifest.derived {
            let Materialize::Each(table) = &declared.materialize else {
                continue;
            };
            let prefix = record::table_prefix(table);
            for row in self.rows.iter().filter(|row| row.starts_with(&prefix)) {
                let cell = record::id_of_row_key(row).map(|id| CellId::of_row(name, id));
                if cell.is_none_or(|cell| !self.cells.contains_key(&cell)) {
                    wrong.push(format!(
                        "{name} has no cell for the row {}",
                        row.escape_ascii()
                    ));
                }
            }
        }
    }
}
