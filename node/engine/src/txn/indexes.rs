//! Index maintenance in a mutation: entries, unique constraints and totals.

use flower_api::manifest::Table;

use super::transaction::{DbError, Result, Transaction};
use crate::{
    data::{
        cell::target::IndexName,
        index::{Entries, StoredIndex},
        key::Space,
        range::KeyRange,
        record::{self, Row},
        totals::Totals,
        view::Direction,
    },
    deploy::Deployment,
};

/// The effect of one row's write on one index.
pub(crate) struct IndexChange<'a> {
    index: StoredIndex<'a>,
    old: Entries,
    new: Entries,
}

fn only_in<'a>(these: &'a Entries, those: &'a Entries) -> impl Iterator<Item = &'a Vec<u8>> {
    let keys = these.keys.iter();
    keys.filter(|key| those.keys.binary_search(key).is_err())
}

impl IndexChange<'_> {
    pub fn name(&self) -> IndexName {
        IndexName {
            table: self.index.table.to_owned(),
            physical: self.index.physical.to_owned(),
            fields: self.index.declared.on.len(),
        }
    }

    /// The entries whose readers are affected: those that come or go, and all of the row's
    /// entries if a summed field changes.
    pub fn affected(&self) -> impl Iterator<Item = &Vec<u8>> {
        let Self { old, new, .. } = self;
        let changed =
            |key: &&Vec<u8>| old.summed != new.summed || old.keys.binary_search(key).is_err();
        let all = only_in(old, new).chain(new.keys.iter().filter(changed));
        // Derived values cannot search.
        all.take_while(|_| self.index.declared.search.is_none())
    }
}

/// The indexes that change when a row goes from `old` to `new`.
pub(crate) fn changes<'a>(
    deployment: &'a Deployment,
    (table, declared): (&'a str, &'a Table),
    id: &str,
    old: Option<&Row>,
    new: Option<&Row>,
) -> Result<Vec<IndexChange<'a>>> {
    let mut changes = Vec::new();
    for index in deployment.indexes(table, declared) {
        let (old, new) = (index.entries(old, id)?, index.entries(new, id)?);
        if old != new {
            changes.push(IndexChange { index, old, new });
        }
    }
    Ok(changes)
}

impl Transaction {
    /// Enforces unique indexes and computes the new totals. It writes nothing, because a handler
    /// may catch the error and go on.
    pub(super) fn check_indexes(
        &mut self,
        changes: &[IndexChange],
    ) -> Result<Vec<(Vec<u8>, Totals)>> {
        let mut totals = Vec::new();
        for IndexChange { index, old, new } in changes {
            for prefix in only_in(new, old).filter_map(|key| index.unique_prefix(key)) {
                let range = KeyRange::of_prefix(prefix);
                let found =
                    self.scan(Space::Index, &range, Direction::Forward, 1, &mut |_, _| {
                        false
                    })?;
                if found.is_some_and(|(_, present)| present) {
                    // End users see this message, so it names neither the other row nor a value.
                    return Err(DbError::Duplicate(self.disclose(format!(
                        "{}: another row already has the same {}",
                        index.name(),
                        index.declared.on.join(", ")
                    ))));
                }
            }
            if index.declared.has_totals() {
                totals.extend(index.updated_totals(old, new, |key| self.read(Space::Index, key))?);
            }
        }
        Ok(totals)
    }

    pub(super) fn write_indexes(
        &mut self,
        changes: &[IndexChange],
        totals: Vec<(Vec<u8>, Totals)>,
    ) -> Result<()> {
        let revision = self.stamp.revision;
        for IndexChange { old, new, .. } in changes {
            for key in only_in(old, new) {
                self.put_mark(Space::Index, key.clone(), None)?;
            }
            for key in only_in(new, old) {
                self.put_mark(Space::Index, key.clone(), Some(record::value(revision, "")))?;
            }
        }
        for (key, totals) in totals {
            // Rewriting unchanged totals would invalidate their readers.
            let (stored, value) = (self.view.get(Space::Index, &key)?, totals.encode(revision));
            match stored.as_deref().map(record::body) == value.as_deref().map(record::body) {
                true => self.unput(Space::Index, &key),
                false => self.put(Space::Index, key, value)?,
            }
        }
        Ok(())
    }
}
