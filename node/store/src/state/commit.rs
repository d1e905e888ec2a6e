//! Commits of the write buffer. The slow part can run on another thread while entries are applied.

use std::sync::Arc;

use bytes::Bytes;
use flower_engine::{Patch, View, Write};
use redb::{Durability, WriteTransaction};

use super::{State, bulk::count, put_membership, put_metadata, write_run};
use crate::{
    backend::OpenFile,
    damage,
    disk::call_reads::CallScope,
    error::Fatal,
    overflow,
    record::{LogPosition, last_writes},
    sizes::{Changes, Sizes},
    view::{StateView, Totals},
};

/// The usual limit of the write buffer while no checkpoint runs, both in entries and in KiB.
pub(super) const BUFFER_LIMIT: u64 = 256;

/// A member's limit, within a quarter of the usual one. Consecutive ids get distant limits.
fn staggered_limit(member: u64) -> u64 {
    BUFFER_LIMIT * 3 / 4 + member.wrapping_mul(37) % (BUFFER_LIMIT / 2)
}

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
        if let Some(cache) = self.open.pages.cache() {
            cache.wait_for_room();
        }
        let _calls = CallScope::enter();
        CommitResult(self.try_write())
    }

    fn try_write(&self) -> Result<(Totals, Arc<Sizes>), redb::Error> {
        let writes = last_writes(self.view.buffered());
        if !self.view.committed().has_overflow() {
            // Looking each key up twice would only cost time while the pages are in memory.
            if self.open.pages.take_missed() {
                self.view.committed().prefetch_writes(&writes);
            }
            match self.commit(|txn, tally| self.write_tables(txn, &writes, tally)) {
                Err(error) if self.open.damage.record_error(&error) => {}
                result => return result,
            }
        }
        self.commit(|txn, tally| self.write_overflow(txn, &writes, tally))
    }

    /// Commits what `write` does, with the state's metadata.
    fn commit(
        &self,
        write: impl FnOnce(&WriteTransaction, &mut Tally) -> Result<(), redb::Error>,
    ) -> Result<(Totals, Arc<Sizes>), redb::Error> {
        let mut metadata = self.view.metadata().clone();
        let mut tally = Tally {
            totals: metadata.totals,
            changes: Changes::default(),
        };
        let mut txn = self.open.db.begin_write()?;
        txn.set_durability(Durability::None)?;
        if let Err(error) = damage::contain(|| write(&txn, &mut tally)) {
            damage::contain(|| Ok(txn.abort()?))?;
            return Err(error);
        }
        if let Some((position, bytes)) = &self.membership {
            put_membership(&txn, *position, bytes)?;
        }
        metadata.totals = tally.totals;
        put_metadata(&txn, &metadata)?;
        txn.commit()?;
        let sizes = Arc::new(self.view.sizes().with(tally.changes));
        Ok((metadata.totals, sizes))
    }

    fn write_tables(
        &self,
        txn: &WriteTransaction,
        writes: &[&Write],
        Tally { totals, changes }: &mut Tally,
    ) -> Result<(), redb::Error> {
        let mut write = |writes: &[&Write], totals: &mut Totals| {
            let resized = &mut |write: &_, change| self.view.sizes().note(changes, write, change);
            let mut runs = writes.chunk_by(|a, b| a.space == b.space);
            runs.try_for_each(|run| write_run(txn, self.open.wants_dense, run, totals, resized))
        };
        let mut ahead = writes;
        if let Some(scrub) = &mut *self.open.scrub.lock() {
            let (behind, before);
            (behind, ahead) = writes.split_at(writes.partition_point(|one| scrub.has_read(one)));
            before = *totals;
            write(behind, totals)?;
            scrub.adjust(&before, totals);
        }
        write(ahead, totals)?;
        Ok(())
    }

    /// The totals become estimates, because some of the replaced records are unreadable.
    fn write_overflow(
        &self,
        txn: &WriteTransaction,
        writes: &[&Write],
        Tally { totals, changes }: &mut Tally,
    ) -> Result<(), redb::Error> {
        let resized = &mut |write: &_, change| self.view.sizes().note(changes, write, change);
        for write in writes {
            let old = self.view.committed().get(write.space, &write.key);
            count(write, old.ok().flatten().as_deref(), totals, resized);
        }
        overflow::write(txn, writes)
    }
}

/// What the writes of a commit add up to.
struct Tally {
    totals: Totals,
    changes: Changes,
}

impl State {
    /// Gives the write buffer a limit of this member's own. With equal limits, all members would
    /// commit at the same entry, and be slow together.
    pub fn stagger_commits(&mut self, member: u64) {
        self.buffer_limit = staggered_limit(member);
    }

    /// Whether the write buffer is due for a commit.
    pub fn is_full(&self) -> bool {
        let Buffer { patches, bytes, .. } = &self.buffer;
        (patches.len() as u64).max(bytes >> 10) >= self.buffer_limit && !self.is_checkpointing()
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
        self.metadata.totals = totals;
        self.synced = false;
        let committed = self.committed_view(what, Some(sizes))?;
        let (patches, membership) = (self.buffer.patches.clone(), self.buffer.membership.clone());
        self.views
            .publish(committed.with_patches(patches, &self.metadata, membership));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_of_a_group_commit_at_different_entries() {
        for first in [0, 1, 1000, u64::MAX - 5] {
            let mut limits = [0, 1, 2, 3, 4].map(|n| staggered_limit(first + n));
            limits.sort_unstable();
            assert!(limits[0] >= 192 && limits[4] < 320, "{limits:?}");
            assert!(limits.is_sorted_by(|a, b| a + 16 < *b), "{limits:?}");
        }
    }
}
