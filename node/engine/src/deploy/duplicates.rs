//! Searches a table of any size for rows that a new unique index would reject, without writing.
//!
//! It remembers a 128-bit hash of each key. If they do not all fit in memory, it reads the rows
//! several times, each time for another range of hashes.

use std::collections::HashSet;

use xxhash_rust::xxh3::xxh3_128;

use super::{Backfill, backfill::NewIndex, walk};
use crate::{View, ViewError};

/// The hashes that fit in a table of 8.5 MiB.
const HASHES: usize = 450_000;
/// Rows per step.
const ROWS: usize = 1_000;

/// A search in progress. Every step must be given the same state.
#[derive(Debug)]
pub struct DuplicateSearch {
    /// The indexes that are left; the last is being searched.
    indexes: Vec<NewIndex>,
    /// The last key that this pass has read.
    after: Vec<u8>,
    /// The lowest and the highest hash of this pass.
    range: (u128, u128),
    seen: HashSet<u128>,
    capacity: usize,
}

impl DuplicateSearch {
    /// A search of the unique indexes that a backfill adds.
    pub fn new(backfill: &Backfill) -> Self {
        Self::with_capacity(backfill, HASHES)
    }

    pub(super) fn with_capacity(backfill: &Backfill, capacity: usize) -> Self {
        let unique = backfill
            .indexes
            .iter()
            .filter(|index| index.declared.unique);
        Self {
            indexes: unique.cloned().collect(),
            after: Vec::new(),
            range: (0, u128::MAX),
            seen: HashSet::new(),
            capacity,
        }
    }

    /// Whether all rows have been searched.
    pub fn is_done(&self) -> bool {
        self.indexes.is_empty()
    }

    /// Reads the next rows. Returns a message if one of them is a duplicate.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn step(&mut self, view: &dyn View) -> Result<Option<String>, ViewError> {
        let Some(new) = self.indexes.last() else {
            return Ok(None);
        };
        let (index, (low, high)) = (new.stored(), &mut self.range);
        let rows = walk::rows(view, &new.table, &self.after, ROWS)?;
        for (key, value) in &rows.found {
            let (id, row) = walk::row(&new.table, key, value)?;
            // The backfill reports rows that cannot be indexed.
            let keys = index.entries(Some(&row), &id).unwrap_or_default().keys;
            let prefixes = keys.iter().filter_map(|key| index.unique_prefix(key));
            for hash in prefixes.map(xxh3_128) {
                if (*low..=*high).contains(&hash) && !self.seen.insert(hash) {
                    return Ok(Some(format!(
                        "the unique index {} cannot be built: row {id} has the same {} as an \
                         earlier row. Change or delete one of them, then try again",
                        index.name(),
                        new.declared.on.join(", ")
                    )));
                }
                if self.seen.len() >= self.capacity {
                    *high = low.midpoint(*high);
                    // Removing in place would leave tombstones, which make the table grow.
                    let kept: Vec<_> = self.seen.drain().filter(|hash| hash <= high).collect();
                    self.seen.extend(kept);
                }
            }
        }
        self.after = rows.last.filter(|_| !rows.end).unwrap_or_default();
        if rows.end {
            self.seen.clear();
            self.range = match high.checked_add(1) {
                Some(next) => (next, next.saturating_add(*high - *low)),
                None => {
                    self.indexes.pop();
                    (0, u128::MAX)
                }
            };
        }
        Ok(None)
    }
}
