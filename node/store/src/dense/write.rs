//! Merges sorted changes into a table of blocks.

use std::ops::Bound;

use redb::{ReadableTable, Table};

use super::{
    Bytes,
    block::{self, Decoded, Record, Value, entry_bytes},
    damaged,
    delta::shared,
};

/// A key and its new value; `None` deletes it.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// A block's key and contents.
type Block = (Vec<u8>, Vec<u8>);

/// Applies the changes, and returns by how many bytes the blocks have grown.
pub(super) fn write(
    table: &mut Table<Bytes, Bytes>,
    changes: &[Change<'_>],
    replaced: &mut impl FnMut(usize, Option<&[u8]>),
) -> Result<i64, redb::Error> {
    let (mut done, mut growth) = (0, 0);
    while done < changes.len() {
        let replaced = &mut |at, value: Option<&[u8]>| replaced(done + at, value);
        let rewrite = rewrite(table, &changes[done..], replaced)?;
        done += rewrite.changes;
        growth += store(table, rewrite)?;
    }
    Ok(growth)
}

/// The replacement of one block.
struct Rewrite {
    /// The number of changes that it includes.
    changes: usize,
    /// The old block's key and size.
    old: Option<(Vec<u8>, usize)>,
    new: Vec<Block>,
    /// Whether the first new block equals the old one.
    keeps_old: bool,
}

/// Merges the leading changes that belong to the same block.
fn rewrite(
    table: &Table<Bytes, Bytes>,
    changes: &[Change<'_>],
    replaced: &mut impl FnMut(usize, Option<&[u8]>),
) -> Result<Rewrite, redb::Error> {
    let key = changes[0].0;
    let below = |end: &[u8]| changes.partition_point(|(key, _)| *key < end);
    let through = |end: &[u8]| changes.partition_point(|(key, _)| *key <= end);
    let mut cursor = table.upper_bound(Bound::Included(key))?;
    let (before, after);
    before = cursor.peek_prev()?;
    let mut old = before
        .as_ref()
        .map(|(key, block)| (key.value(), block.value()));
    if let Some((first, stored)) = old
        && let Some(spliced) = block::splice(first, stored, changes)
    {
        match spliced.old {
            Some(value) => replaced(0, Some(value.decode(&mut Vec::new()).ok_or_else(damaged)?)),
            None => replaced(0, None),
        }
        return Ok(Rewrite {
            changes: 1,
            keeps_old: spliced.block == stored,
            old: Some((first.to_vec(), entry_bytes(first, stored))),
            new: vec![(first.to_vec(), spliced.block)],
        });
    }
    let decode = |(key, block)| Decoded::new(key, block).ok_or_else(damaged);
    let mut decoded = old.map(decode).transpose()?.unwrap_or_default();
    let count = match decoded.last_key() {
        Some(last) if key <= last => through(last),
        last => {
            after = cursor.peek_next()?;
            match after
                .as_ref()
                .map(|(key, block)| (key.value(), block.value()))
            {
                None => changes.len(),
                // A key between two blocks joins the one whose keys it resembles more.
                Some((next, _)) if last.is_some_and(|k| shared(k, key) >= shared(next, key)) => {
                    below(next)
                }
                Some(next) => {
                    (old, decoded) = (Some(next), decode(next)?);
                    through(decoded.last_key().unwrap_or_default())
                }
            }
        }
    };
    let merged = merge(&decoded, &changes[..count.max(1)], replaced).ok_or_else(damaged)?;
    let new = split(&merged, &decoded.bases).ok_or_else(damaged)?;
    Ok(Rewrite {
        changes: count.max(1),
        keeps_old: old.is_some() && old == new.first().map(|(key, block)| (&key[..], &block[..])),
        old: old.map(|(key, block)| (key.to_vec(), entry_bytes(key, block))),
        new,
    })
}

struct Merged<'a> {
    records: Vec<Record<'a>>,
    /// The records from here on have keys above all old ones.
    appended_from: usize,
}

fn merge<'a>(
    old: &'a Decoded<'_>,
    changes: &[Change<'a>],
    replaced: &mut impl FnMut(usize, Option<&[u8]>),
) -> Option<Merged<'a>> {
    let mut records = Vec::with_capacity(old.records().len() + changes.len());
    let mut changes = changes.iter().copied().enumerate().peekable();
    let new = |(key, value): Change<'a>| {
        let (key_delta, value) = (None, Value::New(value?));
        Some(Record {
            key,
            key_delta,
            value,
        })
    };
    // Whether the last record is the old predecessor of the next old one.
    let (mut adjacent, mut buffer) = (false, Vec::new());
    for (key, delta, stored) in old.records() {
        while let Some((at, change)) = changes.next_if(|(_, change)| change.0 < key) {
            replaced(at, None);
            adjacent &= change.1.is_none();
            records.extend(new(change));
        }
        let value = match changes.next_if(|(_, change)| change.0 == key) {
            None => Some(Value::Stored(stored)),
            Some((at, (_, value))) => {
                replaced(at, Some(stored.decode(&mut buffer)?));
                value.map(Value::New)
            }
        };
        let key_delta = delta.filter(|_| adjacent);
        adjacent = value.is_some();
        records.extend(value.map(|value| Record {
            key,
            key_delta,
            value,
        }));
    }
    let appended_from = records.len();
    for (at, change) in changes {
        replaced(at, None);
        records.extend(new(change));
    }
    Some(Merged {
        records,
        appended_from,
    })
}

/// Divides records into blocks. Appends fill their blocks. Other blocks that overflow are cut where
/// adjacent keys differ most, so that the end of a table becomes the end of a block.
fn split<'a>(merged: &Merged<'a>, bases: &[&'a [u8]]) -> Option<Vec<Block>> {
    let (mut blocks, mut start) = (Vec::new(), 0);
    while let rest @ [first, ..] = &merged.records[start..] {
        let is_stored = |record: &Record<'_>| matches!(record.value, Value::Stored(_));
        let old = &rest[..merged.appended_from.saturating_sub(start)];
        let bases = if old.iter().any(is_stored) {
            bases
        } else {
            &[]
        };
        let (mut block, mut count) = block::build(rest, bases)?;
        if count < old.len() && rest.len() < 2 * count {
            let cost = |at: &usize| {
                let prefix = shared(rest[at - 1].key, rest[*at].key);
                (prefix, at.abs_diff(rest.len() / 2))
            };
            let cut = (count / 4 + 1..=count).min_by_key(cost)?;
            (block, count) = block::build(&rest[..cut], bases)?;
        }
        blocks.push((first.key.to_vec(), block));
        start += count;
    }
    Some(blocks)
}

/// Returns by how many bytes the blocks have grown.
fn store(table: &mut Table<Bytes, Bytes>, rewrite: Rewrite) -> Result<i64, redb::Error> {
    let Rewrite {
        old,
        new,
        keeps_old,
        ..
    } = rewrite;
    let bytes: usize = new.iter().map(|(key, block)| entry_bytes(key, block)).sum();
    let growth = bytes as i64 - old.as_ref().map_or(0, |(_, bytes)| *bytes) as i64;
    let mut added = &new[..];
    match (old, &new[..]) {
        (Some((old, _)), [(key, block), rest @ ..]) if old == *key => {
            if !keeps_old {
                table.insert(&key[..], &block[..])?;
            }
            added = rest;
        }
        (Some((old, _)), _) => drop(table.remove(&old[..])?),
        (None, _) => {}
    }
    match added {
        [] => {}
        [(key, block)] => drop(table.insert(&key[..], &block[..])?),
        [(first, _), ..] => {
            let mut cursor = table.lower_bound_mut(Bound::Included(&first[..]))?;
            for (key, block) in added {
                cursor.insert_before(&key[..], &block[..])?;
            }
            cursor.close()?;
        }
    }
    Ok(growth)
}
