//! The dense format of `state.redb`, which stores runs of adjacent records as delta-encoded blocks.
//!
//! It is local to this file: views, log entries and checksums are the same in both formats, and
//! either accepts the other's snapshots. A file takes its format when it gets its first record
//! outside the metadata, and keeps it.

mod block;
mod delta;
mod gap;
mod read;
#[cfg(test)]
mod tests;
mod write;

use flower_engine::{Space, data::key::meta};
use redb::{ReadableTable, WriteTransaction};

use crate::{
    tables::{self, OWN, own},
    view::Totals,
};

pub use block::{is_block, sample_block};
pub(crate) use gap::LastGap;
pub(crate) use read::{get, scan, visit_block};
pub(crate) use write::Change;

type Bytes = &'static [u8];

/// Whether a dense file stores this space in blocks. Metadata is small and read by every call.
pub(crate) fn is_packed(space: Space) -> bool {
    !matches!(space, Space::Meta | Space::Deploy)
}

/// Whether there is no record whose encoding depends on the format.
pub(crate) fn is_undecided(totals: &Totals) -> bool {
    let mut packed = Space::ALL.into_iter().filter(|space| is_packed(*space));
    packed.all(|space| totals.records_in(space) == 0)
}

/// The size of these keys and values in full blocks. A record that is too large for one gets pages
/// of its own, whose size is a power of two.
pub fn dense_bytes(sorted: &std::collections::BTreeMap<Vec<u8>, bytes::Bytes>) -> u64 {
    let records = Vec::from_iter(sorted.iter().map(|(key, value)| block::Record {
        key,
        key_delta: None,
        value: block::Value::New(value),
    }));
    let (mut rest, mut bytes) = (&records[..], 0);
    while let Some((block, count)) = block::build(rest, &[]) {
        bytes += match block::entry_bytes(rest[0].key, &block) as u64 {
            large @ 2_049.. => large.next_power_of_two(),
            entry => entry,
        };
        rest = &rest[count..];
    }
    bytes
}

/// The total size of the file's blocks; `None` if it is not dense.
pub(crate) fn block_bytes(
    own: &impl ReadableTable<Bytes, Bytes>,
) -> Result<Option<u64>, redb::Error> {
    let number = |raw: &[u8]| raw.try_into().map(u64::from_be_bytes);
    let found = own.get(own::BLOCK_BYTES)?.map(|raw| number(raw.value()));
    (found.transpose()).map_err(|_| redb::Error::Corrupted("the block total is damaged".into()))
}

/// Writes to a space that is stored in blocks.
pub(crate) struct Writer<'a> {
    txn: &'a WriteTransaction,
    space: Space,
    block_bytes: u64,
}

impl<'a> Writer<'a> {
    /// `None` if the space is stored plainly. An empty file becomes dense if that is `wanted`, or
    /// else if the group was created for it.
    pub fn open(
        txn: &'a WriteTransaction,
        space: Space,
        totals: &Totals,
        wanted: bool,
    ) -> Result<Option<Self>, redb::Error> {
        if !is_packed(space) {
            return Ok(None);
        }
        let mut found = block_bytes(&txn.open_table(OWN)?)?;
        if found.is_none() && is_undecided(totals) && prefers_dense(txn, wanted)? {
            tables::add_to_format(txn, tables::WITH_BLOCKS)?;
            found = Some(0);
        }
        Ok(found.map(|block_bytes| Self {
            txn,
            space,
            block_bytes,
        }))
    }

    /// Applies sorted, distinct changes. `replaced` gets each one with the key's previous value.
    pub fn write(
        self,
        changes: &[Change<'_>],
        replaced: &mut impl FnMut(usize, Option<&[u8]>),
    ) -> Result<(), redb::Error> {
        let mut table = self.txn.open_table(tables::of_space(self.space))?;
        let growth = write::write(&mut table, changes, replaced)?;
        self.grow(growth)
    }

    /// Appends blocks under their first keys. They must be valid and follow all stored records.
    pub fn append(self, blocks: &[(&[u8], &[u8])]) -> Result<(), redb::Error> {
        tables::append(self.txn, self.space, blocks)?;
        let sizes = blocks
            .iter()
            .map(|(key, block)| block::entry_bytes(key, block));
        self.grow(sizes.sum::<usize>() as i64)
    }

    fn grow(&self, growth: i64) -> Result<(), redb::Error> {
        let bytes = self.block_bytes.saturating_add_signed(growth).to_be_bytes();
        let mut own = self.txn.open_table(OWN)?;
        own.insert(own::BLOCK_BYTES, &bytes[..])?;
        Ok(())
    }
}

fn prefers_dense(txn: &WriteTransaction, wanted: bool) -> Result<bool, redb::Error> {
    let table = txn.open_table(tables::of_space(Space::Meta))?;
    Ok(wanted || table.get(meta::DENSE)?.is_some())
}

fn damaged() -> redb::Error {
    redb::Error::Corrupted("a block of records is damaged".into())
}
