//! Optimistic concurrency control for the commands that are being evaluated.
//!
//! Commands are evaluated concurrently and validated one at a time, in admission order. Validation
//! compares a command's read set with the patches validated since its evaluation began; it never
//! rereads values. After a conflict the command is evaluated again. All its predecessors are
//! validated by then, so the second attempt always succeeds.
//!
//! A finished evaluation that waits for a slower predecessor needs no worker, so the window of
//! commands can be several times wider than the number that are evaluated at once. Nor does one
//! that is deferred until a page has been read.

use std::{collections::VecDeque, sync::Arc};

use super::{Command, JobId, Prepared};
use crate::{
    data::{reads::ReadSet, view::Patch},
    limits::CommandStamp,
};

/// Commands validated without a conflict before one more is evaluated concurrently.
const GROWTH_INTERVAL: usize = 16;
/// Each return to serial evaluation doubles that number, up to this limit.
const MAX_GROWTH_INTERVAL: usize = 1_024;
/// The widest window, in commands for each worker.
const WINDOW_PER_WORKER: usize = 8;
/// While finished evaluations hold this much memory, the window has one command for each worker.
const WINDOW_BYTES: u64 = 1 << 20;
/// Deferred commands fill the window before their sizes are known, so each may hold only this much.
const DEFERRED_BYTES: u64 = WINDOW_BYTES / 4;

/// A command that is being evaluated or is waiting for validation.
#[derive(Debug)]
pub(super) struct Preparing {
    pub(super) job: JobId,
    pub(super) command: Arc<Command>,
    pub(super) assigned: CommandStamp,
    /// The number of validated patches that its evaluation can see.
    seen: u64,
    ended: Option<(Prepared, Option<Arc<ReadSet>>)>,
    /// The memory of `ended`.
    bytes: u64,
    progress: Progress,
}

/// Why a command has no result yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Running,
    /// It waits for the disk, or has waited, and others were admitted meanwhile.
    Deferred,
    /// Its result was too large for the window. It runs again when it is the oldest.
    Dropped,
    /// The node had no memory for its writes. It runs again when no large write is ahead of it.
    Postponed,
}

/// The result of validating the oldest command.
#[derive(Debug)]
pub(super) enum Next {
    /// Its reads are still valid.
    Valid(Box<Preparing>, Prepared),
    /// Its reads were overwritten, so it must be evaluated again.
    Conflict(JobId, Arc<Command>, CommandStamp),
}

/// The commands between admission and validation.
#[derive(Debug)]
pub(super) struct Preparations {
    all: VecDeque<Preparing>,
    /// The validated patches that the oldest evaluation has not seen.
    recent: VecDeque<Arc<Patch>>,
    /// The total number of validated patches.
    validated: u64,
    /// The limit on concurrent evaluations.
    most: usize,
    /// The current limit on commands. Each conflict halves it, so that mutations of a contended
    /// record are evaluated only once each.
    width: usize,
    /// Commands validated since the last conflict or increase of `width`.
    conflict_free: usize,
    /// The value of `conflict_free` at which serial evaluation ends.
    backoff: usize,
    conflicts: u64,
}

impl Preparations {
    /// Allows up to `most` concurrent evaluations, and at least one.
    pub(super) fn new(most: usize) -> Self {
        let most = most.max(1);
        Self {
            all: VecDeque::new(),
            recent: VecDeque::new(),
            validated: 0,
            most,
            width: most,
            conflict_free: 0,
            backoff: GROWTH_INTERVAL,
            conflicts: 0,
        }
    }

    pub(super) fn set_most(&mut self, most: usize) {
        self.most = most.max(1);
    }

    /// The total number of conflicts.
    pub(super) fn conflicts(&self) -> u64 {
        self.conflicts
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether another mutation may start. Commands other than mutations run alone.
    pub(super) fn has_capacity(&self) -> bool {
        let alone = self.all.front().is_some_and(|p| !is_mutation(&p.command));
        if alone || self.all.len() >= self.width {
            return false;
        }
        let is_running = |p: &&Preparing| p.ended.is_none() && p.progress != Progress::Deferred;
        let running = || self.all.iter().filter(is_running).count();
        let bytes = || self.all.iter().map(|p| p.bytes).sum::<u64>();
        self.all.len() < self.most || running() < self.most && bytes() < WINDOW_BYTES
    }

    pub(super) fn begin(&mut self, job: JobId, command: Arc<Command>, assigned: CommandStamp) {
        self.all.push_back(Preparing {
            job,
            command,
            assigned,
            seen: self.validated,
            ended: None,
            bytes: 0,
            progress: Progress::Running,
        });
    }

    pub(super) fn defer(&mut self, job: JobId) {
        if let Some(found) = self.all.iter_mut().find(|p| p.job == job) {
            found.progress = Progress::Deferred;
        }
    }

    pub(super) fn postpone(&mut self, job: JobId) {
        if let Some(found) = self.all.iter_mut().find(|p| p.job == job) {
            found.progress = Progress::Postponed;
        }
    }

    pub(super) fn is_oldest(&self, job: JobId) -> bool {
        self.all.front().is_some_and(|front| front.job == job)
    }

    pub(super) fn take_oldest(&mut self, job: JobId) -> Option<Arc<Command>> {
        Some(self.all.pop_front_if(|front| front.job == job)?.command)
    }

    /// Whether the oldest command waits for room in the batches before it runs again.
    pub(super) fn awaits_room(&self) -> bool {
        let is_dropped = |front: &Preparing| front.progress == Progress::Dropped;
        self.awaits_memory() || self.all.front().is_some_and(is_dropped)
    }

    /// Whether it also waits until the batches are small.
    pub(super) fn awaits_memory(&self) -> bool {
        (self.all.front()).is_some_and(|front| front.progress == Progress::Postponed)
    }

    /// Restarts that command, and narrows the window, which has proved too wide.
    pub(super) fn restart(&mut self) -> Option<Next> {
        self.width = self.width.min(self.most);
        self.evaluate_again()
    }

    fn evaluate_again(&mut self) -> Option<Next> {
        let front = self.all.front_mut()?;
        (front.ended, front.progress) = (None, Progress::Running);
        front.seen = self.validated;
        let command = front.command.clone();
        Some(Next::Conflict(front.job, command, front.assigned))
    }

    /// Records the result of an evaluation. Returns false if the job is no longer in progress.
    pub(super) fn end(
        &mut self,
        job: JobId,
        outcome: Prepared,
        reads: Option<Arc<ReadSet>>,
    ) -> bool {
        let is_wide = self.all.len() > self.most;
        let Some(found) = self.all.iter_mut().find(|p| p.job == job) else {
            return false;
        };
        let written = match &outcome {
            Prepared::Commit { patch, .. } => patch.size() + outcome.unstored_bytes(),
            Prepared::Answer(_) | Prepared::Refuse(_) => 0,
        };
        let bytes = written + reads.as_ref().map_or(0, |reads| reads.bytes());
        if found.progress == Progress::Deferred && is_wide && bytes > DEFERRED_BYTES {
            found.progress = Progress::Dropped;
        } else {
            (found.bytes, found.ended) = (bytes, Some((outcome, reads)));
        }
        true
    }

    /// Validates the oldest command, if its evaluation has finished.
    pub(super) fn next(&mut self) -> Option<Next> {
        let front = self.all.front()?;
        let (outcome, reads) = front.ended.as_ref()?;
        // A replayed receipt cannot conflict: only trims delete receipts, and they run alone.
        let replay = matches!(outcome, Prepared::Answer(_));
        if !replay && self.conflicts_with(front.seen, reads.as_deref()) {
            self.conflicts += 1;
            // Halving a part of the window that is not in use would change nothing.
            self.width = self.width.min(self.all.len().max(self.most));
            if matches!(self.width, 2 | 3) {
                self.backoff = (2 * self.backoff).min(MAX_GROWTH_INTERVAL);
            }
            (self.width, self.conflict_free) = ((self.width / 2).max(1), 0);
            return self.evaluate_again();
        }
        self.conflict_free += 1;
        if self.width > 1 && self.all.len() > 1 {
            // Concurrent evaluation succeeded.
            self.backoff = (self.backoff * 15 / 16).max(GROWTH_INTERVAL);
        }
        if self.conflict_free
            >= if self.width == 1 {
                self.backoff
            } else {
                GROWTH_INTERVAL
            }
        {
            self.width = (self.width + 1).min(self.most.saturating_mul(WINDOW_PER_WORKER));
            self.conflict_free = 0;
        }
        let mut front = self.all.pop_front()?;
        let (outcome, _) = front.ended.take()?;
        Some(Next::Valid(Box::new(front), outcome))
    }

    /// If the read set is unknown, every newer patch is a conflict.
    fn conflicts_with(&self, seen: u64, reads: Option<&ReadSet>) -> bool {
        let newer = usize::try_from(self.validated - seen).unwrap_or(usize::MAX);
        let newer = self.recent.len().saturating_sub(newer);
        let mut newer = self.recent.iter().skip(newer);
        match reads {
            None => newer.next().is_some(),
            Some(reads) => newer.any(|patch| reads.touched_by(patch)),
        }
    }

    /// Records a validated patch, against which later commands are checked.
    pub(super) fn record_patch(&mut self, patch: Arc<Patch>) {
        self.validated += 1;
        self.recent.push_back(patch);
        let oldest = self.all.iter().map(|p| p.seen).min();
        let needed = self.validated - oldest.unwrap_or(self.validated);
        while self.recent.len() as u64 > needed {
            self.recent.pop_front();
        }
    }

    /// Removes all commands and returns their ids.
    pub(super) fn clear(&mut self) -> Vec<JobId> {
        self.recent.clear();
        self.all.drain(..).map(|p| p.job).collect()
    }
}

/// Whether a command may be evaluated concurrently with others.
pub(super) fn is_mutation(command: &Command) -> bool {
    command.kind() == crate::EntryKind::Mutations
}
