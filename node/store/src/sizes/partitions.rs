//! The stored bytes of each named partition. They are saved only once the group uses quotas, so that
//! an upgrade alone adds no table to the file.

use std::collections::BTreeMap;

use flower_api::PartitionId;
use flower_engine::{
    Space, View, ViewError,
    data::key::meta,
    partition::{Partition, owner_of},
};
use redb::{ReadTransaction, ReadableTable, TableError, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::Cursor;
use crate::tables::{self, SIZES};

/// The keys of `_`. They need no measuring, because the group's totals include them.
const ROOT_KEYS: std::ops::Range<&[u8]> = b"_\0"..b"_\x01";
/// The only key of [`SIZES`].
const SAVED: &[u8] = b"sizes";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Partitions {
    /// Empty partitions are left out.
    bytes: BTreeMap<Partition, u64>,
    pub next: Cursor,
}

/// Changes in size by partition name. Adjacent changes to one partition are merged.
#[derive(Default)]
pub(super) struct Changes(Vec<(Partition, i64)>);

impl Changes {
    pub fn add(&mut self, space: Space, key: &[u8], bytes: i64) {
        match (owner_of(space, key), self.0.last_mut()) {
            (None | Some((PartitionId::ROOT, _)), _) => {}
            (Some((name, _)), Some((last, sum))) if last.name() == name => *sum += bytes,
            (Some((name, _)), _) => self.0.extend(Partition::new(name).map(|one| (one, bytes))),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Partitions {
    /// The sizes that were saved for the state with this checksum, or else a new measurement.
    pub fn load(txn: &ReadTransaction, checksum: u128) -> Result<Self, redb::Error> {
        // A group below any feature level has no named partitions.
        let records = txn.open_table(tables::of_space(Space::Meta))?;
        if records.get(meta::FEATURE_LEVEL)?.is_none() {
            return Ok(Self::default());
        }
        let saved = match txn.open_table(SIZES) {
            Err(TableError::TableDoesNotExist(_)) => None,
            table => (table?.get(SAVED)?)
                .and_then(|raw| postcard::from_bytes::<(u128, Self)>(raw.value()).ok()),
        };
        Ok(match saved {
            Some((of, sizes)) if of == checksum => sizes,
            _ => Self::unmeasured(),
        })
    }

    pub fn unmeasured() -> Self {
        Self {
            bytes: BTreeMap::new(),
            next: Cursor::START,
        }
    }

    /// Saves the sizes of the state with this checksum.
    pub fn save(&self, txn: &WriteTransaction, checksum: u128) -> Result<(), redb::Error> {
        let bytes = postcard::to_vec(&(checksum, self))
            .map_err(|e| redb::Error::Corrupted(format!("cannot encode the sizes: {e}")))?;
        txn.open_table(SIZES)?.insert(SAVED, &bytes[..])?;
        Ok(())
    }

    /// The bytes of a partition, given those of all together; `None` until all keys are measured.
    pub fn of(&self, partition: &Partition, total: u64) -> Option<u64> {
        self.next.is_at_end().then(|| match partition.is_root() {
            true => total.saturating_sub(self.bytes.values().sum()),
            false => self.bytes.get(partition).copied().unwrap_or(0),
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Partition, u64)> {
        self.bytes
            .iter()
            .map(|(partition, bytes)| (partition, *bytes))
    }

    pub(super) fn with(&self, changes: Changes) -> Self {
        let mut sizes = self.clone();
        for (partition, change) in changes.0 {
            let before = sizes.bytes.get(&partition).copied().unwrap_or(0);
            match before.saturating_add_signed(change) {
                0 => sizes.bytes.remove(&partition),
                bytes => sizes.bytes.insert(partition, bytes),
            };
        }
        sizes
    }

    pub(super) fn step(&self, committed: &dyn View) -> Result<Self, ViewError> {
        let mut changes = Changes::default();
        let next = self.next.step(committed, ROOT_KEYS, |space, key, value| {
            changes.add(space, key, (key.len() + value.len()) as i64);
        })?;
        Ok(Self {
            next,
            ..self.with(changes)
        })
    }
}
