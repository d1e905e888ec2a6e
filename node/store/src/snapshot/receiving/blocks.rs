//! Receives the blocks of a dense file, and the writes that they do not include yet.

use bytes::Bytes;
use flower_api::limits::FRAME_BYTES;
use flower_engine::{Space, Write, data::parts::PartSizes};

use super::{Receiving, entries, failed};
use crate::{
    dense,
    snapshot::{DELETED, PRESENT, SnapshotError, refused},
};

impl Receiving {
    /// Verifies blocks, and stores them as they are if the file is dense.
    pub(super) fn take_blocks(&mut self, body: &[u8]) -> Result<(), SnapshotError> {
        let (space, blocks) = self.take_entries(body)?;
        let (before, wants_dense) = (self.totals, self.wants_dense);
        let mut last = self.last.clone().filter(|(of, _)| *of == space);
        let (mut totals, mut parts) = (before, PartSizes::default());
        for (first, block) in &blocks {
            let visit = &mut |key: &[u8], value: &[u8]| {
                let follows = last.as_ref().is_none_or(|(_, last)| **last < *key);
                key.clone_into(&mut last.get_or_insert((space, Vec::new())).1);
                totals.add(space, key, value);
                parts.insert(space, key, value);
                follows && key.len() as u64 <= FRAME_BYTES
            };
            dense::visit_block(first, block, visit)
                .map_err(|_| refused("a block of records is damaged or out of order"))?;
        }
        let txn = self.transaction().map_err(failed)?;
        let Some(writer) = dense::Writer::open(txn, space, &before, wants_dense).map_err(failed)?
        else {
            return (blocks.iter()).try_for_each(|(first, block)| self.unpack(space, first, block));
        };
        writer.append(&blocks).map_err(failed)?;
        (self.totals, self.last) = (totals, last);
        self.parts.sizes.merge(&parts);
        self.uncommitted += body.len() as u64;
        Ok(())
    }

    fn unpack(&mut self, space: Space, first: &[u8], block: &[u8]) -> Result<(), SnapshotError> {
        let mut records = Vec::new();
        let visit = &mut |key: &[u8], value: &[u8]| {
            records.push((key.to_vec(), value.to_vec()));
            true
        };
        dense::visit_block(first, block, visit).map_err(failed)?;
        let rows = records.iter().map(|(key, value)| (&key[..], &value[..]));
        self.insert(space, &Vec::from_iter(rows))
    }

    /// Applies sorted writes to the records received so far. No more records can follow.
    pub(super) fn take_changes(&mut self, body: &[u8]) -> Result<(), SnapshotError> {
        let damaged = || refused("a run of changes is damaged");
        let (&number, body) = body.split_first().ok_or_else(damaged)?;
        let space = Space::from_number(number).ok_or_else(damaged)?;
        let write = |(key, value): (&[u8], &[u8])| {
            let value = match value {
                [DELETED] => None,
                [PRESENT, value @ ..] => Some(Bytes::copy_from_slice(value)),
                _ => return Err(damaged()),
            };
            let key = Bytes::copy_from_slice(key);
            Ok(Write { space, key, value })
        };
        let writes = entries(body)?.into_iter().map(write);
        let writes = writes.collect::<Result<Vec<_>, _>>()?;
        if writes.is_empty() || self.partial.is_some() || !writes.is_sorted_by(|a, b| a.key < b.key)
        {
            return Err(damaged());
        }
        self.space = u8::MAX;
        self.write(&Vec::from_iter(&writes)).map_err(failed)?;
        self.uncommitted += body.len() as u64;
        Ok(())
    }
}
