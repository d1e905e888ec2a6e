//! Rules out candidates by the entries of the other words, so that their rows need not be read.
//!
//! A word's entries form a run for each term and weight, and each run is sorted by id. Looking for
//! the candidates in every run is cheap unless the word is far more common than the driver, or has
//! very many runs. Neither is known in advance, so the lookups start with a small budget, and may
//! then spend only the reads that they have saved.

use std::ops::Bound;

use super::{
    KEYS_PER_ROW, Posting, Query,
    entries::{RowId, WordEntries, row_id},
};
use crate::{
    Space,
    data::codec::ID_CHARS,
    txn::transaction::{Result, Transaction},
};

/// The first budget is one read for this many candidates, shared by the words.
const CANDIDATES_PER_READ: usize = 8;

/// Removes candidates that lack a word; some may remain. Returns the reads that seeking has saved.
pub(super) fn narrow(
    tx: &mut Transaction,
    query: &Query,
    driver: usize,
    entries: &mut [WordEntries],
    candidates: &mut Vec<Posting>,
) -> Result<i64> {
    let others = entries.iter_mut().filter(|entries| entries.word != driver);
    let (complete, partial): (Vec<_>, Vec<_>) = others.partition(|entries| entries.is_complete());
    for entries in complete {
        candidates.retain(|posting| entries.score(row_id(&posting.key)).is_some());
    }
    let bytes_before = tx.cost.bytes_read;
    let without_seeking = tx.cost.rows_read + candidates.len() as u64;
    let words = partial.len();
    for entries in partial
        .into_iter()
        .filter(|entries| entries.is_worth_seeking)
    {
        let ids = candidates.iter().map(|posting| row_id(&posting.key));
        let mut ids = Vec::from_iter(ids.filter(|id| entries.score(*id).is_none()));
        ids.sort_unstable();
        ids.dedup();
        let budget = ids.len() / CANDIDATES_PER_READ / words;
        let absent = absent_within(tx, query, entries, &ids, budget)?;
        candidates.retain(|posting| absent.binary_search(&row_id(&posting.key)).is_err());
    }
    // Seeking must not take a call over a limit that it would meet by reading the rows.
    let most = without_seeking - candidates.len() as u64;
    tx.cost.rows_read = tx.cost.rows_read.min(most);
    tx.cost.bytes_read = bytes_before;
    Ok((most - tx.cost.rows_read) as i64)
}

/// Looks up sorted ids in growing batches while that saves reads, and returns those without the word.
fn absent_within(
    tx: &mut Transaction,
    query: &Query,
    entries: &mut WordEntries,
    mut ids: &[RowId],
    first_budget: usize,
) -> Result<Vec<RowId>> {
    let start = tx.cost.rows_read;
    let mut absent = Vec::new();
    let mut budget = first_budget;
    while budget > 0 && !ids.is_empty() && entries.is_worth_seeking {
        let batch;
        (batch, ids) = ids.split_at(budget.min(ids.len()));
        absent.extend(absent_of_batch(tx, query, entries, batch, budget as u64)?);
        let spent = (tx.cost.rows_read - start) as usize;
        entries.is_worth_seeking = absent.len() > spent;
        budget = (first_budget + absent.len()).saturating_sub(spent);
    }
    Ok(absent)
}

/// Those of the sorted ids that none of the word's further entries has. Returns none if finding out
/// would take more than `reads`, or take the call beyond about a quarter of its bytes.
fn absent_of_batch(
    tx: &mut Transaction,
    query: &Query,
    entries: &WordEntries,
    ids: &[RowId],
    reads: u64,
) -> Result<Vec<RowId>> {
    let bytes = (tx.limits.bytes_read / 4).saturating_sub(tx.cost.bytes_read);
    let read_limit = tx.cost.rows_read + reads.min(bytes / query.entry_bytes() / KEYS_PER_ROW);
    let mut range = query.range(entries.word, &entries.last, &[]);
    let mut absent = Vec::from_iter(ids.iter().copied().map(Some));
    loop {
        let mut left = read_limit.saturating_sub(tx.cost.rows_read) * KEYS_PER_ROW;
        // The position of the next wanted id, and the consecutive entries that fell short of it.
        let mut gap = (0, 0);
        let mut target = None;
        tx.scan_keys(Space::Index, &range, left, &mut |key| {
            left -= 1;
            match ids.binary_search(&row_id(key)) {
                Ok(at) => absent[at] = None,
                Err(next) if next == gap.0 => gap.1 += 1,
                Err(next) => gap = (next, 1),
            }
            if gap.1 == KEYS_PER_ROW {
                // Past the last id, the scan continues with the next run.
                let id = ids.get(gap.0).unwrap_or(&RowId::MAX);
                let run = &key[..key.len().saturating_sub(ID_CHARS)];
                target = Some([run, &id.to_be_bytes()].concat());
            }
            target.is_none()
        })?;
        match target {
            Some(key) => range.from = Bound::Included(key),
            None if left == 0 => return Ok(Vec::new()),
            None => return Ok(absent.into_iter().flatten().collect()),
        }
    }
}
