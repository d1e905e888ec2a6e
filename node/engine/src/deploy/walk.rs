//! Bounded, read-only scans of rows and of the active deployment's cells.

use std::ops::Bound;

use bytes::Bytes;
use flower_api::plain;

use super::{Deployment, sample};
use crate::{
    data::{
        codec,
        key::Space,
        range::ROW_TAIL,
        record::{self, Row},
        view::{Direction, View},
    },
    error::ViewError,
};

/// Rows are counted up to this number, and estimated beyond it.
const COUNTED: u64 = 10_000;
/// The size of the sample for that estimate.
const SAMPLED_RUNS: usize = 64;
/// The most keys that one scan visits, including those that it skips.
const VISITED: usize = 16_000;
/// The most bytes of rows and adjacent cells read in one scan. A single record may exceed it.
pub(super) const AT_ONCE: usize = 4 << 20;

/// A chunk of a prefix scan.
pub(crate) struct ScanChunk {
    /// The matching records, in order.
    pub found: Vec<(Bytes, Bytes)>,
    /// The last key visited, if any.
    pub last: Option<Vec<u8>>,
    /// Whether the scan reached the end of the prefix.
    pub end: bool,
}

impl ScanChunk {
    /// Keeps the first `count` records, and leaves the others to the next batch.
    pub fn truncate(&mut self, count: usize) {
        if count < self.found.len() {
            self.found.truncate(count);
            self.last = self.found.last().map(|(key, _)| key.to_vec());
            self.end = false;
        }
    }
}

/// Scans the keys with `prefix` after `after`, or from the start if that is empty. Stops after
/// `most` matching records or `bytes` bytes.
pub(crate) fn scan_chunk(
    view: &dyn View,
    space: Space,
    prefix: &[u8],
    after: &[u8],
    (most, bytes): (usize, usize),
    wanted: &dyn Fn(&[u8]) -> bool,
) -> Result<ScanChunk, ViewError> {
    let end = codec::after_prefix(prefix);
    let from = match after {
        [] => Bound::Included(prefix),
        after => Bound::Excluded(after),
    };
    let to = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let mut out = ScanChunk {
        found: Vec::new(),
        last: None,
        end: true,
    };
    let (mut visited, mut read) = (0, 0);
    view.scan(space, from, to, Direction::Forward, &mut |key, value| {
        if out.found.len() >= most || visited >= most.max(VISITED) || read >= bytes {
            out.end = false;
            return false;
        }
        visited += 1;
        read += key.len() + value.len();
        out.last = Some(key.to_vec());
        if wanted(key) {
            out.found
                .push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        }
        true
    })?;
    Ok(out)
}

/// The next rows of a table.
pub(crate) fn rows(
    view: &dyn View,
    table: &str,
    after: &[u8],
    most: usize,
) -> Result<ScanChunk, ViewError> {
    let prefix = record::table_prefix(table);
    let row = |key: &[u8]| key.ends_with(ROW_TAIL);
    scan_chunk(view, Space::Data, &prefix, after, (most, AT_ONCE), &row)
}

/// The JSON of up to `most` rows of a table, with their ids, from the id `first` onward.
///
/// # Errors
/// If the state cannot be read.
pub fn rows_from(
    view: &dyn View,
    table: &str,
    first: &str,
    most: usize,
) -> Result<Vec<String>, ViewError> {
    let before = [&record::table_prefix(table), first.as_bytes()].concat();
    let found = rows(view, table, &before, most)?.found;
    let json = |(key, value): &(Bytes, Bytes)| {
        let id = record::id_of_row_key(key)?;
        Some(record::with_id(id, record::body(value)?))
    };
    Ok(found.iter().filter_map(json).collect())
}

/// The next cells of a derived value of `deployment`.
pub(crate) fn cells(
    view: &dyn View,
    deployment: &Deployment,
    name: &str,
    after: &[u8],
    most: usize,
) -> Result<(Space, ScanChunk), ViewError> {
    let of = deployment.generation_of(name);
    let home = deployment.manifest.derived.get(name).and_then(|d| d.home());
    let most = (most, AT_ONCE);
    let Some(table) = home else {
        let found = scan_chunk(view, Space::Cells, &of.cells(name), after, most, &|_| true)?;
        return Ok((Space::Cells, found));
    };
    let tail = [&b"\0c"[..], of.named(name).as_bytes()].concat();
    let cell = |key: &[u8]| key.ends_with(&tail);
    let prefix = record::table_prefix(table);
    let found = scan_chunk(view, Space::Data, &prefix, after, most, &cell)?;
    Ok((Space::Data, found))
}

/// Whether a derived value may have cells. Returns true if a short scan cannot tell.
pub(super) fn has_cells(
    view: &dyn View,
    deployment: &Deployment,
    name: &str,
) -> Result<bool, ViewError> {
    let (_, found) = cells(view, deployment, name, &[], 1)?;
    Ok(!found.found.is_empty() || !found.end)
}

/// The number of rows in a table. For a large table it comes from the maintained totals, or from a
/// sample where those leave it open.
pub(super) fn rows_of(view: &dyn View, table: &str) -> Result<u64, ViewError> {
    let prefix = record::table_prefix(table);
    let end = codec::after_prefix(&prefix);
    let (from, to) = (
        Bound::Included(&prefix[..]),
        end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
    );
    let mut rows = 0;
    view.scan(Space::Data, from, to, Direction::Forward, &mut |key, _| {
        rows += u64::from(key.ends_with(ROW_TAIL));
        rows < COUNTED
    })?;
    if rows < COUNTED {
        return Ok(rows);
    }
    let [least, most] = (view.row_bounds(view.partition(), table)).unwrap_or([0, u64::MAX]);
    let runs = match least < most {
        true => sample::runs(view, table, SAMPLED_RUNS)?,
        false => Vec::new(),
    };
    let sampled = runs.iter().map(|run| run.rows).sum::<f64>() as u64;
    Ok(sampled.clamp(least, most).max(COUNTED))
}

/// Formats a row count.
pub(super) fn shown(rows: u64) -> String {
    if rows < COUNTED {
        rows.to_string()
    } else {
        format!("about {rows}")
    }
}

/// Decodes a stored row.
///
/// # Errors
/// If it is corrupt.
pub(super) fn row(table: &str, key: &[u8], value: &[u8]) -> Result<(String, Row), ViewError> {
    let damaged = || ViewError(format!("a row of table {table} is corrupt"));
    let id = record::id_of_row_key(key).ok_or_else(damaged)?;
    let body = record::body(value).ok_or_else(damaged)?;
    let row = plain::object(body).map_err(|_| damaged())?;
    Ok((id.to_owned(), row))
}
