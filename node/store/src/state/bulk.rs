//! Writes a sorted run of keys to a table, in bulk where new keys are adjacent.

use std::ops::Bound;

use flower_engine::{Write, data::parts::Count};
use redb::{Table, WriteTransaction};

use crate::{dense, tables, view::Totals};

type Bytes = &'static [u8];

/// A gap with fewer new keys than this does not repay the cost of a cursor.
const MIN_BULK: usize = 4;

/// Applies the sorted, distinct writes of one space and updates `totals`. `resized` is told how
/// each record has changed.
pub(crate) fn write_run(
    txn: &WriteTransaction,
    wants_dense: bool,
    mut run: &[&Write],
    totals: &mut Totals,
    resized: &mut impl FnMut(&Write, Count),
) -> Result<(), redb::Error> {
    if let Some(writer) = dense::Writer::open(txn, run[0].space, totals, wants_dense)? {
        let changes: Vec<_> = run
            .iter()
            .map(|write| (&write.key[..], write.value.as_deref()))
            .collect();
        return writer.write(&changes, &mut |at, old| {
            count(run[at], old, totals, resized)
        });
    }
    let mut table = txn.open_table(tables::of_space(run[0].space))?;
    // New keys since the last attempt. Attempts back off while the keys are scattered.
    let (mut inserted, mut patience) = (0, 1);
    while let Some((write, rest)) = run.split_first() {
        run = rest;
        inserted += usize::from(write_one(&mut table, write, totals, resized)?);
        if inserted >= patience && run.len() >= MIN_BULK {
            let filled = fill_gap(&mut table, run, totals, resized)?;
            run = &run[filled..];
            (inserted, patience) = (0, if filled == 0 { 2 * patience } else { 1 });
        }
    }
    Ok(())
}

/// Accounts for a write that replaces `old`.
pub(super) fn count(
    write @ Write { space, key, value }: &Write,
    old: Option<&[u8]>,
    totals: &mut Totals,
    resized: &mut impl FnMut(&Write, Count),
) {
    if let Some(value) = value {
        totals.add(*space, key, value);
    }
    if let Some(old) = old {
        totals.subtract(*space, key, old);
    }
    let new = value.as_ref().map(bytes::Bytes::len);
    resized(write, Count::change(key, old.map(<[u8]>::len), new));
}

/// Returns whether the key is new.
fn write_one(
    table: &mut Table<Bytes, Bytes>,
    write @ Write { key, value, .. }: &Write,
    totals: &mut Totals,
    resized: &mut impl FnMut(&Write, Count),
) -> Result<bool, redb::Error> {
    let before = match value {
        Some(value) => table.insert(&key[..], &value[..])?,
        None => table.remove(&key[..])?,
    };
    count(
        write,
        before.as_ref().map(|before| before.value()),
        totals,
        resized,
    );
    Ok(value.is_some() && before.is_none())
}

/// Applies the leading writes that fall between two stored keys, and returns their number.
fn fill_gap(
    table: &mut Table<Bytes, Bytes>,
    run: &[&Write],
    totals: &mut Totals,
    resized: &mut impl FnMut(&Write, Count),
) -> Result<usize, redb::Error> {
    let mut cursor = table.lower_bound_mut(Bound::Included(&run[0].key[..]))?;
    let fitting = match cursor.peek_next()? {
        Some((next, _)) => run.partition_point(|write| write.key[..] < *next.value()),
        None => run.len(),
    };
    let filled = if fitting < MIN_BULK { 0 } else { fitting };
    for write @ Write { key, value, .. } in &run[..filled] {
        if let Some(value) = value {
            count(write, None, totals, resized);
            cursor.insert_before(&key[..], &value[..])?;
        }
    }
    cursor.close()?;
    Ok(filled)
}
