//! Checkpoints. The slow part can run on another thread while entries are applied.

use std::sync::Arc;

use super::{
    Checkpointed, FILE, State, commit_durably,
    usage::{MEASURED_FILE_BYTES, Usage},
};
use crate::{
    backend::OpenFile,
    error::Fatal,
    log::Flushed,
    record::LogPosition,
    sabotage::{Bug, has_bug},
    sizes::Sizes,
};

/// Checkpoints between two measurements of a small file.
const MEASURED_EVERY: u64 = 16;

/// A checkpoint that has begun. While it exists, applied entries stay in memory, so that nothing
/// newer than the flushed log becomes durable. The caller must bound them, and install no snapshot.
pub struct Checkpoint {
    open: Arc<OpenFile>,
    position: LogPosition,
    measure: bool,
    sizes: Arc<Sizes>,
    checksum: u128,
    _in_progress: Arc<()>,
}

/// The argument of [`State::finish_checkpoint`].
pub struct CheckpointResult(Checkpoint, Result<Option<Usage>, redb::Error>);

impl Checkpoint {
    /// Writes and syncs the file.
    #[must_use]
    pub fn write(self) -> CheckpointResult {
        let written = commit_durably(&self.open, &self.sizes, self.checksum);
        let measured = written.map(|()| self.measure.then(|| Usage::measure(&self.open)).flatten());
        CheckpointResult(self, measured)
    }
}

impl State {
    /// Makes everything applied durable. `log` proves that the log is durable that far.
    ///
    /// # Errors
    /// If the disk fails; the state is unusable afterwards.
    ///
    /// # Panics
    /// If the log is not flushed up to the applied position, or another checkpoint is running.
    pub fn checkpoint(&mut self, log: Flushed) -> Result<Checkpointed, Fatal> {
        match self.begin_checkpoint(log)? {
            Some(checkpoint) => self.finish_checkpoint(checkpoint.write()),
            None => Ok(self.checkpointed()),
        }
    }

    /// The first step of [`State::checkpoint`]; `None` if everything is durable already.
    ///
    /// # Errors
    /// As [`State::checkpoint`].
    ///
    /// # Panics
    /// As [`State::checkpoint`].
    pub fn begin_checkpoint(&mut self, log: Flushed) -> Result<Option<Checkpoint>, Fatal> {
        self.usable()?;
        assert!(!self.is_checkpointing(), "two checkpoints at once");
        let is_due = self.applied() != self.durable || self.open.damage.unsaved().is_some();
        let Some(position) = self.applied().filter(|_| is_due) else {
            return Ok(None);
        };
        assert!(
            log.covers(position) || has_bug(Bug::CheckpointAheadOfLog),
            "a checkpoint at {position} with a log flushed up to {:?}",
            log.position()
        );
        if !self.buffer.patches.is_empty() {
            self.commit("a checkpoint")?;
        }
        let small = || matches!(self.disk.len(FILE), Ok(Some(..=MEASURED_FILE_BYTES)));
        Ok(Some(Checkpoint {
            open: self.open.clone(),
            position,
            measure: self.checkpoints.is_multiple_of(MEASURED_EVERY) && small(),
            sizes: self.view().sizes().clone(),
            checksum: self.metadata.totals.checksum,
            _in_progress: self.checkpointing.clone(),
        }))
    }

    /// The last step of [`State::checkpoint`].
    ///
    /// # Errors
    /// As [`State::checkpoint`].
    pub fn finish_checkpoint(&mut self, result: CheckpointResult) -> Result<Checkpointed, Fatal> {
        let CheckpointResult(checkpoint, measured) = result;
        let measured = measured.map_err(|e| self.fail("a checkpoint", e))?;
        self.durable = Some(checkpoint.position);
        self.measured = measured.or(self.measured);
        self.checkpoints += 1;
        self.synced = true;
        Ok(self.checkpointed())
    }

    pub(super) fn is_checkpointing(&self) -> bool {
        Arc::strong_count(&self.checkpointing) > 1
    }
}
