//! The tables and keys of `raft.redb` and `state.redb`. Each file records its format, and one with
//! an unknown format is rejected before anything is written to it.

use flower_engine::Space;
use redb::{ReadableTable, TableDefinition, WriteTransaction};

/// Format of `raft.redb` and of `state.redb`.
pub(crate) const FORMAT: u64 = 3;
/// The format of `raft.redb` while `raft.journal` may hold records that it lacks. Versions without
/// a journal refuse it; a clean shutdown, or opening the log, restores [`FORMAT`].
pub(crate) const JOURNALED_FORMAT: u64 = 100 + FORMAT;
/// Added to the format of a `state.redb` that is dense, has page checksums, or has an overflow table.
pub(crate) const WITH_BLOCKS: u64 = 200;
pub(crate) const WITH_CHECKSUMS: u64 = 1_000;
pub(crate) const WITH_OVERFLOW: u64 = 2_000;

/// A table with byte keys and values.
pub(crate) type ByteTable = TableDefinition<'static, &'static [u8], &'static [u8]>;

/// In both files: the store's own metadata, under the keys in [`own`]. Not replicated.
pub(crate) const OWN: ByteTable = TableDefinition::new("own");

/// In `raft.redb`: encoded records by index.
pub(crate) const LOG: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("log");

/// In `state.redb`: the sizes of the partitions. Not replicated.
pub(crate) const SIZES: ByteTable = TableDefinition::new("sizes");

/// In a damaged `state.redb`: the writes since one has failed, by space and key.
pub(crate) const OVERFLOW: ByteTable = TableDefinition::new("overflow");

/// The additions to [`FORMAT`] that make up `format`; `None` if there are no such.
pub(crate) fn additions(format: u64) -> Option<Vec<u64>> {
    let mut rest = format.checked_sub(FORMAT)?;
    let mut found = vec![WITH_OVERFLOW, WITH_CHECKSUMS, WITH_BLOCKS];
    found.retain(|one| {
        rest.checked_sub(*one)
            .inspect(|left| rest = *left)
            .is_some()
    });
    (rest == 0).then_some(found)
}

/// Makes releases that do not know `addition` refuse the file.
pub(crate) fn add_to_format(txn: &WriteTransaction, addition: u64) -> Result<(), redb::Error> {
    let mut table = txn.open_table(OWN)?;
    let stored = table.get(own::FORMAT)?;
    let format = stored.and_then(|raw| raw.value().try_into().ok());
    let format = format.map_or(FORMAT, u64::from_be_bytes);
    if !additions(format).is_some_and(|all| all.contains(&addition)) {
        table.insert(own::FORMAT, &(format + addition).to_be_bytes()[..])?;
    }
    Ok(())
}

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
    /// `state.redb`: the checksum of a state and the sizes of its parts, postcard.
    pub(crate) const PARTS: &[u8] = b"parts";
    /// A damaged `state.redb`: what was found first, as text.
    pub(crate) const DAMAGE: &[u8] = b"damage";
    /// `state.redb`: position and bytes of the configuration, postcard.
    pub(crate) const MEMBERSHIP: &[u8] = b"membership";
}

/// Appends entries, which must sort after all others in their table.
pub(crate) fn append(
    txn: &WriteTransaction,
    space: Space,
    rows: &[(&[u8], &[u8])],
) -> Result<(), redb::Error> {
    let mut table = txn.open_table(of_space(space))?;
    let mut end = table.upper_bound_mut(std::ops::Bound::<&[u8]>::Unbounded)?;
    for (key, value) in rows {
        end.insert_before(*key, *value)?;
    }
    end.close()?;
    Ok(())
}
