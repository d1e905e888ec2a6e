//! Reads the counts and sums that an index maintains for each prefix of its fields.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use flower_api::plain;
use serde_json::{Map, Value, json};

use super::{Cursor, RangeRequest, Source, lists};
use crate::{
    data::{
        codec,
        index::{StoredIndex, totals_prefix},
        key::Space,
        range::KeyRange,
        reads, record,
        totals::Totals,
        view::Direction,
    },
    deploy::Deployment,
    txn::transaction::{DbError, Result, Transaction, damaged},
};

/// The index that has totals for a range, and the position of `field` among its sums.
fn counted<'a>(
    deployment: &'a Deployment,
    wanted: &RangeRequest<'a>,
    cursor: &Cursor,
    field: Option<&str>,
) -> Option<(StoredIndex<'a>, usize)> {
    let is_plain = cursor.skip == 0 && cursor.merge.is_none() && wanted.limit.is_none();
    let table = (deployment.manifest.tables.get(wanted.table)).filter(|_| is_plain)?;
    let position = |index: &StoredIndex| match field {
        Some(field) => index.declared.sum.iter().position(|summed| summed == field),
        None => Some(0),
    };
    // An index without a list has one entry per row, so it also counts the whole table.
    let covers = |index: &StoredIndex| match &cursor.source {
        Source::Index(name) => name.physical == index.physical,
        _ => wanted.range == "{}" && table.lists_in(index.declared) == 0,
    };
    deployment
        .indexes(wanted.table, table)
        .filter(|index| index.declared.has_totals() && covers(index))
        .find_map(|index| Some((index, position(&index)?)))
}

/// How many fields of a range have a value, and whether the next one has bounds.
fn shape(wanted: &RangeRequest) -> (usize, bool) {
    let fields = plain::object(wanted.range).unwrap_or_default();
    let has_bounds = fields.values().any(Value::is_object);
    (fields.len() - usize::from(has_bounds), has_bounds)
}

/// The keys of the totals that belong to a range of entries.
fn totals_range(index: &StoredIndex, entries: &KeyRange) -> KeyRange {
    let prefix = record::index_prefix(index.table, index.physical);
    let end = codec::after_prefix(&totals_prefix(index.table, index.physical));
    let moved = |key: &Vec<u8>| match key.starts_with(&prefix) {
        true => index.totals_key(key),
        false => end.clone().unwrap_or_default(),
    };
    KeyRange {
        from: entries.from.as_ref().map(moved),
        to: entries.to.as_ref().map(moved),
    }
}

impl Transaction {
    /// The count of a range and its sum of `field`, if an index maintains them.
    pub(super) fn totals(
        &mut self,
        wanted: &RangeRequest,
        cursor: &Cursor,
        field: Option<&str>,
    ) -> Result<Option<(u64, f64)>> {
        let deployment = Arc::clone(&self.deployment);
        // Totals count entries, of which a row may have several in such a range.
        let counted = counted(&deployment, wanted, cursor, field);
        let Some((index, position)) = counted.filter(|_| cursor.spanned.is_none()) else {
            return Ok(None);
        };
        let (fields, has_bounds) = shape(wanted);
        if !index.has_totals(fields + usize::from(has_bounds)) {
            return Ok(None);
        }
        let mut totals = Totals::default();
        if has_bounds {
            self.each_value(&index, cursor, fields, &mut |_, one| totals.merge(&one))?;
        } else {
            let key = match (&cursor.source, &cursor.range.from) {
                (Source::Index(_), Bound::Included(prefix)) => index.totals_key(prefix),
                _ => totals_prefix(index.table, index.physical),
            };
            totals = Totals::decode(self.read(Space::Index, &key)?)?;
        }
        self.depend_on_entries(cursor, totals.count > 0);
        Ok(Some((totals.count, totals.sum(position))))
    }

    /// The totals for each value of the first field that the range does not fix, as a JSON list.
    pub fn list_totals(&mut self, wanted: &RangeRequest) -> Result<String> {
        let cursor = self.cursor(wanted)?;
        let deployment = Arc::clone(&self.deployment);
        let wrong =
            |why: &str| DbError::Wrong(format!("{}.{}.totals: {why}", wanted.table, wanted.index));
        let Some((index, _)) = counted(&deployment, wanted, &cursor, None) else {
            return Err(wrong("declare the index with count or sum"));
        };
        let (fields, _) = shape(wanted);
        if !index.has_totals(fields + 1) {
            return Err(wrong(match fields < index.declared.on.len() {
                true => "the last field of a unique index has one row for each value; use range()",
                false => "every field has a value; use range() with count() or sum()",
            }));
        }
        let conditions = plain::object(wanted.range).unwrap_or_default();
        if let Some((at, list)) = lists::spanned(&deployment, wanted, &conditions)
            && at > fields
        {
            return Err(wrong(&format!(
                "a row would count once for each item of '{list}'; use an index without that list"
            )));
        }
        let mut list = Vec::new();
        self.each_value(&index, &cursor, fields, &mut |key, totals| {
            let sums = index.declared.sum.iter().enumerate();
            let sums = sums.map(|(at, field)| (field.clone(), json!(totals.sum(at))));
            let one = json!({ "key": key, "count": totals.count, "sums": Map::from_iter(sums) });
            list.push(one.to_string());
        })?;
        self.depend_on_entries(&cursor, !list.is_empty());
        Ok(super::list(&list))
    }

    fn depend_on_entries(&mut self, cursor: &Cursor, are_present: bool) {
        if let Source::Index(name) = &cursor.source {
            let window = reads::window_of(cursor.space, &cursor.range);
            self.graph.read_window(name, window.clone(), are_present);
            self.reads.window(window);
        }
    }

    /// Visits the totals of each value of the field after the first `fields`. Each counts as a row.
    fn each_value(
        &mut self,
        index: &StoredIndex,
        cursor: &Cursor,
        fields: usize,
        visit: &mut dyn FnMut(Value, Totals),
    ) -> Result<()> {
        let prefix_bytes = totals_prefix(index.table, index.physical).len();
        let mut range = totals_range(index, &cursor.range);
        // The totals of longer prefixes follow those of each value, and are skipped.
        let chunk = match index.has_totals(fields + 2) {
            true => 1,
            false => super::CHUNK_ROWS,
        };
        loop {
            let mut found = Vec::new();
            let mut take = |key: &[u8], value: &[u8]| {
                found.push((key.to_vec(), Bytes::copy_from_slice(value)));
                true
            };
            self.scan(Space::Index, &range, Direction::Forward, chunk, &mut take)?;
            if found.is_empty() {
                return Ok(());
            }
            for (key, stored) in found {
                let pop = |rest| codec::pop(rest).ok_or_else(|| damaged(index.table, "?"));
                let rest = (0..fields).try_fold(&key[prefix_bytes..], |rest, _| {
                    pop(rest).map(|(_, after)| after)
                })?;
                if rest.is_empty() {
                    range.from = Bound::Excluded(key.clone());
                    continue;
                }
                visit(pop(rest)?.0, Totals::decode(Some(stored))?);
                range.from = Bound::Included(codec::after_prefix(&key).unwrap_or_default());
            }
        }
    }
}
