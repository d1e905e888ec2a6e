//! The index over a derived value's results. Each stored cell without an error has an entry,
//! ordered by value and then by key. All of an entry's data is in its key.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::manifest::Derived;

use crate::{
    data::{
        cell::{CellId, CellOutcome, keys::entry_key},
        codec,
        key::Space,
        record,
    },
    txn::transaction::{Result, Transaction},
};

/// Decodes an entry into a row with the cell's key fields and `value`; `None` if it is malformed.
pub(crate) fn row_of_entry(declared: &Derived, suffix: &[u8]) -> Option<String> {
    let (value, mut rest) = codec::pop(suffix)?;
    let mut row = Vec::with_capacity(declared.key.len() + 1);
    for (field, _) in &declared.key {
        let (part, after) = codec::pop(rest)?;
        row.push((field.as_str(), part));
        rest = after;
    }
    match row.iter_mut().find(|(field, _)| *field == "value") {
        Some((_, shadowed)) => *shadowed = value,
        None => row.push(("value", value)),
    }
    rest.is_empty()
        .then(|| record::object_json(row.into_iter()))
}

impl Transaction {
    /// Turns an outcome into an error if its value cannot be indexed.
    pub(crate) fn indexable(
        &self,
        id: &CellId,
        declared: &Derived,
        outcome: CellOutcome,
    ) -> CellOutcome {
        let of = self.deployment.generation_of(id.name());
        match &declared.index {
            Some(index) if !outcome.failed => match entry_key(of, id, index, &outcome) {
                Ok(_) => outcome,
                Err(why) => CellOutcome::error(why),
            },
            _ => outcome,
        }
    }

    /// Updates a cell's entry for a new outcome. `None` means that the cell does not exist.
    pub(crate) fn index_value(
        &mut self,
        id: &CellId,
        old: Option<&CellOutcome>,
        new: Option<&CellOutcome>,
    ) -> Result<()> {
        let deployment = Arc::clone(&self.deployment);
        let Some(index) = &Self::derived(&deployment, id.name())?.index else {
            return Ok(());
        };
        let key = |outcome: Option<&CellOutcome>| {
            let value = outcome.filter(|outcome| !outcome.failed)?;
            entry_key(deployment.generation_of(id.name()), id, index, value).ok()
        };
        let (before, after) = (key(old), key(new));
        if before == after {
            return Ok(());
        }
        if let Some(key) = before {
            self.put_mark(Space::Index, key, None)?;
        }
        if let Some(key) = after {
            let value: Bytes = record::value(self.stamp.revision, "");
            self.put_mark(Space::Index, key, Some(value))?;
        }
        Ok(())
    }
}
