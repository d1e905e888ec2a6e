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
        self, Build,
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
    build: Option<Option<Arc<Build>>>,
    /// Rows that the new deployment cannot accept, by table and id, with the reason.
    misfits: BTreeMap<Vec<u8>, String>,
}

impl BackfillWrites {
    /// Returns the writes. Only the final state of a row can fail the backfill.
    pub fn into_patch(mut self) -> PatchBuilder {
        let misfit = self.misfits.pop_first();
        if let (Some((_, why)), Some(Some(build))) = (misfit, &self.build) {
            let key = meta::BUILD.to_vec();
            self.patch.put(Space::Meta, key, ended(build, why));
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
fn ended(build: &Build, why: String) -> Bytes {
    let failed = Build {
        failed: Some(why),
        ..build.clone()
    };
    failed.encode()
}

impl Transaction {
    /// The current backfill, unless it has failed.
    fn pending(&mut self) -> Result<Option<Arc<Build>>> {
        if let Some(known) = &self.backfill_writes.build {
            return Ok(known.clone());
        }
        self.reads.record(Space::Meta, meta::BUILD);
        let found = deploy::pending(&*self.view)?.filter(|build| build.failed.is_none());
        let found = found.map(Arc::new);
        self.backfill_writes.build = Some(found.clone());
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
        let Some(build) = self.pending()? else {
            return Ok(());
        };
        let fitting = build.fitting.iter().find(|fitting| fitting.table == table);
        let mut misfit = fitting.zip(new).and_then(|(all, new)| all.misfit(id, new));
        let (patch, reads) = (&mut self.backfill_writes.patch, Some(&mut self.reads));
        let mut filler = Filler::new(&*self.view, patch, reads, self.stamp.revision);
        for index in build.indexes.iter().filter(|index| index.table == table) {
            match filler.row(index.stored(), id, old, new) {
                Ok(()) => {}
                Err(FillError::Misfit(why)) => misfit = Some(why),
                Err(FillError::Storage(error)) => return Err(error.into()),
            }
        }
        self.backfill_writes.bytes += filler.bytes as u64;
        let key = [table.as_bytes(), b"\0", id.as_bytes()].concat();
        match misfit {
            Some(why) => self.backfill_writes.misfits.insert(key.clone(), why),
            None => self.backfill_writes.misfits.remove(&key),
        };
        if build.logging && !record::same(old, new) {
            let before = old.map(|row| serde_json::to_vec(row).unwrap_or_default());
            self.note(&build, ROW, &key, before.unwrap_or_default().into())?;
        }
        if self.backfill_writes.bytes > self.limits.patch_bytes {
            let (setting, most) = (setting::BYTES_WRITTEN, self.limits.patch_bytes);
            let why = format!(
                "a mutation during the backfill needed more than {most} bytes of additional writes \
             for the new deployment ({setting})"
            );
            return self.fail_build(&build, why);
        }
        Ok(())
    }

    /// Logs for the backfill that an `always` cell became a root or ceased to be one.
    pub(super) fn log_root_change(&mut self, id: &CellId) -> Result<()> {
        if self.building.is_some() {
            return Ok(());
        }
        match self.pending()? {
            Some(build) if build.logging => self.note(&build, ALWAYS, id.as_bytes(), Bytes::new()),
            _ => Ok(()),
        }
    }

    /// Logs for the backfill that a cell has changed, if the new deployment keeps it.
    pub(super) fn log_kept_change(&mut self, id: &CellId) -> Result<()> {
        if self.building.is_some() {
            return Ok(());
        }
        match self.pending()? {
            Some(build) if build.logging && build.kept.contains(id.name()) => {
                self.note(&build, SHARED, id.as_bytes(), Bytes::new())
            }
            _ => Ok(()),
        }
    }

    /// Adds an entry to the backfill's change log, unless it is already there.
    fn note(&mut self, build: &Build, kind: u8, what: &[u8], value: Bytes) -> Result<()> {
        let key = [&build.generation.log()[..], &[kind], what].concat();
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

    fn fail_build(&mut self, build: &Build, why: String) -> Result<()> {
        let key = meta::BUILD.to_vec();
        self.backfill_writes
            .put(Space::Meta, key, Some(ended(build, why)));
        self.backfill_writes.build = Some(None);
        Ok(())
    }
}
