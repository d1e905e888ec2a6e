//! The extra writes that a mutation makes during a backfill. It maintains the new indexes and logs
//! its changes for a later backfill batch. These writes never fail the mutation and do not count
//! against its budgets.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::backfill::{ALWAYS, ROW, SHARED};
use crate::{
    data::{
        cell::CellId,
        key::{Space, meta},
        record::{self, Row},
        view::PatchBuilder,
    },
    deploy::{
        self, Backfill,
        fill::{FillError, Filler},
    },
    limits::setting,
    txn::transaction::{Result, Transaction},
};

/// A mutation's writes on behalf of the backfill.
#[derive(Debug, Default)]
pub(crate) struct BackfillWrites {
    patch: PatchBuilder,
    bytes: u64,
    backfill: Option<Option<Arc<Backfill>>>,
    /// Rows that the new deployment cannot accept, by table and id, with the reason.
    row_errors: BTreeMap<Vec<u8>, String>,
}

impl BackfillWrites {
    /// Returns the writes. Only the final state of a row can fail the backfill.
    pub fn into_patch(mut self) -> PatchBuilder {
        let row_error = self.row_errors.pop_first();
        if let (Some((_, why)), Some(Some(backfill))) = (row_error, &self.backfill) {
            let key = meta::BUILD.to_vec();
            self.patch.put(Space::Meta, key, ended(backfill, why));
        }
        self.patch
    }

    fn put(&mut self, space: Space, key: Vec<u8>, value: Option<Bytes>) {
        self.bytes += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64;
        match value {
            Some(value) => self.patch.put(space, key, value),
            None => self.patch.delete(space, key),
        }
    }
}

/// Encodes the backfill's record with a failure reason.
fn ended(backfill: &Backfill, why: String) -> Bytes {
    let failed = Backfill {
        failed: Some(why),
        ..backfill.clone()
    };
    failed.encode()
}

impl Transaction {
    /// The current backfill, unless it has failed.
    fn pending(&mut self) -> Result<Option<Arc<Backfill>>> {
        if let Some(known) = &self.backfill_writes.backfill {
            return Ok(known.clone());
        }
        self.reads.record(Space::Meta, meta::BUILD);
        let found = deploy::pending(&*self.view)?.filter(|backfill| backfill.failed.is_none());
        let found = found.map(Arc::new);
        self.backfill_writes.backfill = Some(found.clone());
        Ok(found)
    }

    /// Applies a row write to the backfill. A row that cannot be indexed fails the backfill, never
    /// the write.
    pub(crate) fn update_backfill(
        &mut self,
        table: &str,
        id: &str,
        old: Option<&Row>,
        new: Option<&Row>,
    ) -> Result<()> {
        if self.building.is_some() {
            return Ok(());
        }
        let Some(backfill) = self.pending()? else {
            return Ok(());
        };
        let fitting = backfill
            .fitting
            .iter()
            .find(|fitting| fitting.table == table);
        let mut row_error = fitting
            .zip(new)
            .and_then(|(all, new)| all.row_error(id, new));
        let (patch, reads) = (&mut self.backfill_writes.patch, Some(&mut self.reads));
        let mut filler = Filler::new(&*self.view, patch, reads, self.stamp.revision);
        for index in backfill.indexes.iter().filter(|index| index.table == table) {
            match filler.row(index.stored(), id, old, new) {
                Ok(()) => {}
                Err(FillError::Misfit(why)) => row_error = Some(why),
                Err(FillError::Storage(error)) => return Err(error.into()),
            }
        }
        self.backfill_writes.bytes += filler.bytes as u64;
        let key = [table.as_bytes(), b"\0", id.as_bytes()].concat();
        match row_error {
            Some(why) => self.backfill_writes.row_errors.insert(key.clone(), why),
            None => self.backfill_writes.row_errors.remove(&key),
        };
        if backfill.logging && !record::same(old, new) {
            let before = old.map(|row| serde_json::to_vec(row).unwrap_or_default());
            self.note(&backfill, ROW, &key, before.unwrap_or_default().into())?;
        }
        if self.backfill_writes.bytes > self.limits.patch_bytes {
            let (setting, most) = (setting::BYTES_WRITTEN, self.limits.patch_bytes);
            let why = format!(
                "a mutation during the backfill needed more than {most} bytes of additional writes \
             for the new deployment ({setting})"
            );
            return self.fail_build(&backfill, why);
        }
        Ok(())
    }

    /// Logs for the backfill that an `always` cell became a root or ceased to be one.
    pub(super) fn log_root_change(&mut self, id: &CellId) -> Result<()> {
        if self.building.is_some() {
            return Ok(());
        }
        match self.pending()? {
            Some(backfill) if backfill.logging => {
                self.note(&backfill, ALWAYS, id.as_bytes(), Bytes::new())
            }
            _ => Ok(()),
        }
    }

    /// Logs for the backfill that a cell has changed, if the new deployment keeps it.
    pub(super) fn log_kept_change(&mut self, id: &CellId) -> Result<()> {
        if self.building.is_some() {
            return Ok(());
        }
        match self.pending()? {
            Some(backfill) if backfill.logging && backfill.kept.contains(id.name()) => {
                self.note(&backfill, SHARED, id.as_bytes(), Bytes::new())
            }
            _ => Ok(()),
        }
    }

    /// Adds an entry to the backfill's change log, unless it is already there.
    fn note(&mut self, backfill: &Backfill, kind: u8, what: &[u8], value: Bytes) -> Result<()> {
        let key = [&backfill.generation.log()[..], &[kind], what].concat();
        let known = self
            .backfill_writes
            .patch
            .get(Space::Readers, &key)
            .is_some()
            || {
                self.reads.record(Space::Readers, &key);
                self.view.get(Space::Readers, &key)?.is_some()
            };
        if !known {
            self.backfill_writes.put(Space::Readers, key, Some(value));
        }
        Ok(())
    }

    fn fail_build(&mut self, backfill: &Backfill, why: String) -> Result<()> {
        let key = meta::BUILD.to_vec();
        self.backfill_writes
            .put(Space::Meta, key, Some(ended(backfill, why)));
        self.backfill_writes.backfill = Some(None);
        Ok(())
    }
}
