//! Commits of the write buffer. The slow part can run on another thread while entries are applied.

use std::sync::Arc;

use bytes::Bytes;
use flower_engine::Patch;
use redb::Durability;

use super::{State, put_membership, put_standing, write_run};
use crate::{
    backend::OpenFile,
    error::Fatal,
    record::{LogPosition, last_writes},
    sizes::{Changes, Sizes},
    view::{StateView, Totals},
};

/// Limits of the write buffer while no checkpoint runs.
const BUFFER_ENTRIES: usize = 256;
const BUFFER_BYTES: u64 = 256 << 10;

/// The entries applied since the last commit began.
#[derive(Default)]
pub(super) struct Buffer {
    /// One for each entry.
    pub patches: Vec<Arc<Patch>>,
    pub bytes: u64,
    pub membership: Option<(LogPosition, Bytes)>,
}

/// A commit that has begun. Until it is finished, the caller may only [buffer](State::buffer)
/// entries: no other commit, checkpoint or snapshot installation may start.
pub struct Commit {
    open: Arc<OpenFile>,
    view: Arc<StateView>,
    membership: Option<(LogPosition, Bytes)>,
}

/// The argument of [`State::finish_commit`].
pub struct CommitResult(Result<(Totals, Arc<Sizes>), redb::Error>);

impl Commit {
    /// Writes the buffered entries to redb, without syncing.
    #[must_use]
    pub fn write(&self) -> CommitResult {
        CommitResult(self.try_write())
    }

    fn try_write(&self) -> Result<(Totals, Arc<Sizes>), redb::Error> {
        let (sizes, mut changes) = (self.view.sizes(), Changes::default());
        let mut standing = self.view.standing().clone();
        let mut txn = self.open.db.begin_write()?;
        txn.set_durability(Durability::None)?;
        for run in last_writes(self.view.buffered()).chunk_by(|a, b| a.space == b.space) {
            let resized = &mut |write: &_, bytes| sizes.note(&mut changes, write, bytes);
            write_run(&txn, self.open.wanted, run, &mut standing.totals, resized)?;
        }
        if let Some((position, bytes)) = &self.membership {
            put_membership(&txn, *position, bytes)?;
        }
        put_standing(&txn, &standing)?;
        txn.commit()?;
        let sizes = match changes.is_empty() {
            true => sizes.clone(),
            false => Arc::new(sizes.with(changes)),
        };
        Ok((standing.totals, sizes))
    }
}

impl State {
    /// Whether the write buffer is due for a commit.
    pub fn is_full(&self) -> bool {
        (self.buffer.patches.len() >= BUFFER_ENTRIES || self.buffer.bytes >= BUFFER_BYTES)
            && !self.is_checkpointing()
    }

    /// Begins a commit if the write buffer is full. Does no I/O.
    pub fn begin_commit(&mut self) -> Option<Commit> {
        self.is_full().then(|| self.take_buffer())
    }

    /// Publishes a view of the committed state and the entries applied since the commit began.
    ///
    /// # Errors
    /// If the disk fails; the state is unusable afterwards.
    pub fn finish_commit(&mut self, result: CommitResult) -> Result<(), Fatal> {
        self.publish(result, "applying entries")
    }

    pub(super) fn commit(&mut self, what: &str) -> Result<(), Fatal> {
        let result = self.take_buffer().write();
        self.publish(result, what)
    }

    fn take_buffer(&mut self) -> Commit {
        Commit {
            open: self.open.clone(),
            view: self.view(),
            membership: std::mem::take(&mut self.buffer).membership,
        }
    }

    fn publish(&mut self, CommitResult(result): CommitResult, what: &str) -> Result<(), Fatal> {
        let (totals, sizes) = result.map_err(|e| self.fail(what, e))?;
        self.standing.totals = totals;
        let committed = self.committed_view(what, Some(sizes))?;
        let (patches, membership) = (self.buffer.patches.clone(), self.buffer.membership.clone());
        self.views
            .publish(committed.with_patches(patches, &self.standing, membership));
        Ok(())
    }
}
