//! Range reads in a transaction: cursors, pages, counts and sums. They see the transaction's own
//! writes, and every entry scanned is charged.

mod lists;
mod merge;
mod totals;

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use flower_api::{manifest::FieldType, plain, wire::code};
use serde_json::{Map, Value, json};

use super::{
    derived,
    transaction::{DbError, Result, Transaction, damaged, declared},
    versions::{NOW, Version},
};
use crate::{
    data::{
        cell::target::IndexName,
        key::Space,
        range::{self, IdTail, KeyRange, ROW_TAIL},
        reads::{self, Window},
        record, types,
        view::{Direction, scan_merged},
    },
    deploy::Deployment,
    error::CallError,
    limits::setting,
    problem,
};
use merge::Merge;

/// A chunk ends with the row that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;
/// The chunk size, in rows, for the engine's own reads.
const CHUNK_ROWS: u64 = 64;
/// Keys that count as one row read, if their rows are not read.
pub(super) const KEYS_PER_ROW: u64 = 16;
/// The exception for an invalid paging cursor. It omits the client's input, because QuickJS
/// truncates long messages and this one is recognized by its text.
pub(crate) const BAD_CURSOR: &str =
    "invalid cursor: pass the cursor returned with the previous page of the same range";

/// A handler's range request.
#[derive(Debug, Clone)]
pub(crate) struct RangeRequest<'a> {
    pub table: &'a str,
    /// Empty for the table itself.
    pub index: &'a str,
    /// JSON of the range's conditions, or a pair of the number of rows to skip and the conditions.
    /// In a pair, a list of conditions asks for a merge.
    pub range: &'a str,
    pub descending: bool,
    /// The most rows to return; `None` for all.
    pub limit: Option<u64>,
}

/// The records that a range scans.
#[derive(Debug, Clone)]
enum Source {
    Rows,
    Index(IndexName),
    /// The entries of a derived value's index, whose keys contain all their data.
    Values,
}

/// An open range.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    /// The table or derived value.
    table: String,
    source: Source,
    space: Space,
    prefix_bytes: usize,
    range: KeyRange,
    direction: Direction,
    remaining: Option<u64>,
    /// Key of the last row that was read.
    last: Option<Vec<u8>>,
    /// The version of the write set that it reads.
    version: Version,
    /// The entries to pass before the first read.
    skip: u64,
    /// If present, it supplies the entries instead of `range`.
    merge: Option<Box<Merge>>,
    /// The whole range, if that spans the items of a list, and so can have a row several times.
    spanned: Option<Box<KeyRange>>,
}

/// The input of a scan.
struct Scan<'a> {
    version: Version,
    space: Space,
    range: &'a KeyRange,
    direction: Direction,
    /// Whether rows are left unread, which makes the scan cheaper.
    keys_only: bool,
}

impl Cursor {
    /// Continues after `key`, which it has visited.
    fn pass(&mut self, key: &[u8]) {
        match &mut self.merge {
            Some(merge) => merge.pass(key),
            None => self.range.pass(key.to_vec(), self.direction),
        }
    }

    /// Excludes the entries before `start` and after `end`, which must lie within the range.
    fn narrow(&mut self, start: Bound<Vec<u8>>, end: Bound<Vec<u8>>) {
        let (from, to) = match self.direction {
            Direction::Forward => (start, end),
            Direction::Backward => (end, start),
        };
        if let Some(merge) = &mut self.merge {
            return merge.narrow(refs(&from), refs(&to));
        }
        for (bound, new) in [(&mut self.range.from, from), (&mut self.range.to, to)] {
            if new != Bound::Unbounded {
                *bound = new;
            }
        }
    }

    fn scan(&self, keys_only: bool) -> Scan<'_> {
        Scan {
            version: self.version,
            space: self.space,
            range: &self.range,
            direction: self.direction,
            keys_only,
        }
    }

    fn id(&self, key: &[u8]) -> Option<String> {
        let id = match self.source {
            Source::Index(_) => record::id_of_index_key(key),
            Source::Rows => record::id_of_row_key(key),
            Source::Values => None,
        };
        id.map(str::to_owned)
    }
}

fn refs(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    match bound {
        Bound::Included(key) => Bound::Included(key),
        Bound::Excluded(key) => Bound::Excluded(key),
        Bound::Unbounded => Bound::Unbounded,
    }
}

impl Transaction {
    /// Opens a cursor and returns its number. The cursor does not see later writes.
    pub fn open(&mut self, wanted: &RangeRequest) -> Result<usize> {
        let mut cursor = self.cursor(wanted)?;
        if self.writable && !self.graph.evaluating() {
            cursor.version = self.versions.open();
        }
        self.cursors.push(cursor);
        Ok(self.cursors.len() - 1)
    }

    /// The first row of a range as JSON; empty if there is none.
    pub fn first(&mut self, wanted: &RangeRequest) -> Result<String> {
        let mut cursor = self.cursor(wanted)?;
        let mut found = None;
        self.walk(
            &mut cursor,
            wanted.limit.unwrap_or(1).min(1),
            &mut |key, value| {
                found = Some((key.to_vec(), value.to_vec()));
                true
            },
        )?;
        found.map_or(Ok(String::new()), |(key, value)| {
            self.row_at(&cursor, &key, &value)
        })
    }

    fn cursor(&mut self, wanted: &RangeRequest) -> Result<Cursor> {
        self.cost.ranges += 1;
        if self.cost.ranges > self.limits.ranges {
            let over = problem::budget(&self.limits, "ranges", self.limits.ranges, setting::RANGES);
            return Err(over.into());
        }
        let deployment = Arc::clone(&self.deployment);
        let request = plain::value(wanted.range)
            .map_err(|e| DbError::Wrong(format!("{}.range: {e}", wanted.table)))?;
        let (skip, conditions) = match &request {
            Value::Array(_) => (request[0].as_u64(), &request[1]),
            conditions => (Some(0), conditions),
        };
        let all = Map::new();
        let (skip, ops, ranges) = match (skip, conditions) {
            (Some(skip), Value::Object(ops)) => (skip, ops, None),
            (Some(skip), Value::Array(ranges)) => (skip, &all, Some(ranges)),
            _ => return Err(format!("{}.range: expected an object", wanted.table).into()),
        };
        let (source, prefix, range) = self.source(&deployment, wanted, ops)?;
        let merge = ranges.map(|ranges| self.merge(&deployment, wanted, ranges));
        let merge = merge.transpose()?.map(Box::new);
        let range = range.cut();
        let spans = merge.is_none() && lists::spanned(&deployment, wanted, ops).is_some();
        let spanned = spans.then(|| Box::new(range.clone()));
        let space = match source {
            Source::Rows => Space::Data,
            _ => Space::Index,
        };
        let direction = match wanted.descending {
            false => Direction::Forward,
            true => Direction::Backward,
        };
        Ok(Cursor {
            table: wanted.table.to_owned(),
            source,
            space,
            prefix_bytes: if merge.is_some() { 0 } else { prefix.len() },
            range,
            direction,
            remaining: wanted.limit,
            last: None,
            version: NOW,
            skip,
            merge,
            spanned,
        })
    }

    /// Resolves a request to its source, key prefix and bounds.
    fn source(
        &self,
        deployment: &Deployment,
        wanted: &RangeRequest,
        ops: &Map<String, Value>,
    ) -> Result<(Source, Vec<u8>, KeyRange)> {
        let fail = |why: String| match wanted.index {
            "" => DbError::Wrong(format!("{}.range: {why}", wanted.table)),
            index => DbError::Wrong(format!("{}.{index}.range: {why}", wanted.table)),
        };
        range::refuse_empty_bounds(ops).map_err(fail)?;
        // A mutation might delete what it finds. A derived value reads alike in every call.
        let may_omit_bounds = !self.writable || self.graph.evaluating();
        let bounds = |prefix: &[u8], fields: &[(&str, &FieldType)], tail| {
            let given = may_omit_bounds.then(|| range::without_null_bounds(fields, ops));
            range::bounds(
                prefix,
                fields,
                tail,
                given.flatten().as_ref().unwrap_or(ops),
            )
            .map_err(fail)
        };
        if let Some(derived) = deployment.manifest.derived.get(wanted.table) {
            if self.graph.evaluating() {
                let why = "a derived value cannot read the index of a derived value";
                return Err(fail(why.into()));
            }
            if derived.index.as_deref() != Some(wanted.index) {
                return Err(fail("the index does not exist".into()));
            }
            let prefix = record::index_prefix(
                wanted.table,
                &deployment.generation_of(wanted.table).named(wanted.index),
            );
            let value = ("value", &derived.value);
            let key = derived.key.iter().map(|(field, ty)| (field.as_str(), ty));
            let fields: Vec<(&str, &FieldType)> = [value].into_iter().chain(key).collect();
            let range = bounds(&prefix, &fields, IdTail::None)?;
            return Ok((Source::Values, prefix, range));
        }
        let table = declared(deployment, wanted.table)?;
        if wanted.index.is_empty() {
            if self.graph.evaluating() {
                return Err(fail(
                    "a derived value cannot scan a whole table; use an index".into(),
                ));
            }
            let prefix = record::table_prefix(wanted.table);
            let range = bounds(&prefix, &[], IdTail::Row)?;
            return Ok((Source::Rows, prefix, range));
        }
        let index = table
            .indexes
            .get(wanted.index)
            .filter(|index| index.search.is_none())
            .ok_or_else(|| fail("the index does not exist".into()))?;
        let physical = deployment.stored_index(wanted.table, wanted.index);
        let prefix = record::index_prefix(wanted.table, physical);
        let fields: Vec<(&str, &FieldType)> = index
            .on
            .iter()
            .filter_map(|on| table.fields.iter().find(|(f, _)| f == on))
            .map(|(field, ty)| (field.as_str(), ty))
            .collect();
        let range = bounds(&prefix, &fields, IdTail::Bare)?;
        let name = IndexName {
            table: wanted.table.to_owned(),
            physical: physical.to_owned(),
            fields: index.on.len(),
        };
        Ok((Source::Index(name), prefix, range))
    }

    /// Scans and charges up to `most` entries of a range, passing each key and value to `take`.
    fn walk(
        &mut self,
        cursor: &mut Cursor,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        if cursor.skip > 0 && most > 0 {
            let (mut last, skip) = (Vec::new(), std::mem::take(&mut cursor.skip));
            self.visit(cursor, true, skip, &mut |key, _| {
                key.clone_into(&mut last);
                true
            })?;
            if !last.is_empty() {
                cursor.pass(&last);
            }
        }
        self.visit(cursor, false, most, take)
    }

    fn visit(
        &mut self,
        cursor: &mut Cursor,
        keys_only: bool,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        if let Some(whole) = &cursor.spanned {
            return self.walk_distinct(cursor, whole, most, take);
        }
        let Some(mut merge) = cursor.merge.take() else {
            return self.scan_source(&cursor.source, &cursor.scan(keys_only), most, take);
        };
        let walked = self.walk_merged(cursor, &mut merge, most, take);
        cursor.merge = Some(merge);
        walked
    }

    /// Scans, and makes a running derived function depend on what was read.
    fn scan_source(
        &mut self,
        source: &Source,
        scan: &Scan,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let walked = self.scan_at(scan, most, take)?;
        if let (Some((window, present)), Source::Index(name)) = (walked, source) {
            self.graph.read_window(name, window, present);
        }
        Ok(())
    }

    /// Scans and charges up to `most` entries, skipping cells between rows. Returns the window
    /// read, which ends at the last entry if the scan stopped early, and whether it had any
    /// entries. Returns `None` if no read was needed.
    pub(crate) fn scan(
        &mut self,
        space: Space,
        range: &KeyRange,
        direction: Direction,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<(Window, bool)>> {
        let scan = Scan {
            version: NOW,
            space,
            range,
            direction,
            keys_only: false,
        };
        self.scan_at(&scan, most, take)
    }

    /// Scans up to `most` keys in ascending order, of which several count as one row. It ends
    /// early if `take` returns false.
    pub(super) fn scan_keys(
        &mut self,
        space: Space,
        range: &KeyRange,
        most: u64,
        take: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<()> {
        let scan = Scan {
            version: NOW,
            space,
            range,
            direction: Direction::Forward,
            keys_only: true,
        };
        self.scan_at(&scan, most, &mut |key, _| take(key)).map(drop)
    }

    fn scan_at(
        &mut self,
        scan: &Scan,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<(Window, bool)>> {
        let Scan {
            version,
            space,
            range,
            direction,
            keys_only,
        } = *scan;
        if most == 0 || range.is_empty() {
            return Ok(None);
        }
        let (from, to) = (refs(&range.from), refs(&range.to));
        let (versions, patch) = (&self.versions, &self.patch);
        let written = versions.range(version, patch, space, (from, to), direction);
        let (cost, limits, deadline) = (&mut self.cost, &self.limits, &self.deadline);
        let (mut left, mut over, mut present) = (most, Ok(()), false);
        let mut end = None;
        let mut visit = |key: &[u8], value: &[u8]| {
            let is_unread = keys_only && space == Space::Data;
            let bytes = key.len() + if is_unread { 0 } else { value.len() };
            if space == Space::Data && !key.ends_with(ROW_TAIL) {
                over = Self::charge_step(cost, limits, deadline, bytes);
                return over.is_ok();
            }
            present = true;
            over = match keys_only && !(most - left).is_multiple_of(KEYS_PER_ROW) {
                true => Self::charge_step(cost, limits, deadline, bytes),
                false => Self::charge_read(cost, limits, deadline, bytes),
            };
            left -= 1;
            let going = over.is_ok() && take(key, value) && left > 0;
            if !going {
                end = Some(key.to_vec());
            }
            going
        };
        let view = &*self.view;
        scan_merged(view, written, space, from, to, direction, &mut visit)?;
        let window = match (end.as_deref(), direction) {
            (None, _) => reads::window_between(space, from, to),
            (Some(end), Direction::Forward) => {
                reads::window_between(space, from, Bound::Included(end))
            }
            (Some(end), Direction::Backward) => {
                reads::window_between(space, Bound::Included(end), to)
            }
        };
        self.reads.window(window.clone());
        over?;
        Ok(Some((window, present)))
    }

    /// The row that an entry refers to, as JSON.
    fn row_at(&mut self, cursor: &Cursor, key: &[u8], value: &[u8]) -> Result<String> {
        if matches!(cursor.source, Source::Values) {
            let declared = self.deployment.manifest.derived.get(&cursor.table);
            let suffix = key.get(cursor.prefix_bytes..).unwrap_or_default();
            let row = declared.and_then(|declared| derived::row_of_entry(declared, suffix));
            return row.ok_or_else(|| damaged(&cursor.table, "?"));
        }
        let id = cursor.id(key).ok_or_else(|| damaged(&cursor.table, "?"))?;
        let body = match cursor.source {
            Source::Index(_) => self.row_body(cursor.version, &cursor.table, &id)?,
            _ => record::body(value).map(str::to_owned),
        };
        let body = body.ok_or_else(|| damaged(&cursor.table, &id))?;
        self.for_handler(&cursor.table, &id, body)
    }

    /// Up to `most` further rows. Returns fewer if they are large, and none at the end of the
    /// range.
    fn advance(&mut self, cursor: &mut Cursor, most: u64) -> Result<Vec<String>> {
        let most = cursor.remaining.map_or(most, |left| left.min(most));
        let (mut bytes, mut found) = (0, Vec::new());
        self.walk(cursor, most, &mut |key, value| {
            bytes += value.len();
            found.push((key.to_vec(), Bytes::copy_from_slice(value)));
            bytes < CHUNK_BYTES
        })?;
        let mut rows = Vec::new();
        let mut bytes = 0;
        cursor.last = None;
        let mut found = found.into_iter();
        let mut may_prefetch = matches!(cursor.source, Source::Index(_));
        loop {
            if may_prefetch && found.len() > 1 {
                let ids = (found.as_slice().iter()).filter_map(|(key, _)| cursor.id(key));
                let keys = &mut ids.map(|id| record::row_key(&cursor.table, &id).to_vec());
                may_prefetch = !self.view.prefetch(Space::Data, keys);
            }
            let Some((key, value)) = found.next() else {
                break;
            };
            let row = self.row_at(cursor, &key, &value)?;
            bytes += row.len();
            rows.push(row);
            cursor.last = Some(key);
            if bytes >= CHUNK_BYTES {
                break;
            }
        }
        if let Some(last) = cursor.last.clone() {
            cursor.pass(&last);
        }
        cursor.remaining = cursor.remaining.map(|left| left - rows.len() as u64);
        Ok(rows)
    }

    fn opened(&self, number: usize) -> Result<&Cursor> {
        let found = self.cursors.get(number);
        found.ok_or_else(|| DbError::Wrong("the range belongs to another call".into()))
    }

    /// The next rows of an open range, as a JSON list; empty at its end.
    pub fn next(&mut self, number: usize, most: u64) -> Result<String> {
        Ok(list(&self.next_rows(number, most)?))
    }

    /// Like [`Self::next`], as the JSON of each row.
    pub fn next_rows(&mut self, number: usize, most: u64) -> Result<Vec<String>> {
        if self.opened(number)?.remaining == Some(0) {
            return Ok(Vec::new());
        }
        // A merge is too large to copy for each chunk.
        let merge = self.cursors[number].merge.take();
        let mut cursor = Cursor {
            merge,
            ..self.cursors[number].clone()
        };
        let rows = self.advance(&mut cursor, most);
        self.cursors[number] = cursor;
        let rows = rows?;
        // Only the end of the range cuts a small chunk short, so there is no need to look again.
        let bytes: usize = rows.iter().map(String::len).sum();
        if (rows.len() as u64) < most && bytes < CHUNK_BYTES / 2 {
            self.cursors[number].remaining = Some(0);
        }
        Ok(rows)
    }

    /// Closes a range, which releases the old values that only it could still see.
    pub fn close(&mut self, number: usize) -> Result<()> {
        let version = self.opened(number)?.version;
        self.versions.close(version);
        Ok(())
    }

    /// The number of rows in a range. Without maintained totals, every entry is read and charged.
    pub fn count(&mut self, wanted: &RangeRequest) -> Result<u64> {
        let mut cursor = self.cursor(wanted)?;
        if let Some((count, _)) = self.totals(wanted, &cursor, None)? {
            return Ok(count);
        }
        let mut count = 0;
        self.walk(
            &mut cursor,
            wanted.limit.unwrap_or(u64::MAX),
            &mut |_, _| {
                count += 1;
                true
            },
        )?;
        Ok(count)
    }

    /// The sum of a numeric field over a range. Missing values count as zero.
    pub fn sum(&mut self, wanted: &RangeRequest, field: &str) -> Result<f64> {
        let ty = match self.deployment.manifest.derived.get(wanted.table) {
            Some(derived) => {
                let fields = derived.key.iter().find(|(f, _)| f == field);
                let value = (field == "value").then_some(&derived.value);
                fields.map(|(_, ty)| ty).or(value)
            }
            None => {
                let fields = &declared(&self.deployment, wanted.table)?.fields;
                fields.iter().find(|(f, _)| f == field).map(|(_, ty)| ty)
            }
        };
        if !ty.is_some_and(types::is_numeric) {
            let why = format!("{}: '{field}' is not a numeric field", wanted.table);
            return Err(DbError::Wrong(why));
        }
        let mut cursor = self.cursor(wanted)?;
        if let Some((_, sum)) = self.totals(wanted, &cursor, Some(field))? {
            return Ok(sum);
        }
        let mut sum = 0.0;
        loop {
            let rows = self.advance(&mut cursor, CHUNK_ROWS)?;
            if rows.is_empty() {
                return Ok(sum);
            }
            for row in rows {
                let row = plain::object(&row).map_err(|_| damaged(wanted.table, "?"))?;
                sum += row.get(field).and_then(Value::as_f64).unwrap_or(0.0);
            }
        }
    }

    /// A cursor between the client's cursors, of which an empty one is absent.
    fn paging_cursor(&mut self, wanted: &RangeRequest, after: &str, end: &str) -> Result<Cursor> {
        let mut cursor = self.cursor(wanted)?;
        let bound = |text: &str, kind: fn(Vec<u8>) -> Bound<Vec<u8>>| match self
            .cursor_position(wanted.table, text)?
        {
            None => Ok(Bound::Unbounded),
            Some(suffix) => position(&self.deployment, &cursor, suffix).map(kind),
        };
        let start = bound(after, Bound::Excluded)?;
        let end = bound(end, Bound::Included)?;
        cursor.narrow(start, end);
        // The previous page has skipped those rows.
        if !after.is_empty() {
            cursor.skip = 0;
        }
        Ok(cursor)
    }

    /// A page of rows and the cursor of the next page, if there is one.
    pub fn page(&mut self, wanted: &RangeRequest, after: &str, size: u64) -> Result<String> {
        let mut cursor = self.paging_cursor(wanted, after, "")?;
        cursor.remaining = Some(size);
        let mut rows = Vec::new();
        let mut last = None;
        loop {
            let mut more = self.advance(&mut cursor, CHUNK_ROWS)?;
            if more.is_empty() {
                break;
            }
            last = cursor.last.take();
            rows.append(&mut more);
        }
        let mut further = false;
        self.walk(&mut cursor, 1, &mut |_, _| {
            further = true;
            true
        })?;
        let next = last
            .filter(|_| further)
            .map(|key| self.cursor_text(wanted.table, &key[cursor.prefix_bytes..]));
        let next = json!(next);
        Ok(format!("{{\"rows\":{},\"cursor\":{next}}}", list(&rows)))
    }

    /// A page that a filtered page is being filled from. If that reads too much, the error says
    /// how to end it early.
    pub fn page_to_filter(
        &mut self,
        wanted: &RangeRequest,
        after: &str,
        size: u64,
    ) -> Result<String> {
        let mut page = self.page(wanted, after, size);
        if let Err(DbError::Stop(error)) = &mut page
            && let CallError::Refused(problem) = &mut **error
            && problem.code == code::BUDGET
        {
            problem.detail += " while filling a filtered page; pass maxScanned to page(), so that \
                               it can end early with a cursor";
        }
        page
    }

    /// The rows after the cursor `after`, up to and including the position of `end`, as a JSON list.
    pub fn between(&mut self, wanted: &RangeRequest, after: &str, end: &str) -> Result<String> {
        let mut cursor = self.paging_cursor(wanted, after, end)?;
        let mut rows = Vec::new();
        loop {
            let mut more = self.advance(&mut cursor, CHUNK_ROWS)?;
            if more.is_empty() {
                return Ok(list(&rows));
            }
            rows.append(&mut more);
        }
    }
}

/// The key that a client's cursor names. It must lie within the range.
fn position(deployment: &Deployment, cursor: &Cursor, suffix: Vec<u8>) -> Result<Vec<u8>> {
    let wrong = || DbError::BadCursor;
    if let Some(merge) = &cursor.merge {
        return merge.is_key(&suffix).then_some(suffix).ok_or_else(wrong);
    }
    let base = match (&cursor.range.from, &cursor.range.to) {
        (Bound::Included(k) | Bound::Excluded(k), _) => k,
        (Bound::Unbounded, _) => return Err(wrong()),
    };
    let prefix = base.get(..cursor.prefix_bytes).ok_or_else(wrong)?;
    let key = [prefix, &suffix].concat();
    let known = match cursor.source {
        Source::Values => {
            let declared = deployment.manifest.derived.get(&cursor.table);
            declared.is_some_and(|declared| derived::row_of_entry(declared, &suffix).is_some())
        }
        _ => cursor.id(&key).is_some(),
    };
    if !known || !crate::data::view::within(&key, refs(&cursor.range.from), refs(&cursor.range.to))
    {
        return Err(wrong());
    }
    Ok(key)
}

fn list(rows: &[String]) -> String {
    format!("[{}]", rows.join(","))
}

#[cfg(test)]
mod tests;
