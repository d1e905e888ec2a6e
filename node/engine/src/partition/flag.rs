//! Stored sets of partitions without values. They share the key space of [`super::catalog::List`].

use std::ops::Bound;

use super::catalog::encode;
use crate::{
    Direction, PatchBuilder, Space, View, ViewError,
    data::{codec, partition::Partition},
};

/// A set of partitions.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Flag {
    /// Is exchanging its data, or may have dropped data of a restore.
    Restoring,
    /// Runs a canary's bundle.
    Canaries,
    /// In the group of `_`: a FlowerPartition declares the name.
    Declared,
}

impl Flag {
    fn key(self, name: &str) -> Vec<u8> {
        let tag: &[u8] = match self {
            Self::Restoring => b"#x\0",
            Self::Canaries => b"#y\0",
            Self::Declared => b"#declared\0",
        };
        [tag, name.as_bytes()].concat()
    }

    pub(super) fn set(self, patch: &mut PatchBuilder, partition: &Partition, member: bool) {
        let key = self.key(partition.name());
        match member {
            true => patch.put(Space::Meta, key, encode(&())),
            false => patch.delete(Space::Meta, key),
        }
    }

    pub(super) fn contains(
        self,
        view: &dyn View,
        partition: &Partition,
    ) -> Result<bool, ViewError> {
        Ok(view
            .get(Space::Meta, &self.key(partition.name()))?
            .is_some())
    }

    /// The first `limit` members.
    pub(super) fn first(self, view: &dyn View, limit: usize) -> Result<Vec<Partition>, ViewError> {
        let (prefix, mut members) = (self.key(""), Vec::new());
        let end = codec::after_prefix(&prefix).unwrap_or_default();
        let (from, to) = (Bound::Excluded(&prefix[..]), Bound::Excluded(&end[..]));
        view.scan(Space::Meta, from, to, Direction::Forward, &mut |key, _| {
            let name = String::from_utf8_lossy(&key[prefix.len()..]);
            members.push(Partition::new(&name).map_err(ViewError));
            members.len() < limit
        })?;
        members.into_iter().collect()
    }

    /// The number of members.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn count(self, view: &dyn View) -> Result<u64, ViewError> {
        Ok(self.first(view, usize::MAX)?.len() as u64)
    }
}
