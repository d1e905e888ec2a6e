//! Merges ranges of one index. Each gives values for the same leading fields, and the merge orders
//! their entries by the rest of the key: the remaining fields and the id. That rest serves as the
//! key of an entry, so a row that several ranges contain appears once, and a paging cursor stays
//! valid when ranges are added or removed.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Bound,
};

use flower_api::limits::KEY_BYTES;
use serde_json::Value;

use super::{Cursor, RangeRequest, Scan, lists, refs};
use crate::{
    Deployment, Direction,
    data::{
        codec,
        range::{self, KeyRange},
        record,
        view::within,
    },
    limits::setting,
    problem,
    txn::transaction::{DbError, Result, Transaction, declared},
};

/// The most entries that are read ahead from one range.
const MAX_CHUNK: u64 = 64;

#[derive(Debug, Clone)]
struct Part {
    /// The index prefix and the values of the leading fields.
    prefix: Vec<u8>,
    /// The entries that have not been read.
    range: KeyRange,
    /// The size of the next read. It starts at one, because most parts contribute little to a page.
    chunk: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Merge {
    parts: Vec<Part>,
    /// The number of fields that order the entries; `None` without any range.
    fields: Option<usize>,
    /// The entries that were read ahead, each with the parts whose read ended at it.
    ahead: BTreeMap<Vec<u8>, Vec<usize>>,
    /// The parts that must be read before the next entry is known.
    drained: Vec<usize>,
    /// The merged entries that the cursor has not passed yet.
    merged: VecDeque<Vec<u8>>,
}

impl Merge {
    /// Whether an entry could have this key.
    pub fn is_key(&self, key: &[u8]) -> bool {
        let Some(fields) = self.fields else {
            return record::id_of_index_key(key).is_some();
        };
        let id = (0..fields).try_fold(key, |rest, _| Some(codec::pop(rest)?.1));
        let id = id.and_then(|id| str::from_utf8(id).ok());
        key.len() as u64 <= KEY_BYTES && id.is_some_and(codec::is_id)
    }

    /// Excludes the entries outside these bounds. Call it before the first read.
    pub fn narrow(&mut self, from: Bound<&[u8]>, to: Bound<&[u8]>) {
        for Part { prefix, range, .. } in &mut self.parts {
            let whole = |key: &[u8]| [prefix.as_slice(), key].concat();
            if let Bound::Included(key) | Bound::Excluded(key) = from
                && within(&whole(key), refs(&range.from), Bound::Unbounded)
            {
                range.from = from.map(whole);
            }
            if let Bound::Included(key) | Bound::Excluded(key) = to
                && within(&whole(key), Bound::Unbounded, refs(&range.to))
            {
                range.to = to.map(whole);
            }
        }
    }

    /// Continues after an entry that has been visited.
    pub fn pass(&mut self, key: &[u8]) {
        while self.merged.pop_front().is_some_and(|first| first != key) {}
    }
}

impl Transaction {
    /// Validates the ranges of a merge. Each counts as a row read.
    pub(super) fn merge(
        &mut self,
        deployment: &Deployment,
        wanted: &RangeRequest,
        ranges: &[Value],
    ) -> Result<Merge> {
        let wrong =
            |why: &str| DbError::Wrong(format!("{}.{}.merge: {why}", wanted.table, wanted.index));
        if ranges.len() as u64 > self.limits.ranges {
            let over = problem::budget(&self.limits, "ranges", self.limits.ranges, setting::RANGES);
            return Err(over.into());
        }
        let table = declared(deployment, wanted.table)?;
        let index = table.indexes.get(wanted.index);
        let on = &index.ok_or_else(|| wrong("the index does not exist"))?.on;
        let mut merge = Merge::default();
        for conditions in ranges {
            let conditions = conditions.as_object();
            let conditions = conditions.ok_or_else(|| wrong("each range must be an object"))?;
            let (_, mut prefix, range) = self.source(deployment, wanted, conditions)?;
            if let Some((_, list)) = lists::spanned(deployment, wanted, conditions) {
                let why = format!("each range must give one item of the list '{list}'");
                return Err(wrong(&why));
            }
            let mut fields = on.len();
            for field in on {
                let value = conditions.get(field).filter(|value| !value.is_object());
                let Some((value, ty)) = value.zip(table.field(field)) else {
                    break;
                };
                range::push_checked(&mut prefix, field, ty, value)?;
                fields -= 1;
            }
            if *merge.fields.get_or_insert(fields) != fields {
                return Err(wrong("all ranges must give values for the same fields"));
            }
            Self::charge_read(&mut self.cost, &self.limits, &self.deadline, prefix.len())?;
            merge.drained.push(merge.parts.len());
            merge.parts.push(Part {
                prefix,
                range: range.cut(),
                chunk: 1,
            });
        }
        Ok(merge)
    }

    /// Visits up to `most` entries of a merge, without passing them.
    pub(super) fn walk_merged(
        &mut self,
        cursor: &Cursor,
        merge: &mut Merge,
        most: u64,
        take: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        for at in 0..usize::try_from(most).unwrap_or(usize::MAX) {
            if at == merge.merged.len() {
                while let Some(part) = merge.drained.pop() {
                    self.read_ahead(cursor, merge, part)?;
                }
                let next = match cursor.direction {
                    Direction::Forward => merge.ahead.pop_first(),
                    Direction::Backward => merge.ahead.pop_last(),
                };
                let Some((key, drained)) = next else { break };
                merge.drained = drained;
                merge.merged.push_back(key);
            }
            if !take(&merge.merged[at], &[]) {
                break;
            }
        }
        Ok(())
    }

    fn read_ahead(&mut self, cursor: &Cursor, merge: &mut Merge, number: usize) -> Result<()> {
        let part = &mut merge.parts[number];
        // The read set keeps the bounds, which come from the caller.
        let bytes = [&part.range.from, &part.range.to].map(|bound| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.len(),
            Bound::Unbounded => 0,
        });
        Self::charge_step(
            &mut self.cost,
            &self.limits,
            &self.deadline,
            bytes[0] + bytes[1],
        )?;
        let scan = Scan {
            range: &part.range,
            ..cursor.scan(true)
        };
        let mut keys = Vec::new();
        self.scan_source(&cursor.source, &scan, part.chunk, &mut |key, _| {
            keys.push(key[part.prefix.len()..].to_vec());
            true
        })?;
        if let Some(last) = keys.last().filter(|_| keys.len() as u64 == part.chunk) {
            let whole = [part.prefix.as_slice(), last].concat();
            part.range.pass(whole, cursor.direction);
            part.chunk = MAX_CHUNK.min(2 * part.chunk);
            merge.ahead.entry(last.clone()).or_default().push(number);
        }
        for key in keys {
            merge.ahead.entry(key).or_default();
        }
        Ok(())
    }
}
