//! The tables of one redb read transaction.

use std::{
    ops::Bound,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use flower_engine::{Direction, Space, View, ViewError};
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable};

use super::read_ahead::ReadAhead;
use crate::{
    backend::OpenFile,
    damage, dense,
    disk::readahead::Lookup,
    misses,
    overflow::{Overflow, Visit},
    pages::PageFile,
    tables,
};

type Table = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// A scan also uses the kernel's readahead once it has passed this many records.
const LONG_SCAN: u32 = 1_000;

/// The cached last key of a receipt shard. An empty shard has an empty key.
type LastKey = OnceLock<Box<[u8]>>;

pub(crate) struct Stored {
    // Declared first, so that the transaction ends before the file closes.
    /// Each table, or why its root is unreadable.
    tables: Vec<Result<Table, String>>,
    overflow: Option<Overflow>,
    txn: ReadTransaction,
    /// The file's pages, if they can be requested in advance.
    pub pages: Option<Arc<PageFile>>,
    /// The size of the blocks, if the file is dense.
    pub block_bytes: Option<u64>,
    /// Indexed by first byte, which is a receipt's shard.
    last_receipts: Box<[LastKey]>,
    index_gap: dense::LastGap,
    /// Keeps the file open, even after a snapshot has replaced it. `None` if the owner does that.
    pub file: Option<Arc<OpenFile>>,
}

impl Stored {
    pub fn open(txn: ReadTransaction, file: Option<&Arc<OpenFile>>) -> Result<Self, redb::Error> {
        let open =
            |space: Space| match damage::contain(|| Ok(txn.open_table(tables::of_space(space))?)) {
                Ok(table) => Ok(Ok(table)),
                Err(error) => damage::cause(&error).map(Err).ok_or(error),
            };
        let stored = Self {
            tables: Space::ALL.into_iter().map(open).collect::<Result<_, _>>()?,
            overflow: Overflow::open(&txn)?,
            block_bytes: dense::block_bytes(&txn.open_table(tables::OWN)?)?,
            last_receipts: (0..=u8::MAX).map(|_| LastKey::new()).collect(),
            index_gap: dense::LastGap::default(),
            file: file.cloned(),
            pages: None,
            txn,
        };
        Ok(match file {
            Some(file) => stored.with_pages(&file.pages),
            None => stored,
        })
    }

    /// Lets scans read ahead in the file that holds these tables.
    pub fn with_pages(mut self, pages: &Arc<PageFile>) -> Self {
        self.pages = pages.cache().map(|_| pages.clone());
        self
    }

    fn read_ahead<'a>(
        &'a self,
        space: Space,
        bounds: (Bound<&'a [u8]>, Bound<&'a [u8]>),
        direction: Direction,
    ) -> ReadAhead<'a> {
        ReadAhead {
            txn: &self.txn,
            pages: self.pages.as_deref(),
            space,
            bounds,
            direction,
            has_begun: false,
        }
    }

    pub fn has_overflow(&self) -> bool {
        self.overflow.is_some()
    }

    /// Runs a read of `space`, and records any damage that it finds.
    fn read<T>(
        &self,
        space: Space,
        read: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, ViewError> {
        damage::contain(read).map_err(|error| {
            let Some(why) = damage::cause(&error) else {
                return ViewError(format!("table {space}: {error}"));
            };
            let why = format!("table {space}: {why}");
            self.file.iter().for_each(|file| file.damage.record(&why));
            damage::view_error(&why)
        })
    }

    pub(super) fn table(&self, space: Space) -> Result<&Table, redb::Error> {
        let table = self.tables[space as usize].as_ref();
        table.map_err(|why| redb::Error::Corrupted(why.clone()))
    }

    fn scan_table(
        &self,
        space: Space,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
        direction: Direction,
        visit: Visit<'_>,
    ) -> Result<(), redb::Error> {
        let table = self.table(space)?;
        if self.has_blocks(space) {
            return match (space, direction, bounds) {
                (
                    Space::Index,
                    Direction::Forward,
                    (Bound::Included(from), Bound::Excluded(to)),
                ) => self.index_gap.scan(table, from, to, visit),
                _ => dense::scan(table, bounds, direction, visit),
            };
        }
        let mut range = table.range(bounds)?;
        loop {
            let next = match direction {
                Direction::Forward => range.next(),
                Direction::Backward => range.next_back(),
            };
            let Some(next) = next else { return Ok(()) };
            let (key, value) = next?;
            if !visit(key.value(), value.value()) {
                return Ok(());
            }
        }
    }

    /// Visits the undecoded blocks of a packed space in a dense file, by their first keys.
    pub fn scan_blocks(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        visit: &mut impl FnMut(&[u8], &[u8]) -> Result<bool, redb::Error>,
    ) -> Result<(), ViewError> {
        let mut ahead = self.read_ahead(space, (from, Bound::Unbounded), Direction::Forward);
        self.read(space, || {
            for entry in self.table(space)?.range((from, Bound::Unbounded))? {
                let (first, block) = entry?;
                ahead.reach(first.value());
                if !visit(first.value(), block.value())? {
                    break;
                }
            }
            Ok(())
        })
    }

    pub fn has_blocks(&self, space: Space) -> bool {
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
        let _lookup = Lookup::begin();
        self.read(space, || {
            if let Some(overflow) = &self.overflow
                && let Some(written) = overflow.get(space, key)?
            {
                return Ok(written);
            }
            let table = self.table(space)?;
            if self.has_blocks(space) {
                return dense::get(table, key);
            }
            let found = table.get(key)?;
            Ok(found.map(|raw| Bytes::copy_from_slice(raw.value())))
        })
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
        let (lookup, mut records) = (Lookup::begin(), 0_u32);
        let mut ahead = self.read_ahead(space, (from, to), direction);
        let visit = &mut |key: &[u8], value: &[u8]| {
            ahead.reach(key);
            records = records.wrapping_add(1);
            if records == LONG_SCAN {
                lookup.become_scan();
            }
            let goes_on = damage::release(|| visit(key, value));
            // The visitor's own reads say nothing about the leaves ahead.
            misses::take_waited_for();
            goes_on
        };
        let scan_table = |visit: Visit<'_>| self.scan_table(space, (from, to), direction, visit);
        self.read(space, || match &self.overflow {
            Some(overflow) => overflow.scan(space, (from, to), direction, scan_table, visit),
            None => scan_table(visit),
        })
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
