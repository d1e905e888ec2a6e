//! Starts the reads of many keys together. It only warms the caches, and never fails.

use std::{collections::VecDeque, ops::Bound};

use flower_engine::{Space, Write};
use redb::ReadableTable;

use super::stored::Stored;
use crate::{
    disk::readahead::Lookup,
    misses::{self, Mode},
};

/// The reads that one reader keeps in flight. A log flush may queue behind them, so this is about
/// five milliseconds' worth on a small network volume.
pub(super) const IN_FLIGHT: usize = 16;

/// The most that a call prefetches at once. It may stop early if its rows are large.
const CALL_BYTES: u64 = 1 << 20;
/// The most for a write buffer. Beyond that, the first pages could leave a small cache unused.
const BUFFER_BYTES: u64 = 32 << 20;

impl Stored {
    /// Prefetches keys that a call is about to read, if it has missed the cache before.
    pub(super) fn prefetch_for_call(
        &self,
        space: Space,
        keys: &mut dyn Iterator<Item = Vec<u8>>,
    ) -> bool {
        if misses::is_cold() {
            self.prefetch_keys(keys.map(|key| (space, key)), CALL_BYTES);
        }
        misses::is_cold()
    }

    /// Prefetches the records that these writes replace.
    pub fn prefetch_writes(&self, writes: &[&Write]) {
        let keys = writes.iter().map(|write| (write.space, &write.key));
        self.prefetch_keys(keys, BUFFER_BYTES);
    }

    /// Takes a lookup one page further whenever its page has arrived, the oldest first.
    fn prefetch_keys<K: AsRef<[u8]>>(
        &self,
        mut keys: impl Iterator<Item = (Space, K)>,
        mut budget_bytes: u64,
    ) {
        let _lookup = Lookup::begin();
        let mut waiting = VecDeque::new();
        while !misses::is_deferred() {
            let has_room = waiting.len() < IN_FLIGHT && budget_bytes > 0;
            let new = has_room.then(|| keys.next()).flatten();
            let next = new.map(|key| (key, None)).or_else(|| waiting.pop_front());
            let Some(((space, key), awaited)) = next else {
                break;
            };
            let touch = || self.touch(space, key.as_ref());
            if let Some(page) = misses::probe(Mode::Request { awaited }, touch)
                && budget_bytes > 0
            {
                budget_bytes = budget_bytes.saturating_sub(page.end - page.start);
                waiting.push_back(((space, key), Some(page.start)));
            }
        }
        misses::take_waited_for();
    }

    /// Reads the pages on the way to a key.
    fn touch(&self, space: Space, key: &[u8]) -> Result<(), redb::Error> {
        let table = self.table(space)?;
        if self.has_blocks(space) {
            table.upper_bound(Bound::Included(key))?.peek_prev()?;
        } else {
            table.get(key)?;
        }
        Ok(())
    }
}
