//! Ranges that span the items of an indexed list. A row has an entry for each item, and counts only at
//! the first that the range meets. That needs no state, so it holds across pages.

use flower_api::{manifest::FieldType, plain};
use serde_json::{Map, Value};

use super::{CHUNK_ROWS, Cursor, RangeRequest, Scan, Source, refs};
use crate::{
    Deployment, Direction,
    data::{range::KeyRange, view::within},
    txn::transaction::{Result, Transaction, damaged, declared},
};

/// The position and the name of the index's list field, unless `conditions` give it one value.
pub(super) fn spanned<'a>(
    deployment: &'a Deployment,
    wanted: &RangeRequest,
    conditions: &Map<String, Value>,
) -> Option<(usize, &'a String)> {
    let table = deployment.manifest.tables.get(wanted.table)?;
    let mut fields = table.indexes.get(wanted.index)?.on.iter().enumerate();
    fields.find(|(_, field)| {
        let ty = table.field(field).map(FieldType::required);
        matches!(ty, Some(FieldType::List { .. }))
            && conditions.get(*field).is_none_or(Value::is_object)
    })
}

impl Transaction {
    /// Visits up to `most` entries of a cursor whose range is, or was at first, `whole`.
    pub(super) fn walk_distinct(
        &mut self,
        cursor: &Cursor,
        whole: &KeyRange,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let (mut range, mut left) = (cursor.range.clone(), most);
        while left > 0 {
            let scan = Scan {
                range: &range,
                ..cursor.scan(false)
            };
            let (wanted, mut keys) = (left.min(CHUNK_ROWS), Vec::new());
            self.scan_source(&cursor.source, &scan, wanted, &mut |key, _| {
                keys.push(key.to_vec());
                true
            })?;
            for key in &keys {
                if self.is_first_entry(cursor, whole, key)? {
                    left -= 1;
                    if !take(key, &[]) {
                        return Ok(());
                    }
                }
            }
            match keys.pop().filter(|_| keys.len() as u64 + 1 == wanted) {
                Some(last) => range.pass(last, cursor.direction),
                None => break,
            }
        }
        Ok(())
    }

    fn is_first_entry(&mut self, cursor: &Cursor, whole: &KeyRange, key: &[u8]) -> Result<bool> {
        let corrupt = || damaged(&cursor.table, "?");
        let (Source::Index(name), Some(id)) = (&cursor.source, cursor.id(key)) else {
            return Err(corrupt());
        };
        let body = self.row_body(cursor.version, &cursor.table, &id)?;
        let row = body.and_then(|body| plain::object(&body).ok());
        let table = declared(&self.deployment, &cursor.table)?;
        let mut indexes = self.deployment.indexes(&cursor.table, table);
        let index = indexes.find(|index| index.physical == name.physical);
        let (row, index) = row.as_ref().zip(index).ok_or_else(corrupt)?;
        let keys = index.entries(Some(row), &id)?.keys.into_iter();
        let mut keys = keys.filter(|key| within(key, refs(&whole.from), refs(&whole.to)));
        let first = match cursor.direction {
            Direction::Forward => keys.next(),
            Direction::Backward => keys.next_back(),
        };
        Ok(first.as_deref() == Some(key))
    }
}
