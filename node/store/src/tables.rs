//! The tables and keys of `raft.redb` and `state.redb`. Each file records its format, and one with
//! an unknown format is rejected before anything is written to it.

use flower_engine::Space;
use redb::TableDefinition;

/// Format of `raft.redb` and of `state.redb`.
pub(crate) const FORMAT: u64 = 3;
/// The format of `raft.redb` while `raft.journal` may hold records that it lacks. Versions without
/// a journal refuse it; a clean shutdown, or opening the log, restores [`FORMAT`].
pub(crate) const JOURNALED_FORMAT: u64 = 100 + FORMAT;
/// The format of a dense `state.redb`.
pub(crate) const DENSE_FORMAT: u64 = 200 + FORMAT;
/// The oldest format. Files of this and later formats are upgraded when opened.
pub(crate) const FIRST_FORMAT: u64 = 1;

/// A table with byte keys and values.
pub(crate) type ByteTable = TableDefinition<'static, &'static [u8], &'static [u8]>;

/// In both files: the store's own metadata, under the keys in [`own`]. Not replicated.
pub(crate) const OWN: ByteTable = TableDefinition::new("own");

/// In `raft.redb`: encoded records by index.
pub(crate) const LOG: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("log");

/// In `state.redb`, once the group uses quotas: the sizes of the partitions. Not replicated.
pub(crate) const SIZES: ByteTable = TableDefinition::new("sizes");

/// In `state.redb`: the table of a replicated space.
pub(crate) const fn of_space(space: Space) -> ByteTable {
    TableDefinition::new(space.name())
}

/// Keys of [`OWN`].
pub(crate) mod own {
    /// Both files: `FORMAT`, u64 big endian. This key is the same in every format.
    pub(crate) const FORMAT: &[u8] = b"format";
    /// `raft.redb`: the vote, encoded by the consensus module.
    pub(crate) const VOTE: &[u8] = b"vote";
    /// `raft.redb`: the last entry known to be committed, encoded by the consensus module.
    pub(crate) const COMMITTED: &[u8] = b"committed";
    /// `raft.redb`: position of the last purged record, postcard.
    pub(crate) const PURGED: &[u8] = b"purged";
    /// `raft.redb`: bytes of all records in the file, u64 big endian.
    pub(crate) const BYTES: &[u8] = b"bytes";
    /// `raft.redb`: the epoch of the journal's valid frames, u64 big endian. Zero while the journal
    /// is closed; absent in a log that has only been used by versions without one.
    pub(crate) const JOURNAL: &[u8] = b"journal";
    /// `state.redb`: `view::Standing`, postcard.
    pub(crate) const STANDING: &[u8] = b"standing";
    /// A dense `state.redb`: the size of all blocks, u64 big endian.
    pub(crate) const BLOCK_BYTES: &[u8] = b"block_bytes";
    /// `state.redb`: position and bytes of the configuration, postcard.
    pub(crate) const MEMBERSHIP: &[u8] = b"membership";
}
