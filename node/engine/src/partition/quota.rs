//! The stored quota of a partition, and the writes that count toward its stored bytes.
//!
//! The quota is one of the partition's own metadata records, so it moves and is purged with them.

use std::{ops::Bound, sync::Arc};

use flower_api::{PartitionId, partitions::Quota};
use serde::{Deserialize, Serialize};

use super::{catalog, command::Execution, owner_of};
use crate::{
    CallError, Patch, Space, View, ViewError, Write,
    data::{
        files::decode_quota,
        jobs::is_hidden,
        key::{join, meta},
        partition::Partition,
    },
};

/// The key of the quota in a partition's metadata.
pub(super) const KEY: &[u8] = b"quota";

/// The spaces whose keys and values are a partition's stored bytes. Receipts are left out, because
/// every deletion adds one and a tenant cannot remove them.
pub const COUNTED: [Space; 4] = [Space::Data, Space::Index, Space::Readers, Space::Cells];

/// A [`Quota`] in a form that postcard can encode. The limit on files has its own record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record([Option<u64>; 3]);

impl From<Quota> for Record {
    fn from(quota: Quota) -> Self {
        Self([quota.stored_bytes, quota.calls_per_second, quota.watches])
    }
}

impl From<Record> for Quota {
    fn from(Record([stored_bytes, calls_per_second, watches]): Record) -> Self {
        Self {
            stored_bytes,
            calls_per_second,
            watches,
            file_bytes: None,
        }
    }
}

/// The quota of the partition with this name; unlimited if it has none.
///
/// # Errors
/// If the state cannot be read.
pub fn of(group: &dyn View, name: &str) -> Result<Quota, ViewError> {
    if name == PartitionId::ROOT {
        return Ok(Quota::default());
    }
    let key = |key: &[u8]| join([b"/", name.as_bytes(), b"\0", key]);
    let record: Option<Record> = catalog::read(group, &key(KEY))?;
    Ok(Quota {
        file_bytes: decode_quota(group.get(Space::Meta, &key(meta::FILE_QUOTA))?)?,
        ..record.map(Quota::from).unwrap_or_default()
    })
}

impl Execution<'_> {
    pub fn set_quota(&mut self, partition: &Partition, record: Record) -> Result<(), CallError> {
        if let Some(problem) = partition.refusal(self.view)? {
            return Err(CallError::Refused(*problem));
        }
        let (quota, key) = (Quota::from(record), partition.prefixed(Space::Meta, KEY));
        if quota == of(self.view, partition.name())?.without_files() {
            return Ok(());
        }
        match quota.is_unlimited() {
            true => self.patch.delete(Space::Meta, key),
            false => self.patch.put(Space::Meta, key, catalog::encode(&record)),
        }
        Ok(())
    }

    pub fn set_file_quota(
        &mut self,
        partition: &Partition,
        bytes: Option<u64>,
    ) -> Result<(), CallError> {
        if let Some(problem) = partition.refusal(self.view)? {
            return Err(CallError::Refused(*problem));
        }
        let key = partition.prefixed(Space::Meta, meta::FILE_QUOTA);
        match bytes.map(u64::to_be_bytes) {
            Some(value) => self.patch.put(Space::Meta, key, value.to_vec()),
            None => self.patch.delete(Space::Meta, key),
        }
        Ok(())
    }
}

fn size(key: &[u8], value: Option<&[u8]>) -> i64 {
    value.map_or(0, |value| (key.len() + value.len()) as i64)
}

/// All methods take patches with stored keys, oldest first.
impl Partition {
    fn counted_writes<'a>(&self, patch: &'a Patch) -> impl Iterator<Item = &'a Write> {
        COUNTED.into_iter().flat_map(|space| {
            let [start, end] = self.range(space);
            patch.range(space, Bound::Included(&start), Bound::Excluded(&end))
        })
    }

    /// The change in this partition's stored bytes if `patches` were applied to `base`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn growth(&self, base: &dyn View, patches: &[Arc<Patch>]) -> Result<i64, ViewError> {
        let newest_first = patches.iter().rev();
        let mut writes: Vec<_> = newest_first.flat_map(|p| self.counted_writes(p)).collect();
        writes.sort_by_key(|write| (write.space, &write.key));
        writes.dedup_by(|a, b| a.space == b.space && a.key == b.key);
        let growth = |Write { space, key, value }: &Write| {
            let before = base.get(*space, key)?;
            Ok(size(key, value.as_deref()) - size(key, before.as_deref()))
        };
        writes.into_iter().map(growth).sum()
    }

    /// An upper bound of [`Self::growth`] that reads no state.
    pub fn max_growth(&self, patches: &[Arc<Patch>]) -> u64 {
        let writes = patches.iter().flat_map(|patch| self.counted_writes(patch));
        writes
            .map(|w| size(&w.key, w.value.as_deref()) as u64)
            .sum()
    }

    /// Whether `patch` only changes timers and messages that exist in `base`, as a lease does.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn only_updates_jobs(&self, base: &dyn View, patch: &Patch) -> Result<bool, ViewError> {
        for Write { space, key, value } in self.counted_writes(patch) {
            let table = owner_of(*space, key).and_then(|(_, rest)| owner_of(*space, rest));
            let is_job = matches!(space, Space::Data | Space::Index)
                && table.is_some_and(|(table, _)| is_hidden(table));
            let is_row = *space == Space::Data && value.is_some();
            if !is_job || (is_row && base.get(*space, key)?.is_none()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
