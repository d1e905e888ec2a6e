//! The records of a partition's name: when it was last deleted, and whether an operator declares it.
//! Older releases keep and move these records, but do not read them.

use std::collections::BTreeSet;

use flower_api::partitions::Quota;
use serde::{Deserialize, Serialize};

use super::{Partition, catalog, command::Execution, flag::Flag, quota, restore::Recreation};
use crate::{
    CallError, Space, View, ViewError,
    data::key::{join, meta},
};

/// The key, in a partition's metadata, of the time at which its predecessor was deleted.
pub(super) const PREDECESSOR: &[u8] = b"predecessor";

/// The deletion of a partition. Its group keeps this beside the tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// The epoch of the tombstone.
    pub epoch: u64,
    /// The time.
    pub at_ms: u64,
}

impl Deletion {
    fn key(partition: &Partition) -> Vec<u8> {
        [b"#deleted\0", partition.name().as_bytes()].concat()
    }

    /// The last deletion of this name that the group has recorded.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(group: &dyn View, partition: &Partition) -> Result<Option<Self>, ViewError> {
        catalog::read(group, &Self::key(partition))
    }
}

/// The creation of a partition together with its settings, so that no crash can separate them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Provision {
    /// Its epoch, application and history.
    pub creation: Recreation,
    /// Its quota, apart from files.
    pub quota: quota::Record,
    /// The limit on the bytes of its files.
    pub file_bytes: Option<u64>,
    /// When its predecessor was deleted. A time in the future stands for now.
    pub predecessor_ms: Option<u64>,
}

impl Provision {}

/// When the previous partition with this name was deleted, if there was one.
///
/// # Errors
/// If the state cannot be read.
pub fn predecessor_ms(group: &dyn View, partition: &Partition) -> Result<Option<u64>, ViewError> {
    let key = join([b"/", partition.name().as_bytes(), b"\0", PREDECESSOR]);
    catalog::read(group, &key)
}

/// In the group of `_`, whether a FlowerPartition declares this name.
///
/// # Errors
/// If the state cannot be read.
pub fn is_declared(group: &dyn View, partition: &Partition) -> Result<bool, ViewError> {
    Flag::Declared.contains(group, partition)
}

impl Execution<'_> {
    pub(crate) fn record_deletion(&mut self, partition: &Partition, epoch: u64) {
        let at_ms = self.assigned.now_ms;
        let record = catalog::encode(&Deletion { epoch, at_ms });
        self.patch
            .put(Space::Meta, Deletion::key(partition), record);
    }

    pub fn provision(&mut self, partition: &Partition, new: &Provision) -> Result<(), CallError> {
        let old = partition.tenancy(self.view)?;
        if old.is_some_and(|old| old.epoch >= new.creation.epoch) {
            return Ok(());
        }
        self.recreate(partition, &new.creation)?;
        let now_ms = self.assigned.now_ms;
        let mut put = |key, value: Vec<u8>| {
            let key = partition.prefixed(Space::Meta, key);
            self.patch.put(Space::Meta, key, value);
        };
        if !Quota::from(new.quota).is_unlimited() {
            put(quota::KEY, catalog::encode(&new.quota));
        }
        if let Some(bytes) = new.file_bytes {
            put(meta::FILE_QUOTA, bytes.to_be_bytes().to_vec());
        }
        if let Some(at_ms) = new.predecessor_ms {
            put(PREDECESSOR, catalog::encode(&at_ms.min(now_ms)));
        }
        Ok(())
    }

    pub fn set_declared(&mut self, names: &BTreeSet<Partition>) -> Result<(), ViewError> {
        let stored = BTreeSet::from_iter(Flag::Declared.first(self.view, usize::MAX)?);
        for name in stored.symmetric_difference(names) {
            Flag::Declared.set(&mut self.patch, name, names.contains(name));
        }
        Ok(())
    }
}
