//! The stored bytes of each named partition, and of each table, index and derived value, as of the
//! last commit. Local to the node.
//!
//! A file without saved sizes is measured in steps, in key order. Commits add the changes to the
//! keys that have been measured, and later steps find the others. Quotas need the partitions, so
//! those are measured first.

mod partitions;
mod parts;

use std::{
    ops::{Bound, Range},
    sync::Arc,
};

use flower_engine::{
    Direction, Space, View, ViewError, Write, data::parts::Count, partition::quota::COUNTED,
};
use redb::{ReadTransaction, WriteTransaction};
use serde::{Deserialize, Serialize};

use self::partitions::Partitions;
pub(crate) use self::parts::Parts;
use crate::view::Totals;

/// Bytes of records that one step reads.
const STEP_BYTES: usize = 256 << 10;

#[derive(Debug, Clone)]
pub(crate) struct Sizes {
    pub partitions: Arc<Partitions>,
    pub parts: Arc<Parts>,
}

/// The changes of one commit.
#[derive(Default)]
pub(crate) struct Changes {
    partitions: partitions::Changes,
    parts: flower_engine::data::parts::PartSizes,
}

impl Sizes {
    /// The sizes that were saved for the state with these totals, or else a new measurement.
    pub fn load(txn: &ReadTransaction, totals: &Totals) -> Result<Self, redb::Error> {
        Ok(Self {
            partitions: Partitions::load(txn, totals.checksum)?.into(),
            parts: Parts::load(txn, totals)?.into(),
        })
    }

    pub fn unmeasured() -> Self {
        Self {
            partitions: Partitions::unmeasured().into(),
            parts: Parts::unmeasured().into(),
        }
    }

    /// Saves the sizes of the state with this checksum.
    pub fn save(&self, txn: &WriteTransaction, checksum: u128) -> Result<(), redb::Error> {
        self.partitions.save(txn, checksum)?;
        self.parts.save(txn, checksum)
    }

    /// Records that a write has changed its record, unless a later step will see that.
    pub fn note(&self, changes: &mut Changes, Write { space, key, .. }: &Write, change: Count) {
        if self.partitions.next.has_passed(*space, key) {
            changes.partitions.add(*space, key, change.bytes);
        }
        if self.parts.next.has_passed(*space, key) {
            changes.parts.add(*space, key, change);
        }
    }

    pub fn with(&self, changes: Changes) -> Self {
        let mut sizes = self.clone();
        if !changes.partitions.is_empty() {
            sizes.partitions = self.partitions.with(changes.partitions).into();
        }
        if !changes.parts.is_empty() {
            Arc::make_mut(&mut sizes.parts).sizes.merge(&changes.parts);
        }
        sizes
    }

    /// The sizes after measuring further keys of the committed state.
    pub fn step(&self, committed: &dyn View) -> Result<Self, ViewError> {
        let mut sizes = self.clone();
        match self.partitions.next.is_at_end() {
            false => sizes.partitions = self.partitions.step(committed)?.into(),
            true => sizes.parts = self.parts.step(committed)?.into(),
        }
        Ok(sizes)
    }
}

/// The first key that has not been measured. The default is past the last one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor(Option<(Space, Vec<u8>)>);

impl Cursor {
    const START: Self = Self(Some((COUNTED[0], Vec::new())));

    pub fn is_at_end(&self) -> bool {
        self.0.is_none()
    }

    fn has_passed(&self, space: Space, key: &[u8]) -> bool {
        let is_ahead = |(at, next): &(Space, Vec<u8>)| (space, key) >= (*at, &next[..]);
        COUNTED.contains(&space) && !self.0.as_ref().is_some_and(is_ahead)
    }

    /// Visits the next records, except those with the `skipped` keys.
    fn step(
        &self,
        committed: &dyn View,
        skipped: Range<&[u8]>,
        mut visit: impl FnMut(Space, &[u8], &[u8]),
    ) -> Result<Self, ViewError> {
        let (mut next, mut read) = (self.0.clone(), 0);
        while read < STEP_BYTES
            && let Some((space, from)) = next
        {
            let following = COUNTED.into_iter().find(|other| *other > space);
            next = following.map(|space| (space, Vec::new()));
            let (from, to) = (Bound::Included(&from[..]), Bound::Unbounded);
            committed.scan(space, from, to, Direction::Forward, &mut |key, value| {
                let resume = match skipped.contains(&key) {
                    true => skipped.end,
                    false if read >= STEP_BYTES => key,
                    false => {
                        read += key.len() + value.len();
                        visit(space, key, value);
                        return true;
                    }
                };
                next = Some((space, resume.to_vec()));
                false
            })?;
        }
        Ok(Self(next))
    }
}
