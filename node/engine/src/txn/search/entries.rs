//! The leading entries of a word, which a search keeps in memory by row.

use super::Query;
use crate::{
    Space,
    txn::transaction::{Result, Transaction, damaged},
};

/// The characters of a row's id, as a number with the same order.
pub(super) type RowId = u128;

/// The id at the end of an entry's key.
pub(super) fn row_id(key: &[u8]) -> RowId {
    key.last_chunk().copied().map_or(0, RowId::from_be_bytes)
}

/// The entries of one word that have been read.
pub(super) struct WordEntries {
    pub word: usize,
    /// The key of the last entry read, without the query's scope; empty before the first read.
    pub last: Vec<u8>,
    /// False once looking up rows in the further entries has cost more than reading those rows.
    pub is_worth_seeking: bool,
    /// The score of each row's first entry, sorted by id.
    scores: Vec<(RowId, u32)>,
    is_complete: bool,
}

impl WordEntries {
    pub fn new(word: usize) -> Self {
        Self {
            word,
            last: Vec::new(),
            is_worth_seeking: true,
            scores: Vec::new(),
            is_complete: false,
        }
    }

    /// Reads up to `most` further entries, and returns their number.
    pub fn read(&mut self, tx: &mut Transaction, query: &Query, most: u64) -> Result<u64> {
        let range = query.range(self.word, &self.last, &[]);
        let mut count = 0;
        let mut is_damaged = false;
        tx.scan_keys(Space::Index, &range, most, &mut |key| {
            let key = &key[query.scope.len()..];
            match query.entry_score(self.word, key) {
                Some(score) => self.scores.push((row_id(key), score)),
                None => is_damaged = true,
            }
            key.clone_into(&mut self.last);
            count += 1;
            true
        })?;
        if is_damaged {
            return Err(damaged(query.index.table, "?"));
        }
        // The stable sort merges the sorted runs, and keeps a row's first entry in front.
        self.scores.sort_by_key(|(id, _)| *id);
        self.scores.dedup_by_key(|(id, _)| *id);
        self.is_complete = count < most;
        Ok(count)
    }

    /// Whether the word has no further entries.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The number of rows with the word, if that is known.
    pub fn rows(&self) -> Option<usize> {
        self.is_complete.then_some(self.scores.len())
    }

    /// The word's score in a row, if one of these entries is of that row.
    pub fn score(&self, row: RowId) -> Option<u32> {
        let at = self.scores.binary_search_by_key(&row, |(id, _)| *id).ok()?;
        Some(self.scores[at].1)
    }
}
