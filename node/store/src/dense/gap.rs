//! Remembers a range without keys. A unique index is searched before each insertion, and ascending
//! values all fall into the same such range.

use std::ops::Bound;

use flower_engine::Direction;
use parking_lot::Mutex;
use redb::ReadableTable;

use super::{Bytes, read};

/// The gap that the last empty scan found. It belongs to one table that does not change.
#[derive(Default)]
pub(crate) struct LastGap(Mutex<Option<Gap>>);

struct Gap {
    start: Vec<u8>,
    /// The first key from `start` on, if there is one.
    next: Option<Vec<u8>>,
}

impl LastGap {
    /// Visits the records of `from..to` in ascending order.
    pub fn scan(
        &self,
        table: &impl ReadableTable<Bytes, Bytes>,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), redb::Error> {
        // Readers never wait for each other.
        if let Some(Some(gap)) = self.0.try_lock().as_deref()
            && *gap.start <= *from
            && gap.next.as_deref().is_none_or(|next| to <= next)
        {
            return Ok(());
        }
        let mut is_empty = true;
        let mut next = None;
        let bounds = (Bound::Included(from), Bound::Unbounded);
        read::scan(table, bounds, Direction::Forward, &mut |key, value| {
            if key >= to {
                next = is_empty.then(|| key.to_vec());
                return false;
            }
            is_empty = false;
            visit(key, value)
        })?;
        if is_empty && let Some(mut gap) = self.0.try_lock() {
            let start = from.to_vec();
            *gap = Some(Gap { start, next });
        }
        Ok(())
    }
}
