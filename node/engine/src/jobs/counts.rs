//! Stored counts of pending and failed jobs, so that metrics never scan a table.
//!
//! Each count is split into shards, chosen by revision. Mutations that run concurrently have
//! consecutive revisions, so they do not conflict on it. A single shard can be negative.

use std::ops::Bound;

use bytes::Bytes;
use flower_api::{Revision, export::Row, jobs::Job};

use crate::{
    Direction, PatchBuilder, Space, View, ViewError, admin::import::ImportError, data::key::meta,
};

const SHARDS: u64 = 16;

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

pub(super) fn key(table: &str, revision: Revision) -> Vec<u8> {
    [
        meta::JOB_COUNTS,
        table.as_bytes(),
        &[0, (revision.0 % SHARDS) as u8],
    ]
    .concat()
}

fn keys(table: &str) -> impl Iterator<Item = Vec<u8>> {
    (0..SHARDS).map(move |shard| key(table, Revision(shard)))
}

pub(super) fn total(view: &dyn View, table: &str) -> Result<Counts, ViewError> {
    let [first, last] = [0, SHARDS - 1].map(|shard| key(table, Revision(shard)));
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

pub(super) fn clear(patch: &mut PatchBuilder, table: &str) {
    keys(table).for_each(|key| patch.delete(Space::Meta, key));
}

/// Counts an imported row if it is a job.
pub(crate) fn import(
    view: &dyn View,
    row: &Row,
    patch: &mut PatchBuilder,
) -> Result<(), ImportError> {
    if !super::is_hidden(&row.table) {
        return Ok(());
    }
    let job = serde_json::from_str(row.value.get())
        .map_err(|why| ImportError::Bad(format!("row {} of {}: {why}", row.id, row.table)))?;
    let key = key(&row.table, row.version);
    let shard = match patch.get(Space::Meta, &key) {
        Some(written) => written.cloned(),
        None => view.get(Space::Meta, &key)?,
    };
    patch.put(
        Space::Meta,
        key,
        Counts::change(None, Some(&job)).plus(shard)?.encode(),
    );
    Ok(())
}
