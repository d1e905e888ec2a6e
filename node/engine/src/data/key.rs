//! Keys of the state. Data keys start with their partition, and text parts end in NUL.

use std::fmt;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// A table of `state.redb`. The numbers are part of the disk and wire formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum Space {
    /// Metadata: revision, timestamp, owner, formed, active deployment, trim watermark.
    Meta = 0,
    /// Rows and the cells stored next to them: partition, table, row id, kind.
    Data = 1,
    /// Index entries: partition, index, encoded fields, row id. Empty values with a version.
    Index = 2,
    /// Receipts: partition, subject, key.
    Receipts = 3,
    /// The expiry index of receipts: time, partition, subject, key.
    ReceiptsByAge = 4,
    /// Deployments by hash: source and manifest.
    Deploy = 5,
    /// Reverse edges of derived values: partition, dependency, reading cell.
    Readers = 6,
    /// Cells that belong to no row: partition, derived value, encoded key.
    Cells = 7,
}

impl Space {
    /// All spaces, in the order of their numbers.
    pub const ALL: [Self; 8] = [
        Self::Meta,
        Self::Data,
        Self::Index,
        Self::Receipts,
        Self::ReceiptsByAge,
        Self::Deploy,
        Self::Readers,
        Self::Cells,
    ];

    /// The table's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Data => "data",
            Self::Index => "index",
            Self::Receipts => "receipts",
            Self::ReceiptsByAge => "receipts_by_age",
            Self::Deploy => "deploy",
            Self::Readers => "readers",
            Self::Cells => "cells",
        }
    }

    /// The space with this number.
    pub fn from_number(n: u8) -> Option<Self> {
        Self::ALL.get(usize::from(n)).copied()
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Keys in [`Space::Meta`] that patches write.
pub mod meta {
    /// Last committed revision: u64, big endian.
    pub const REVISION: &[u8] = b"revision";
    /// Last timestamp in milliseconds: u64, big endian.
    pub const STAMP: &[u8] = b"stamp";
    /// Never stored. An entry deletes it if its timestamp was ahead of the leader's clock, which
    /// marks the entry without changing its format or its effect.
    pub(crate) const CLOCK_BEHIND: &[u8] = b"clock_behind";
    /// Present once the group has reached its initial size: one byte.
    pub const FORMED: &[u8] = b"formed";
    /// Present in a group whose members use the dense format unless configured otherwise: one byte.
    pub const DENSE: &[u8] = b"dense";
    /// The value of [`DENSE`] that makes members of release 0.6.0 use page checksums too.
    pub const DENSE_WITH_CHECKSUMS: &[u8] = b"2";
    /// JSON of `flower_api::report::StoredOwner`.
    pub const OWNER: &[u8] = b"owner";
    /// JSON of the active deployment: hash, revision, managed by.
    pub const ACTIVE: &[u8] = b"active";
    /// JSON of the hashes of the previous bundle and of the one that replaced it.
    pub const PREVIOUS: &[u8] = b"previous";
    /// JSON of the backfill in progress (`deploy::Backfill`).
    pub const BUILD: &[u8] = b"build";
    /// JSON of the last backfill, if it failed (`deploy::FailedBackfill`).
    pub const BUILD_FAILED: &[u8] = b"build_failed";
    /// The key in [`crate::Space::Data`] at which the sweep of obsolete cells resumes. Absent if
    /// there are none.
    pub const SWEEP: &[u8] = b"sweep";
    /// The trim watermark: the latest key time (ms, u64 big endian) whose receipt may have been
    /// deleted. UUIDv7 keys up to it are rejected rather than executed again.
    pub const TRIMMED: &[u8] = b"trimmed";
    /// JSON of the progress of an import (`import::Mark`). Mutations and deployments are rejected
    /// while it exists.
    pub const IMPORTING: &[u8] = b"importing";
    /// The feature level that all members have confirmed: u64, big endian. Absent at level 0.
    pub const FEATURE_LEVEL: &[u8] = b"feature_level";
    /// A random id of the group's history, which a restore keeps. Absent until backups or several
    /// groups need it.
    pub const HISTORY: &[u8] = b"history";
    /// JSON of the `flower_api::backup::Source` that the group was restored from.
    pub const RESTORED_FROM: &[u8] = b"restored_from";
    /// JSON of the timeline and the source with which the group replaced a lost one.
    pub const REJOINED: &[u8] = b"rejoined";
    /// JSON of the `flower_api::backup::Store` that the group was restored from.
    pub const RESTORE_STORE: &[u8] = b"restore_store";
    /// Present from a restore with encryption keys until the group has an archive of its own.
    pub const RESTORED_ENCRYPTED: &[u8] = b"restored_encrypted";
    /// Present from a restore until the cluster's files are in its own folder.
    pub const RESTORING_FILES: &[u8] = b"restoring_files";
    /// JSON of the `flower_api::backup::hold::JobHold` of a restored or forked group.
    pub const JOBS_HELD: &[u8] = b"jobs_held";
    /// Prefix of job counters, followed by the table, NUL and a shard number.
    pub const JOB_COUNTS: &[u8] = b"jobs\0";
    /// The number and the bytes of a partition's files: two u64, big endian. Absent if it has none.
    pub(crate) const FILE_USAGE: &[u8] = b"file_usage";
    /// The limit on those bytes: u64, big endian.
    pub(crate) const FILE_QUOTA: &[u8] = b"file_quota";
    /// Prefix of the next run of a cron schedule, followed by its name.
    pub const CRON: &[u8] = b"cron\0";
    /// Prefix of the JSON record of expired rows that could not be deleted, followed by the table.
    pub const EXPIRY: &[u8] = b"expiry\0";
    /// Prefix of the JSON progress of a migration, followed by its name.
    pub const MIGRATION: &[u8] = b"migration\0";
    /// JSON of the cluster's migrations, in the order of their deployments. It belongs to the group.
    pub(crate) const MIGRATION_HISTORY: &[u8] = b"migration_history";
    /// The hashes of the bundles on which a restored or imported partition has yet to reach the
    /// cluster's, one after another.
    pub const CATCHING_UP: &[u8] = b"catching_up";
    /// The record of a named partition's restores.
    pub(crate) const RESTORE: &[u8] = b"restore";
    /// Checksum of the export that was imported last.
    pub const IMPORTED: &[u8] = b"imported";
}

/// A temporary key. Most fit on the stack.
pub(crate) type Key = SmallVec<u8, INLINE>;
const INLINE: usize = 96;

#[inline]
pub(crate) fn join<const N: usize>(parts: [&[u8]; N]) -> Key {
    let mut key = Key::with_capacity(parts.iter().map(|part| part.len()).sum());
    for part in parts {
        key.extend_from_slice_copy(part);
    }
    key
}
