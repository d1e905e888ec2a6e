//! The overflow table of a damaged state file.
//!
//! A write cannot replace a record on a page that is unreadable. From the first such write on, all
//! writes go to this table, which reads consult first. The member thus keeps applying the log, and
//! only reads of the damaged pages fail.

use std::{cmp::Ordering, ops::Bound};

use bytes::Bytes;
use flower_engine::{Direction, Space, Write};
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, TableError, WriteTransaction};

use crate::tables::{self, OVERFLOW};

/// The first byte of a value.
const DELETED: u8 = 0;
const PRESENT: u8 = 1;

pub(crate) type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

fn key_of(space: Space, key: &[u8]) -> Vec<u8> {
    [&[space as u8], key].concat()
}

pub(crate) fn write(txn: &WriteTransaction, writes: &[&Write]) -> Result<(), redb::Error> {
    tables::add_to_format(txn, tables::WITH_OVERFLOW)?;
    let mut table = txn.open_table(OVERFLOW)?;
    for Write { space, key, value } in writes {
        let value = match value {
            Some(value) => [&[PRESENT], &value[..]].concat(),
            None => vec![DELETED],
        };
        table.insert(&key_of(*space, key)[..], &value[..])?;
    }
    Ok(())
}

pub(crate) struct Overflow(ReadOnlyTable<&'static [u8], &'static [u8]>);

impl Overflow {
    pub fn open(txn: &ReadTransaction) -> Result<Option<Self>, redb::Error> {
        match txn.open_table(OVERFLOW) {
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            table => Ok(Some(Self(table?))),
        }
    }

    /// The record's value, if it was written or deleted here.
    pub fn get(&self, space: Space, key: &[u8]) -> Result<Option<Option<Bytes>>, redb::Error> {
        let found = self.0.get(&key_of(space, key)[..])?;
        Ok(found.map(|raw| (raw.value().strip_prefix(&[PRESENT])).map(Bytes::copy_from_slice)))
    }

    /// Merges its records with those that `scan_table` visits in the same range.
    pub fn scan(
        &self,
        space: Space,
        (from, to): (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        scan_table: impl FnOnce(Visit<'_>) -> Result<(), redb::Error>,
        visit: Visit<'_>,
    ) -> Result<(), redb::Error> {
        let from = match from {
            Bound::Unbounded => Bound::Included(vec![space as u8]),
            bound => bound.map(|key| key_of(space, key)),
        };
        let to = match to {
            Bound::Unbounded => Bound::Excluded(vec![space as u8 + 1]),
            bound => bound.map(|key| key_of(space, key)),
        };
        let bounds = (
            from.as_ref().map(Vec::as_slice),
            to.as_ref().map(Vec::as_slice),
        );
        let mut range = self.0.range(bounds)?;
        let mut advance = || match direction {
            Direction::Forward => range.next().transpose(),
            Direction::Backward => range.next_back().transpose(),
        };
        let mut head = advance()?;
        // Visits the records up to and including the table's next one, or all that remain.
        let mut merge = |older: Option<(&[u8], &[u8])>| {
            while let Some((key, value)) = &head {
                let key = &key.value()[1..];
                let order = older.map_or(Ordering::Less, |(older, _)| match direction {
                    Direction::Forward => key.cmp(older),
                    Direction::Backward => older.cmp(key),
                });
                if order.is_gt() {
                    break;
                }
                let value = value.value().strip_prefix(&[PRESENT]);
                if value.is_some_and(|value| !visit(key, value)) {
                    return Ok(false);
                }
                head = advance()?;
                if order.is_eq() {
                    return Ok(true);
                }
            }
            Ok::<_, redb::Error>(older.is_none_or(|(key, value)| visit(key, value)))
        };
        let mut continues = Ok(true);
        scan_table(&mut |key, value| {
            continues = merge(Some((key, value)));
            matches!(continues, Ok(true))
        })?;
        if continues? {
            merge(None)?;
        }
        Ok(())
    }
}
