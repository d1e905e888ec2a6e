//! The sequencer of a group: a pure state machine that takes events and returns effects. It orders
//! commands, assigns revisions and timestamps, and batches the results. It has no clock, reads no
//! state and runs no application code.
//!
//! 1. A call waits in a bounded queue. A call whose key is in progress joins that command.
//! 2. Commands are admitted in order, and each gets a revision and a timestamp. Mutations are
//!    evaluated concurrently over the unapplied patches, then validated in order; one whose reads
//!    were overwritten is evaluated again. A failed command leaves a gap in the revisions.
//! 3. Validated commands fill a batch; see [`Sequencer::with_linger`] for when it is proposed. At most
//!    a few batches are unacknowledged.
//! 4. Callers get their responses when the batch is applied. A command without writes waits for
//!    the patches that it read, and for proof that this node is still the leader.
//! 5. When leadership ends, commands that were not proposed are rejected. The others share the
//!    outcome of their batch.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use flower_api::{Revision, limits};

use crate::{
    data::{
        entry::EntryKind,
        view::{Layers, Patch},
    },
    txn::receipt::{Fingerprint, key_reused},
};

mod batch;
mod preparing;
mod queue;
mod types;
mod waiting;

use batch::{Batch, Proposed, Verdict, mix, overloaded, timed_out};
use preparing::{Next, Preparations, Preparing, is_mutation};
use queue::Queue;
pub use types::*;
use waiting::Waiting;

// Names of earlier releases.
#[doc(hidden)]
pub use self::{Sequencer as Lane, SequencerSettings as LaneSettings, types::Command as Work};

/// The limits of a sequencer.
#[derive(Debug, Clone)]
pub struct SequencerSettings {
    /// The limit on queued commands, and on callers that joined one (`FLOWER_LIMIT_QUEUE`).
    pub queue: usize,
    /// The number of mutations that may be evaluated concurrently.
    pub parallel: usize,
    /// A batch is full at this many bytes.
    pub batch_bytes: u64,
    /// The limit on batches that are proposed but not yet applied.
    pub unacknowledged: usize,
    /// The shortest and longest interval between two trims of expired receipts.
    pub trim_every_ms: (u64, u64),
    /// The most receipts that one trim deletes.
    pub trim_limit: usize,
}

impl Default for SequencerSettings {
    fn default() -> Self {
        Self {
            queue: limits::QUEUE,
            parallel: 1,
            batch_bytes: limits::BATCH_BYTES,
            unacknowledged: 3,
            trim_every_ms: (1_000, 60_000),
            trim_limit: 4_096,
        }
    }
}

/// State that exists only while this node is the leader.
#[derive(Debug)]
struct LeaderState {
    term: u64,
    /// The last revision assigned.
    revision: Revision,
    /// The last timestamp assigned.
    stamp_ms: u64,
    seed: u64,
    /// The time of the next trim, on the monotonic clock.
    trim_at_ms: u64,
}

/// Orders, validates and batches a group's commands. See the [module documentation](self).
#[derive(Debug)]
pub struct Sequencer {
    settings: SequencerSettings,
    leading: Option<LeaderState>,
    queue: Queue,
    preparing: Preparations,
    filling: VecDeque<Batch>,
    proposed: VecDeque<Proposed>,
    waiting: Waiting,
    /// Mutations in progress, by the record key of their receipt.
    keys: BTreeMap<Bytes, (JobId, Fingerprint)>,
    key_of: BTreeMap<JobId, Bytes>,
    last_number: u64,
    woken_ms: Option<u64>,
    linger_ms: u64,
}

impl Sequencer {
    /// Creates a sequencer that is not yet the leader.
    pub fn new(settings: SequencerSettings) -> Self {
        Self {
            preparing: Preparations::new(settings.parallel),
            settings,
            leading: None,
            queue: Queue::default(),
            filling: VecDeque::new(),
            proposed: VecDeque::new(),
            waiting: Waiting::default(),
            keys: BTreeMap::new(),
            key_of: BTreeMap::new(),
            last_number: 0,
            woken_ms: None,
            linger_ms: 0,
        }
    }

    /// Sets the longest wait of a batch of mutations.
    ///
    /// A batch stays open while the previous one is uncommitted or other commands are being
    /// evaluated, but for no longer than this. It also closes when it is full. Unless it is full,
    /// it always waits for the previous batch's local flush, which it could not overtake.
    #[must_use]
    pub fn with_linger(mut self, ms: u64) -> Self {
        self.set_linger(ms);
        self
    }

    /// Like [`Self::with_linger`], for a running sequencer.
    pub fn set_linger(&mut self, ms: u64) {
        self.linger_ms = ms;
    }

    /// Has no effect. Kept for compatibility.
    #[doc(hidden)]
    pub fn note_wake_up(&mut self, _delay_ms: u64, _mono_ms: u64) {}

    /// Has no effect. Kept for compatibility.
    #[doc(hidden)]
    pub fn note_queries(&mut self, _count: u64) {}

    /// Charges a command's evaluation time to its partition and user, for fair queuing.
    pub fn charge(&mut self, work: &Command, time: Duration) {
        self.queue.charge(work, time);
    }

    /// The number of commands that are being evaluated.
    pub fn evaluating(&self) -> usize {
        self.preparing.len()
    }

    /// Whether a mutation with this receipt key is in progress.
    pub fn in_flight(&self, record_key: &[u8]) -> bool {
        self.keys.contains_key(record_key)
    }

    /// The earliest caller that still waits for a job.
    pub fn first_caller(&self, job: JobId) -> Option<Ticket> {
        self.waiting.first(job)
    }

    /// The number of commands that are waiting to be admitted.
    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Proposed batches that are neither applied nor failed.
    pub fn unacknowledged(&self) -> usize {
        self.proposed.len()
    }

    /// The total number of mutations that were evaluated again after a conflict.
    pub fn conflicts(&self) -> u64 {
        self.preparing.conflicts()
    }

    /// The current term, if this node is the leader.
    pub fn term(&self) -> Option<u64> {
        self.leading.as_ref().map(|l| l.term)
    }

    /// Handles one event and returns the effects to perform, in order.
    pub fn step(&mut self, event: Event, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        match event {
            Event::Arrived {
                ticket,
                work,
                deadline_ms,
            } => self.arrived(ticket, work, deadline_ms, now, &mut out),
            Event::Prepared {
                job,
                outcome,
                reads,
            } => {
                // Results from an earlier term are ignored.
                if self.preparing.end(job, outcome, reads) {
                    self.validate(now, &mut out);
                }
            }
            Event::Flushed { batch } => {
                if let Some(p) = self.proposed.iter_mut().find(|p| p.id == batch) {
                    p.flushed = true;
                }
            }
            Event::Applied { batch } => self.applied(batch, &mut out),
            Event::Failed { batch, why } => self.failed(batch, why, &mut out),
            Event::LeaderGained {
                term,
                revision,
                stamp_ms,
                seed,
            } => {
                self.stop_leading(&mut out);
                self.abandon_proposed(&mut out);
                self.leading = Some(LeaderState {
                    term,
                    revision,
                    stamp_ms,
                    seed,
                    trim_at_ms: now.mono_ms + self.settings.trim_every_ms.0,
                });
            }
            Event::LostLeadership => self.stop_leading(&mut out),
            Event::Deadline => self.woken_ms = None,
        }
        self.expire(now, &mut out);
        self.propose(now, &mut out);
        self.admit(now, &mut out);
        self.wake(now, &mut out);
        out
    }

    fn arrived(
        &mut self,
        ticket: Ticket,
        work: Command,
        deadline_ms: u64,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let refuse = |refusal| Effect::Refuse { ticket, refusal };
        if self.leading.is_none() {
            out.push(refuse(Refusal::NotLeading));
            return;
        }
        if deadline_ms <= now.mono_ms {
            out.push(refuse(Refusal::Problem(Box::new(timed_out(false)))));
            return;
        }
        let key = work.key();
        if let (Some((key, fingerprint)), Command::Mutate(call)) = (&key, &work)
            && let Some((job, theirs)) = self.keys.get(key)
        {
            if theirs != fingerprint {
                let problem = Box::new(key_reused(&call.key, &call.name));
                out.push(refuse(Refusal::Problem(problem)));
            } else if self.waiting.joined() >= self.settings.queue {
                out.push(refuse(Refusal::Problem(Box::new(overloaded(
                    self.settings.queue,
                )))));
            } else {
                self.waiting.join(*job, ticket, deadline_ms);
            }
            return;
        }
        // Only clients are limited, so that administration works under overload.
        if key.is_some()
            && let Some(queued) = self.queue.exhausted(&work, self.settings.queue)
        {
            out.push(refuse(Refusal::Problem(Box::new(overloaded(queued)))));
            return;
        }
        let job = JobId(self.number());
        if let Some((key, fingerprint)) = key {
            self.key_of.insert(job, key.clone());
            self.keys.insert(key, (job, fingerprint));
        }
        self.waiting.join(job, ticket, deadline_ms);
        self.queue.push(job, Arc::new(work));
    }

    /// Validates the evaluated commands in admission order.
    fn validate(&mut self, now: Now, out: &mut Vec<Effect>) {
        while let Some(next) = self.preparing.next() {
            match next {
                Next::Valid(work, outcome) => self.add_to_batch(work, outcome, now, out),
                Next::Conflict(job, work, drawn) => {
                    let overlay = self.overlay();
                    out.push(Effect::Prepare {
                        job,
                        work,
                        drawn,
                        overlay,
                    });
                }
            }
        }
    }

    fn add_to_batch(
        &mut self,
        prepared: Box<Preparing>,
        outcome: Prepared,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Preparing {
            job, work, drawn, ..
        } = *prepared;
        if let Command::Trim { .. } = &*work {
            self.plan_trim(&outcome, drawn, now);
        }
        // Results that are too large for a receipt use memory until the batch is applied, so they
        // count towards its size.
        let unkept = outcome.unkept_bytes();
        let term = self.term().unwrap_or(0);
        let (patch, verdict) = match outcome {
            Prepared::Commit { patch, reply } => (Some(patch), Verdict::Reply(reply)),
            // A stored receipt is valid regardless of who the leader is.
            Prepared::Answer(reply @ Reply::Mutated { .. }) => (None, Verdict::Reply(reply)),
            Prepared::Answer(reply) => (None, Verdict::Unconfirmed(term, Ok(reply))),
            Prepared::Refuse(problem) => (None, Verdict::Unconfirmed(term, Err(problem))),
        };
        let Some(patch) = patch.filter(|p| !p.is_empty()) else {
            // It read unapplied patches, so its response waits for the last of them.
            match (self.filling.back_mut(), self.proposed.back_mut()) {
                (Some(open), _) => open.verdicts.push((job, verdict.in_open_batch())),
                (None, Some(last)) => last.batch.verdicts.push((job, verdict)),
                (None, None) => self.respond(job, verdict, out),
            }
            return;
        };
        self.preparing.record_patch(patch.clone());
        let kind = work.kind();
        let full = self.settings.batch_bytes;
        let fits = |b: &Batch| {
            b.kind == EntryKind::Mutations && kind == EntryKind::Mutations && b.bytes < full
        };
        if !self.filling.back().is_some_and(fits) {
            self.filling.push_back(Batch {
                kind,
                patches: Vec::new(),
                layers: Layers::default(),
                opened_ms: now.mono_ms,
                bytes: 0,
                revision: drawn.revision,
                stamp_ms: drawn.now_ms,
                verdicts: Vec::new(),
            });
        }
        if let Some(batch) = self.filling.back_mut() {
            batch.bytes += patch.size() + unkept;
            batch.layers.push(patch.clone());
            batch.patches.push(patch);
            batch.revision = drawn.revision;
            batch.stamp_ms = drawn.now_ms;
            batch.verdicts.push((job, verdict));
        }
    }

    /// Schedules the next trim for when the oldest remaining receipt expires, clamped to
    /// `trim_every_ms`. If this trim hit its limit, that time has already passed.
    fn plan_trim(&mut self, outcome: &Prepared, drawn: Drawn, now: Now) {
        let (least, most) = self.settings.trim_every_ms;
        let reply = match outcome {
            Prepared::Commit { reply, .. } | Prepared::Answer(reply) => Some(reply),
            Prepared::Refuse(_) => None,
        };
        let due_in = match reply {
            Some(Reply::Trimmed {
                next_due_ms: Some(due),
                ..
            }) => due.saturating_sub(drawn.wall_ms),
            _ => most,
        };
        if let Some(leading) = &mut self.leading {
            leading.trim_at_ms = now.mono_ms + due_in.clamp(least, most);
        }
    }

    fn applied(&mut self, batch: BatchId, out: &mut Vec<Effect>) {
        let Some(at) = self.proposed.iter().position(|p| p.id == batch) else {
            return;
        };
        // Batches apply in order, so those before this one are applied too.
        for done in self.proposed.drain(..=at).collect::<Vec<_>>() {
            for (job, verdict) in done.batch.verdicts {
                self.respond(job, verdict, out);
            }
        }
    }

    fn failed(&mut self, batch: BatchId, why: BatchFailure, out: &mut Vec<Effect>) {
        let Some(at) = self.proposed.iter().position(|p| p.id == batch) else {
            return;
        };
        if let Some(failed) = self.proposed.remove(at) {
            if self.term() == Some(failed.term) {
                self.stop_leading(out);
            }
            let refusal = match why {
                BatchFailure::NotDone => Refusal::NotLeading,
                BatchFailure::Unknown => Refusal::Unknown,
            };
            self.refuse_batch(failed.batch, &refusal, out);
        }
    }

    /// Rejects every command that has not been proposed; none of them took effect.
    fn stop_leading(&mut self, out: &mut Vec<Effect>) {
        if self.leading.take().is_none() {
            return;
        }
        let unprepared = self.preparing.clear();
        let queued = mem::take(&mut self.queue).into_jobs();
        for job in unprepared.into_iter().chain(queued).collect::<Vec<_>>() {
            self.refuse(job, &Refusal::NotLeading, out);
        }
        for batch in mem::take(&mut self.filling) {
            self.refuse_batch(batch, &Refusal::NotLeading, out);
        }
        out.push(Effect::DropSpeculation);
    }

    /// Fails the batches of an earlier term with an unknown outcome. They were either applied or
    /// discarded, and no event will report which.
    fn abandon_proposed(&mut self, out: &mut Vec<Effect>) {
        for old in mem::take(&mut self.proposed) {
            self.refuse_batch(old.batch, &Refusal::Unknown, out);
        }
    }

    fn refuse_batch(&mut self, batch: Batch, refusal: &Refusal, out: &mut Vec<Effect>) {
        for (job, verdict) in batch.verdicts {
            // A command without writes had no effect, whatever happened to the batch.
            let certain = !matches!(verdict, Verdict::Reply(_));
            let refusal = if certain {
                &Refusal::NotLeading
            } else {
                refusal
            };
            self.refuse(job, refusal, out);
        }
    }

    fn respond(&mut self, job: JobId, verdict: Verdict, out: &mut Vec<Effect>) {
        self.forget_key(job);
        for (i, ticket) in self.waiting.take(job).into_iter().enumerate() {
            out.push(match verdict.clone_for(i) {
                Verdict::Reply(reply) | Verdict::Ordered(Ok(reply)) => {
                    Effect::Reply { ticket, reply }
                }
                Verdict::Ordered(Err(problem)) => Effect::Refuse {
                    ticket,
                    refusal: Refusal::Problem(problem),
                },
                Verdict::Unconfirmed(term, judged) => Effect::Confirm {
                    ticket,
                    term,
                    judged,
                },
            });
        }
    }

    fn refuse(&mut self, job: JobId, refusal: &Refusal, out: &mut Vec<Effect>) {
        self.forget_key(job);
        for ticket in self.waiting.take(job) {
            out.push(Effect::Refuse {
                ticket,
                refusal: refusal.clone(),
            });
        }
    }

    fn forget_key(&mut self, job: JobId) {
        if let Some(key) = self.key_of.remove(&job) {
            self.keys.remove(&key);
        }
    }

    /// Times out callers whose deadline has passed, and drops queued commands that have no caller
    /// left.
    fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        let expired = self.waiting.expire(now.mono_ms);
        if expired.is_empty() {
            return;
        }
        for (ticket, job, last) in expired {
            let queued = last && self.queue.remove(job);
            if queued {
                self.forget_key(job);
            }
            out.push(Effect::Refuse {
                ticket,
                refusal: Refusal::Problem(Box::new(timed_out(!queued))),
            });
        }
    }

    /// The time until which the open batch waits for more mutations, if it does.
    fn lingers_until(&self, now: Now) -> Option<u64> {
        let open = self.filling.front()?;
        let busy = !self.proposed.is_empty() || !self.preparing.is_empty() || self.queue.len() > 0;
        let until = open.opened_ms + self.linger_ms;
        (open.kind == EntryKind::Mutations && busy && now.mono_ms < until).then_some(until)
    }

    fn propose(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Some(term) = self.term() else { return };
        while let Some(first) = self.filling.front() {
            let flushing = self.proposed.iter().any(|p| !p.flushed);
            let closed = self.filling.len() > 1 || first.bytes >= self.settings.batch_bytes;
            let room = self.proposed.len() < self.settings.unacknowledged;
            if !room || (!closed && (flushing || self.lingers_until(now).is_some())) {
                return;
            }
            let id = BatchId(self.number());
            let Some(batch) = self.filling.pop_front() else {
                return;
            };
            out.push(Effect::Propose {
                term,
                batch: id,
                entry: batch.entry(),
            });
            self.proposed.push_back(Proposed {
                id,
                term,
                flushed: false,
                batch,
            });
        }
    }

    fn admit(&mut self, now: Now, out: &mut Vec<Effect>) {
        // Backpressure: admit nothing while a closed batch is waiting to be proposed.
        let full = |b: &Batch| b.bytes >= self.settings.batch_bytes;
        if self.filling.len() > 1 || self.filling.iter().any(full) {
            return;
        }
        while let Some((job, work, drawn)) = self.next_command(now) {
            let overlay = self.overlay();
            self.preparing.begin(job, work.clone(), drawn);
            out.push(Effect::Prepare {
                job,
                work,
                drawn,
                overlay,
            });
        }
    }

    /// Takes the next command that may start, and assigns its revision, timestamp and seed.
    fn next_command(&mut self, now: Now) -> Option<(JobId, Arc<Command>, Drawn)> {
        let leading = self.leading.as_mut()?;
        let trim = leading.trim_at_ms <= now.mono_ms;
        let alone = trim || self.queue.front().is_some_and(|w| !is_mutation(w));
        if !self.preparing.has_room() || (alone && !self.preparing.is_empty()) {
            return None;
        }
        let (job, work) = if trim {
            leading.trim_at_ms = u64::MAX;
            let work = Command::Trim {
                cutoff_ms: now.wall_ms,
                limit: self.settings.trim_limit,
            };
            self.last_number += 1;
            (JobId(self.last_number), Arc::new(work))
        } else {
            self.queue.pop()?
        };
        let floor = work.floor();
        let stamp_ms = match work.resets_clock() {
            true => now.wall_ms,
            false => now.wall_ms.max(leading.stamp_ms).max(floor.stamp_ms),
        };
        leading.stamp_ms = stamp_ms;
        leading.revision = Revision(leading.revision.max(floor.revision).0 + 1);
        let drawn = Drawn {
            revision: leading.revision,
            now_ms: stamp_ms,
            wall_ms: now.wall_ms,
            seed: mix(leading.seed, leading.revision.0),
        };
        Some((job, work, drawn))
    }

    /// The validated patches that are not yet applied, oldest first.
    fn overlay(&self) -> Vec<Arc<Patch>> {
        let proposed = self.proposed.iter().map(|p| &p.batch);
        proposed
            .chain(&self.filling)
            .flat_map(|b| b.layers.patches().iter().cloned())
            .collect()
    }

    /// Sets a timer for the next deadline, trim or batch, unless an earlier one is set. An overdue
    /// trim needs no timer, because it is waiting for evaluations to finish.
    fn wake(&mut self, now: Now, out: &mut Vec<Effect>) {
        let trim = self.leading.as_ref().map(|l| l.trim_at_ms);
        let trim = trim.filter(|at| *at > now.mono_ms);
        let times = [self.waiting.first_deadline(), trim, self.lingers_until(now)];
        let next = times.into_iter().flatten().min();
        let Some(at) = next.filter(|at| *at < u64::MAX) else {
            return;
        };
        if self.woken_ms.is_none_or(|woken| at < woken) {
            self.woken_ms = Some(at);
            out.push(Effect::WakeAt { mono_ms: at });
        }
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }
}
