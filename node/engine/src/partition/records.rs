//! The raw records of a named partition: reading, storing and removing them in bounded batches.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{catalog::List, command::Execution, owner_of};
use crate::{
    Direction, Space, View, ViewError, Write, data::partition::Partition, deploy::layout,
    txn::receipt,
};

/// A batch is full at either limit.
pub(super) const BATCH_BYTES: usize = 256 << 10;
pub(super) const BATCH_KEYS: usize = 2_048;
/// Skipping other partitions' receipts counts toward the size limit at this discount.
const SKIP_DISCOUNT: usize = 4;

/// A batch of records or deletions, keyed without the partition's prefix. The receipt expiry
/// index and the group's lists are derived from them on arrival.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Records {
    writes: Vec<Write>,
    /// The bundles that the records refer to, by hash.
    bundles: Vec<(Bytes, Bytes)>,
    #[serde(skip)]
    bytes: usize,
    #[serde(skip)]
    cursor: Option<Cursor>,
}

/// The last stored key that a page examined.
pub type Cursor = (Space, Bytes);

impl Records {
    /// The next records after `after`. A page can be empty even if it is not the last.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn page(
        view: &dyn View,
        partition: &Partition,
        after: Option<&Cursor>,
    ) -> Result<Self, ViewError> {
        let starts = Space::ALL.into_iter().filter_map(|space| match after {
            Some((last, _)) if *last > space => None,
            Some((last, key)) if *last == space => Some((space, Some(&key[..]))),
            _ => Some((space, None)),
        });
        Self::read(view, partition, starts)
    }

    /// Reads each space from its start or after a stored key, until the batch is full.
    fn read<'a>(
        view: &dyn View,
        partition: &Partition,
        starts: impl Iterator<Item = (Space, Option<&'a [u8]>)>,
    ) -> Result<Self, ViewError> {
        let mut batch = Self::default();
        for (space, after) in starts.filter(|(space, _)| *space != Space::ReceiptsByAge) {
            let ([start, end], mut result) = (partition.range(space), Ok(()));
            let [from, to] = [after.unwrap_or(&start), &end].map(Bound::Excluded);
            view.scan(space, from, to, Direction::Forward, &mut |key, value| {
                if partition.owns(space, key) {
                    result = batch.push(view, space, key, Some(Bytes::copy_from_slice(value)));
                } else {
                    batch.bytes += (key.len() + value.len()) / SKIP_DISCOUNT;
                }
                if batch.is_full() {
                    batch.cursor = Some((space, Bytes::copy_from_slice(key)));
                }
                result.is_ok() && !batch.is_full()
            })?;
            result?;
            if batch.is_full() {
                break;
            }
        }
        Ok(batch)
    }

    /// The current values of stored keys, which are removed from `keys` until the batch is full.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of_keys(view: &dyn View, keys: &mut Vec<(Space, Bytes)>) -> Result<Self, ViewError> {
        let mut batch = Self::default();
        while !batch.is_full()
            && let Some((space, key)) = keys.pop()
        {
            batch.push(view, space, &key, view.get(space, &key)?)?;
        }
        Ok(batch)
    }

    /// Where the next page starts; `None` after the last.
    pub fn cursor(&self) -> Option<Cursor> {
        self.cursor.clone()
    }

    /// Whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The bytes of its keys and values.
    pub fn size(&self) -> u64 {
        let sizes = self.writes.iter();
        let sizes = sizes.map(|write| write.key.len() + write.value.as_ref().map_or(0, Bytes::len));
        sizes.sum::<usize>() as u64
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.writes.len() >= BATCH_KEYS
    }

    fn push(
        &mut self,
        view: &dyn View,
        space: Space,
        key: &[u8],
        value: Option<Bytes>,
    ) -> Result<(), ViewError> {
        let Some((_, key)) = owner_of(space, key) else {
            return Ok(());
        };
        let key = Bytes::copy_from_slice(key);
        if space == Space::Deploy
            && value.is_some()
            && let Some(bundle) = view.get(space, &layout::shared_key(&key))?
        {
            self.bytes += bundle.len();
            self.bundles.push((key.clone(), bundle));
        }
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.writes.push(Write { space, key, value });
        Ok(())
    }
}

impl Execution<'_> {
    pub fn receive(&mut self, partition: &Partition, batch: &Records) -> Result<(), ViewError> {
        for (hash, bundle) in &batch.bundles {
            layout::share(self.view, hash, bundle, &mut self.patch)?;
        }
        batch
            .writes
            .iter()
            .try_for_each(|write| self.write(partition, write.clone()))
    }

    /// Removes a batch of the records of a partition that has left the group.
    pub fn purge(&mut self, partition: &Partition) -> Result<(), ViewError> {
        // Only receipts need a cursor: their shard does not become empty.
        let after: Option<Bytes> = List::Purging.get(self.view, partition)?;
        let others = Space::ALL.into_iter().filter(|s| *s != Space::Receipts);
        let starts = others
            .map(|space| (space, None))
            .chain([(Space::Receipts, after.as_deref())]);
        let batch = Records::read(self.view, partition, starts)?;
        match &batch.cursor {
            Some((Space::Receipts, key)) => List::Purging.put(&mut self.patch, partition, key),
            _ => List::Purging.set(&mut self.patch, partition, false),
        }
        List::Unpurged.set(&mut self.patch, partition, batch.is_full());
        let mut writes = batch.writes.into_iter();
        writes.try_for_each(|write| {
            self.write(
                partition,
                Write {
                    value: None,
                    ..write
                },
            )
        })
    }

    /// Writes a record that is keyed without the partition's prefix.
    pub fn write(&mut self, partition: &Partition, write: Write) -> Result<(), ViewError> {
        let Write { space, key, value } = write;
        partition.update_lists(&mut self.patch, space, &key, value.as_deref());
        let key = partition.prefixed(space, &key);
        if space == Space::Receipts {
            // A leftover expiry entry would later delete a newer receipt with the same key.
            if let Some(old) = self.view.get(space, &key)? {
                self.patch
                    .delete(Space::ReceiptsByAge, receipt::stored_expiry(&key, &old)?.0);
            }
            if let Some(new) = &value {
                let (key, value) = receipt::stored_expiry(&key, new)?;
                self.patch.put(Space::ReceiptsByAge, key, value);
            }
        }
        match value {
            Some(value) => self.patch.put(space, key, value),
            None => self.patch.delete(space, key),
        }
        Ok(())
    }
}
