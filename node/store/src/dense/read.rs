//! Lookups and scans in a table of blocks.

use std::{
    cmp::Ordering,
    ops::{Bound, RangeBounds},
};

use flower_engine::Direction;
use redb::ReadableTable;

use super::{
    Bytes,
    block::{Decoded, Key, Reader},
    damaged,
};

type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

pub(crate) fn get(
    table: &impl ReadableTable<Bytes, Bytes>,
    wanted: &[u8],
) -> Result<Option<bytes::Bytes>, redb::Error> {
    let Some((first, block)) = table.upper_bound(Bound::Included(wanted))?.peek_prev()? else {
        return Ok(None);
    };
    find(first.value(), block.value(), wanted).ok_or_else(damaged)
}

fn find(first: &[u8], block: &[u8], wanted: &[u8]) -> Option<Option<bytes::Bytes>> {
    let (mut reader, mut key) = (Reader::new(block)?, Key::default());
    reader.seek(first, wanted, &mut key)?;
    while !reader.is_done() {
        let (key, _, value) = reader.next(first, &mut key)?;
        match key.cmp(wanted) {
            Ordering::Less => {}
            Ordering::Greater => break,
            Ordering::Equal => {
                let buffer = &mut Vec::with_capacity(256);
                return Some(Some(bytes::Bytes::copy_from_slice(value.decode(buffer)?)));
            }
        }
    }
    Some(None)
}

pub(crate) fn scan(
    table: &impl ReadableTable<Bytes, Bytes>,
    bounds: Bounds<'_>,
    direction: Direction,
    visit: Visit<'_>,
) -> Result<(), redb::Error> {
    match direction {
        Direction::Forward => forward(table, bounds, visit),
        Direction::Backward => backward(table, bounds, visit),
    }
}

fn is_after(start: Bound<&[u8]>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&(start, Bound::Unbounded), key)
}

fn is_before(end: Bound<&[u8]>, key: &[u8]) -> bool {
    RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), key)
}

fn forward(
    table: &impl ReadableTable<Bytes, Bytes>,
    (mut from, to): Bounds<'_>,
    visit: Visit<'_>,
) -> Result<(), redb::Error> {
    let start = match from {
        Bound::Included(key) | Bound::Excluded(key) => key,
        Bound::Unbounded => &[],
    };
    let mut cursor = table.upper_bound(Bound::Included(start))?;
    let mut containing = cursor.peek_prev()?;
    let (mut key, mut buffer) = (Key::default(), Vec::new());
    while let Some((first, block)) = containing
        .take()
        .map_or_else(|| cursor.next(), |found| Ok(Some(found)))?
    {
        let mut reader = Reader::new(block.value()).ok_or_else(damaged)?;
        let first = first.value();
        if first < start {
            reader.seek(first, start, &mut key).ok_or_else(damaged)?;
        }
        while !reader.is_done() {
            let (key, _, value) = reader.next(first, &mut key).ok_or_else(damaged)?;
            if !is_after(from, key) {
                continue;
            }
            from = Bound::Unbounded;
            if !is_before(to, key) || !visit(key, value.decode(&mut buffer).ok_or_else(damaged)?) {
                return Ok(());
            }
        }
    }
    Ok(())
}

fn backward(
    table: &impl ReadableTable<Bytes, Bytes>,
    (from, to): Bounds<'_>,
    visit: Visit<'_>,
) -> Result<(), redb::Error> {
    let (mut cursor, mut buffer) = (table.upper_bound(to)?, Vec::new());
    while let Some((first, block)) = cursor.prev()? {
        let block = Decoded::new(first.value(), block.value()).ok_or_else(damaged)?;
        let records = block.records().rev();
        for (key, _, value) in records.skip_while(|(key, ..)| !is_before(to, key)) {
            if !is_after(from, key) || !visit(key, value.decode(&mut buffer).ok_or_else(damaged)?) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Visits all records of a block. Fails if it is malformed or empty, if it does not begin with
/// `first`, or if `visit` rejects a record.
pub(crate) fn visit_block(
    first: &[u8],
    block: &[u8],
    visit: &mut impl FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), redb::Error> {
    let mut reader = Reader::new(block).ok_or_else(damaged)?;
    let (mut key, mut buffer, mut expected) = (Key::default(), Vec::new(), Some(first));
    while expected.is_some() || !reader.is_done() {
        let (key, _, value) = reader.next(first, &mut key).ok_or_else(damaged)?;
        let value = value.decode(&mut buffer).ok_or_else(damaged)?;
        if expected.take().is_some_and(|first| first != key) || !visit(key, value) {
            return Err(damaged());
        }
    }
    Ok(())
}
