//! The tables of one redb read transaction.

use std::{
    ops::Bound,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flower_engine::{Direction, Space, View, ViewError};
use redb::{ReadOnlyTable, ReadTransaction};

use crate::{backend::OpenFile, dense, tables};

/// The cached last key of a receipt shard. An empty shard has an empty key.
type LastKey = OnceLock<Box<[u8]>>;

pub(crate) struct Stored {
    // Declared first, so that the transaction ends before the file closes.
    tables: Vec<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    /// The size of the blocks, if the file is dense.
    pub block_bytes: Option<u64>,
    /// Indexed by first byte, which is a receipt's shard.
    last_receipts: Box<[LastKey]>,
    /// Keeps the file open, even after a snapshot has replaced it. `None` if the owner does that.
    _file: Option<Arc<OpenFile>>,
}

impl Stored {
    pub fn open(txn: &ReadTransaction, file: Option<&Arc<OpenFile>>) -> Result<Self, redb::Error> {
        let tables = Space::ALL
            .iter()
            .map(|space| txn.open_table(tables::of_space(*space)))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            tables,
            block_bytes: dense::block_bytes(&txn.open_table(tables::OWN)?)?,
            last_receipts: (0..=u8::MAX).map(|_| LastKey::new()).collect(),
            _file: file.cloned(),
        })
    }

    fn has_blocks(&self, space: Space) -> bool {
        self.block_bytes.is_some() && dense::is_packed(space)
    }

    /// Whether `key` sorts after all receipts of its shard. A new UUIDv7 nearly always does, which
    /// saves each mutation a search of the table.
    fn is_after_receipts(&self, key: &[u8]) -> Result<bool, ViewError> {
        let Some(&shard) = key.first() else {
            return Ok(false);
        };
        let slot = &self.last_receipts[usize::from(shard)];
        if let Some(last) = slot.get() {
            return Ok(*key > **last);
        }
        let end = shard.checked_add(1).map(|next| [next]);
        let to = end
            .as_ref()
            .map_or(Bound::Unbounded, |end| Bound::Excluded(&end[..]));
        let (from, mut last) = (Bound::Included(&key[..1]), Box::default());
        self.scan(
            Space::Receipts,
            from,
            to,
            Direction::Backward,
            &mut |key, _| {
                last = key.into();
                false
            },
        )?;
        Ok(*key > **slot.get_or_init(|| last))
    }
}

impl View for Stored {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if space == Space::Receipts && self.is_after_receipts(key)? {
            return Ok(None);
        }
        let table = &self.tables[space as usize];
        if self.has_blocks(space) {
            return dense::get(table, key).map_err(|e| unreadable(space, e));
        }
        let found = table.get(key);
        let found = found.map_err(|e| unreadable(space, e))?;
        Ok(found.map(|raw| Bytes::copy_from_slice(raw.value())))
    }

    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        let table = &self.tables[space as usize];
        if self.has_blocks(space) {
            let scanned = dense::scan(table, (from, to), direction, visit);
            return scanned.map_err(|e| unreadable(space, e));
        }
        let range = table.range::<&[u8]>((from, to));
        let mut range = range.map_err(|e| unreadable(space, e))?;
        loop {
            let next = match direction {
                Direction::Forward => range.next(),
                Direction::Backward => range.next_back(),
            };
            let Some(next) = next else { return Ok(()) };
            let (key, value) = next.map_err(|e| unreadable(space, e))?;
            if !visit(key.value(), value.value()) {
                return Ok(());
            }
        }
    }
}

fn is_empty_range(from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    match (from, to) {
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
        _ => false,
    }
}

fn unreadable(space: Space, error: impl std::fmt::Display) -> ViewError {
    ViewError(format!("table {space}: {error}"))
}
