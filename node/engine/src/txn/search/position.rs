//! The cursor of a search. It records the bounds of its block, so that later writes cannot move a
//! row that it has passed into a later page.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::Query;
use crate::txn::transaction::{DbError, Result, Transaction};

/// The order of results within a block: by score, and then by the key of the driver's entry.
pub(super) type Rank = (Reverse<u32>, Vec<u8>);

#[derive(Serialize, Deserialize)]
pub(super) struct Position {
    /// The word whose entries are the candidates.
    pub driver: usize,
    /// The key after which the block starts; empty for the first block.
    pub start: Vec<u8>,
    /// The block's last key, once it has been read; empty for the last block.
    pub end: Option<Vec<u8>>,
    /// The last result from this block.
    pub last: Option<Rank>,
}

impl Position {
    /// The start of a block.
    pub fn block(driver: usize, start: Vec<u8>) -> Self {
        Self {
            driver,
            start,
            end: None,
            last: None,
        }
    }

    pub fn encode(&self, tx: &Transaction, query: &Query) -> String {
        let bytes = postcard::to_vec(&(query.fingerprint(), self));
        tx.cursor_text(query.index.table, &bytes.unwrap_or_default())
    }

    /// Parses a client's cursor; `None` if it is empty. It must come from the same search.
    pub fn decode(tx: &Transaction, text: &str, query: &Query) -> Result<Option<Self>> {
        let parse = |bytes: Vec<u8>| {
            let (fingerprint, position): (u32, Self) = postcard::from_bytes(&bytes).ok()?;
            let is_same = fingerprint == query.fingerprint() && position.driver < query.words.len();
            let prefix = is_same.then(|| query.prefix(position.driver))?;
            let last = position.last.as_ref().map(|(_, key)| key);
            let keys = [Some(&position.start), position.end.as_ref(), last];
            let valid =
                (keys.into_iter().flatten()).all(|key| key.is_empty() || key.starts_with(&prefix));
            valid.then_some(position)
        };
        let bytes = tx.cursor_position(query.index.table, text)?;
        bytes
            .map(|bytes| parse(bytes).ok_or(DbError::BadCursor))
            .transpose()
    }
}
