//! Stored counts of pending and failed jobs, so that metrics never scan a table.
//!
//! Each count is split into shards, chosen by revision. Mutations that run concurrently have
//! consecutive revisions, so they do not conflict on it. A single shard can be negative.

use std::ops::Bound;

use bytes::Bytes;
use flower_api::{Revision, export::Row, jobs::Job};

use crate::{
    Direction, PatchBuilder, Space, View, ViewError,
    data::jobs::{COUNT_SHARDS, count_key},
};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub pending: i64,
    pub failed: i64,
}

impl Counts {
    /// The change in counts when `old` becomes `new`.
    pub fn change(old: Option<&Job>, new: Option<&Job>) -> Self {
        let is = |job: Option<&Job>, failed| {
            i64::from(job.is_some_and(|job| job.due_at.is_none() == failed))
        };
        Self {
            pending: is(new, false) - is(old, false),
            failed: is(new, true) - is(old, true),
        }
    }

    /// Adds the value of a stored shard.
    pub fn plus(self, shard: Option<Bytes>) -> Result<Self, ViewError> {
        match shard.as_deref().map(<[u8]>::as_chunks) {
            None => Ok(self),
            Some((&[pending, failed], [])) => Ok(Self {
                pending: self.pending + i64::from_be_bytes(pending),
                failed: self.failed + i64::from_be_bytes(failed),
            }),
            Some(_) => Err(ViewError("a job counter is corrupt".into())),
        }
    }

    pub fn encode(self) -> Bytes {
        [self.pending, self.failed]
            .map(i64::to_be_bytes)
            .concat()
            .into()
    }
}

pub(super) fn total(view: &dyn View, table: &str) -> Result<Counts, ViewError> {
    let [first, last] = [0, COUNT_SHARDS - 1].map(|shard| count_key(table, Revision(shard)));
    let (from, to) = (Bound::Included(&first[..]), Bound::Included(&last[..]));
    let mut shards = Vec::new();
    view.scan(
        Space::Meta,
        from,
        to,
        Direction::Forward,
        &mut |_, shard| {
            shards.push(Some(Bytes::copy_from_slice(shard)));
            true
        },
    )?;
    shards.into_iter().try_fold(Counts::default(), Counts::plus)
}

/// Counts an imported job.
pub(crate) fn import(
    view: &dyn View,
    row: &Row,
    job: &Job,
    patch: &mut PatchBuilder,
) -> Result<(), ViewError> {
    let key = count_key(&row.table, row.version);
    let shard = match patch.get(Space::Meta, &key) {
        Some(written) => written.cloned(),
        None => view.get(Space::Meta, &key)?,
    };
    patch.put(
        Space::Meta,
        key,
        Counts::change(None, Some(job)).plus(shard)?.encode(),
    );
    Ok(())
}
