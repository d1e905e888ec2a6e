//! The raw records of a named partition: reading, storing and removing them in bounded batches.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Partition, catalog::List, command::Step, owner_of};
use crate::{Direction, Space, View, ViewError, Write, deploy::layout, txn::receipt};

/// A batch is full at either limit.
const BATCH_BYTES: usize = 256 << 10;
const BATCH_KEYS: usize = 2_048;

/// A batch of records or deletions, keyed without the partition's prefix. The receipt expiry
/// index and the group's lists are derived from them on arrival.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Records {
    writes: Vec<Write>,
    /// The bundles that the records refer to, by hash.
    bundles: Vec<(Bytes, Bytes)>,
    #[serde(skip)]
    bytes: usize,
}

/// The last key of a batch.
pub type Cursor = (Space, Bytes);

impl Records {
    /// The records after `after`; empty at the end.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn page(
        view: &dyn View,
        partition: &Partition,
        after: Option<&Cursor>,
    ) -> Result<Self, ViewError> {
        let mut batch = Self::default();
        for space in Space::ALL {
            let start = match after {
                _ if space == Space::ReceiptsByAge || batch.is_full() => continue,
                Some((last, _)) if *last > space => continue,
                Some((last, key)) if *last == space => partition.prefixed(space, key),
                _ => partition.prefixed(space, b""),
            };
            let (end, mut result) = (partition.end(space), Ok(()));
            let (from, to) = (Bound::Excluded(&start[..]), Bound::Excluded(&end[..]));
            view.scan(space, from, to, Direction::Forward, &mut |key, value| {
                result = batch.push(view, space, key, Some(Bytes::copy_from_slice(value)));
                result.is_ok() && !batch.is_full()
            })?;
            result?;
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

    /// Where the next page starts; `None` if this one is empty.
    pub fn cursor(&self) -> Option<Cursor> {
        self.writes
            .last()
            .map(|last| (last.space, last.key.clone()))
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

impl Step<'_> {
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
        let batch = Records::page(self.view, partition, None)?;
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

    fn write(&mut self, partition: &Partition, write: Write) -> Result<(), ViewError> {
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
