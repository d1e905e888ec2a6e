//! The `onDelete` rules of id fields, which make them foreign keys. A deletion finds all affected rows
//! before it writes, so that a handler that catches a `restrict` error has changed nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use flower_api::manifest::{OnDelete, Table};
use serde_json::Value;

use super::transaction::{DbError, Result, Transaction, damaged};
use crate::{
    CallError, Deployment, Direction, Space,
    data::{
        codec,
        range::KeyRange,
        record::{self, Row},
    },
    limits::setting,
    problem,
};

/// Index entries that one scan visits.
const ENTRIES_AT_ONCE: u64 = 256;

/// A table and an id.
type RowName<'a> = (&'a str, String);

/// A row that refers to a deleted one.
struct Reference<'a> {
    row: RowName<'a>,
    field: &'a str,
    deleted: RowName<'a>,
}

/// The rows that a deletion also changes.
#[derive(Default)]
pub(super) struct Dependents<'a> {
    cascaded: Vec<RowName<'a>>,
    /// By row, the fields to clear, each with the id that it loses.
    cleared: BTreeMap<RowName<'a>, Vec<(&'a str, String)>>,
}

/// The name of an index that finds rows by a field, if possible with one entry for each row.
pub(crate) fn index_on<'a>(table: &'a Table, field: &str) -> Option<&'a str> {
    let found = table.indexes.iter().filter(|(_, index)| {
        index.search.is_none() && index.on.first().is_some_and(|first| first == field)
    });
    let best = found.min_by_key(|(_, index)| table.lists_in(index));
    best.map(|(name, _)| name.as_str())
}

/// The ids in a field, which may be a list.
fn ids<'a>(row: Option<&'a Row>, field: &str) -> BTreeSet<&'a str> {
    match row.and_then(|row| row.get(field)) {
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
        one => one.and_then(Value::as_str).into_iter().collect(),
    }
}

impl Transaction {
    /// Fails if a write adds a reference to a row that does not exist. The lookup conflicts with a
    /// concurrent deletion. It does not count as a row read, since the limits on writes bound it.
    pub(super) fn check_targets(
        &mut self,
        (name, table): (&str, &Table),
        old: Option<&Row>,
        new: &Row,
    ) -> Result<()> {
        for field in table.on_delete.keys() {
            let target = table.target(field).unwrap_or_default();
            for id in ids(Some(new), field).difference(&ids(old, field)) {
                let key = record::row_key(target, id);
                Self::charge_step(&mut self.cost, &self.limits, &self.deadline, key.len())?;
                let exists = match self.patch.get(Space::Data, &key) {
                    Some(written) => written.is_some(),
                    None => {
                        self.reads.record(Space::Data, &key);
                        self.view.get(Space::Data, &key)?.is_some()
                    }
                };
                if !exists {
                    let why = format!("{name}.{field}: {target} has no row '{id}'");
                    return Err(DbError::Missing(self.disclose(why)));
                }
            }
        }
        Ok(())
    }

    /// The rows that deleting this one would delete or clear.
    pub(super) fn dependents<'a>(
        &mut self,
        deployment: &'a Deployment,
        table: &'a str,
        id: &str,
    ) -> Result<Dependents<'a>> {
        let mut found = Dependents::default();
        let tables = &deployment.manifest.tables;
        if tables.values().all(|table| table.on_delete.is_empty()) {
            return Ok(found);
        }
        let mut pending = vec![(table, id.to_owned())];
        let (mut deleted, mut restricting) = (BTreeSet::from_iter(pending.clone()), Vec::new());
        while let Some(parent) = pending.pop() {
            for (reference, rule) in self.references(deployment, &parent)? {
                match rule {
                    OnDelete::Cascade if deleted.insert(reference.row.clone()) => {
                        pending.push(reference.row.clone());
                        found.cleared.remove(&reference.row);
                        found.cascaded.push(reference.row);
                    }
                    OnDelete::Clear if !deleted.contains(&reference.row) => {
                        let fields = found.cleared.entry(reference.row).or_default();
                        fields.push((reference.field, reference.deleted.1));
                    }
                    OnDelete::Cascade | OnDelete::Clear => {}
                    OnDelete::Restrict => restricting.push(reference),
                }
            }
            self.check_cascade(table, deleted.len() + found.cleared.len())?;
        }
        if let Some(kept) = restricting.iter().find(|one| !deleted.contains(&one.row)) {
            // End users see this message, so it names no row.
            return Err(DbError::Referenced(self.disclose(format!(
                "{table}.delete: {}.{} still refers to a row of {} that would be deleted; delete \
                 or change those rows first",
                kept.row.0, kept.field, kept.deleted.0
            ))));
        }
        Ok(found)
    }

    fn check_cascade(&self, table: &str, rows: usize) -> Result<()> {
        let limit = self.limits.rows_written;
        if self.cost.rows_written + rows as u64 <= limit {
            return Ok(());
        }
        let mut over = problem::budget(&self.limits, "rows written", limit, setting::ROWS_WRITTEN);
        if let CallError::Refused(problem) = &mut over {
            problem.detail += &format!(
                " while applying the onDelete rules for a row of {table}; nothing was deleted. \
                 Delete the rows that refer to it in batches first"
            );
        }
        Err(over.into())
    }

    /// The rows that refer to `parent` through a field with a rule.
    fn references<'a>(
        &mut self,
        deployment: &'a Deployment,
        parent: &RowName<'a>,
    ) -> Result<Vec<(Reference<'a>, OnDelete)>> {
        let mut found = Vec::new();
        for (name, table) in &deployment.manifest.tables {
            let rules = table.on_delete.iter();
            for (field, rule) in rules.filter(|(field, _)| table.target(field) == Some(parent.0)) {
                let index = index_on(table, field).ok_or_else(|| damaged(name, "?"))?;
                let mut prefix = record::index_prefix(name, deployment.stored_index(name, index));
                codec::push_text(&mut prefix, &parent.1);
                let ids = self.indexed_rows(&prefix)?;
                // A scan that stops at its limit has not seen every reference.
                if ids.len() as u64 > self.limits.rows_written && *rule != OnDelete::Restrict {
                    self.check_cascade(parent.0, ids.len())?;
                }
                let reference = |id| Reference {
                    row: (name, id),
                    field,
                    deleted: parent.clone(),
                };
                found.extend(ids.into_iter().map(|id| (reference(id), *rule)));
            }
        }
        Ok(found)
    }

    /// The ids of the rows with index entries under a prefix, until they are more than a call may
    /// write. An index on a list has several entries for a row, which count as one read.
    fn indexed_rows(&mut self, prefix: &[u8]) -> Result<BTreeSet<String>> {
        let mut range = KeyRange::of_prefix(prefix);
        let mut ids = BTreeSet::new();
        while ids.len() as u64 <= self.limits.rows_written {
            let known = ids.len();
            let mut entries = 0;
            let mut last = None;
            let mut visit = |key: &[u8], _: &[u8]| {
                ids.extend(record::id_of_index_key(key).map(str::to_owned));
                entries += 1;
                last = (entries == ENTRIES_AT_ONCE).then(|| key.to_vec());
                true
            };
            self.scan(
                Space::Index,
                &range,
                Direction::Forward,
                ENTRIES_AT_ONCE,
                &mut visit,
            )?;
            self.cost.rows_read -= entries - (ids.len() - known) as u64;
            let Some(last) = last else { break };
            range.from = Bound::Excluded(last);
        }
        Ok(ids)
    }

    /// Deletes and clears the rows. A failure ends the call, because the deletion has begun.
    pub(super) fn update_dependents(
        &mut self,
        deployment: &Deployment,
        dependents: Dependents,
    ) -> Result<()> {
        self.write_dependents(deployment, dependents)
            .map_err(|error| match error {
                DbError::Wrong(why) | DbError::Duplicate(why) | DbError::TooLarge(why) => {
                    let why = format!("an onDelete rule cannot be applied: {why}");
                    CallError::Refused(problem::internal(why)).into()
                }
                error => error,
            })
    }

    fn write_dependents(&mut self, deployment: &Deployment, dependents: Dependents) -> Result<()> {
        for (table, id) in dependents.cascaded {
            let old = self.row(table, &id)?.ok_or_else(|| damaged(table, &id))?;
            self.write(deployment, table, &id, Some(old), None)?;
        }
        for ((table, id), fields) in dependents.cleared {
            let old = self.row(table, &id)?.ok_or_else(|| damaged(table, &id))?;
            let mut new = old.clone();
            for (field, deleted) in fields {
                match new.get_mut(field) {
                    Some(Value::Array(items)) => items.retain(|item| *item != deleted),
                    _ => drop(new.shift_remove(field)),
                }
            }
            self.write(deployment, table, &id, Some(old), Some(new))?;
        }
        Ok(())
    }
}
