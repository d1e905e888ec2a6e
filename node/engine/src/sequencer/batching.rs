//! Batching: validates evaluated commands, collects them in batches and proposes those.

use flower_api::limits::BATCH_BYTES;

use super::{
    BatchId, Command, CommandStamp, Effect, Now, Prepared, Reply, Sequencer,
    batch::{Batch, PendingResponse, Proposed},
    preparing::{Next, Preparing},
};
use crate::{
    data::{entry::EntryKind, view::Layers},
    txn::memory::ORDINARY_WRITE_BYTES,
};

/// The size of the proposed batches, in full ones, above which the sequencer waits for them.
const SATURATED_BATCHES: u64 = 7;

impl Sequencer {
    /// Validates the evaluated commands in admission order.
    pub(super) fn validate(&mut self, now: Now, out: &mut Vec<Effect>) {
        while let Some(next) = self.next_to_validate() {
            match next {
                Next::Valid(command, outcome) => self.add_to_batch(command, outcome, now, out),
                Next::Conflict(job, command, assigned) => {
                    let overlay = self.overlay();
                    out.push(Effect::Prepare {
                        job,
                        work: command,
                        drawn: assigned,
                        overlay,
                    });
                }
            }
        }
    }

    fn next_to_validate(&mut self) -> Option<Next> {
        match self.preparing.awaits_room() {
            true if self.preparing.awaits_memory() && self.has_large_batches() => None,
            true if self.has_room() => self.preparing.restart(),
            true => None,
            false => self.preparing.next(),
        }
    }

    /// Whether the batches that are not applied yet hold more than an ordinary write.
    pub(super) fn has_large_batches(&self) -> bool {
        let proposed = self.proposed.iter().map(|one| &one.batch);
        let batches = proposed.chain(&self.filling);
        batches.map(|batch| batch.bytes).sum::<u64>() > ORDINARY_WRITE_BYTES
    }

    /// Backpressure: nothing starts while a closed batch is waiting to be proposed.
    pub(super) fn has_room(&self) -> bool {
        let full = |b: &Batch| b.bytes >= self.settings.batch_bytes;
        self.filling.len() <= 1 && !self.filling.iter().any(full) && !self.is_saturated()
    }

    /// The time until which the open batch waits for more mutations, if it does.
    pub(super) fn lingers_until(&self, now: Now) -> Option<u64> {
        let open = self.filling.front()?;
        let busy = !self.proposed.is_empty() || !self.preparing.is_empty() || self.queue.len() > 0;
        let until = open.opened_ms + self.linger_ms;
        (open.kind == EntryKind::Mutations && busy && now.mono_ms < until).then_some(until)
    }

    /// Whether the proposed batches are so large that nothing more may start. Each is in memory
    /// several times while it is logged and sent.
    pub(super) fn is_saturated(&self) -> bool {
        let bytes: u64 = self.proposed.iter().map(|one| one.batch.bytes).sum();
        bytes > SATURATED_BATCHES.saturating_mul(self.settings.batch_bytes.max(BATCH_BYTES))
    }

    pub(super) fn propose(&mut self, now: Now, out: &mut Vec<Effect>) {
        let Some(term) = self.term() else { return };
        while let Some(first) = self.filling.front() {
            let flushing = self.proposed.iter().any(|p| !p.flushed);
            let closed = self.filling.len() > 1 || first.bytes >= self.settings.batch_bytes;
            let has_capacity =
                self.proposed.len() < self.settings.unacknowledged && !self.is_saturated();
            if !has_capacity || (!closed && (flushing || self.lingers_until(now).is_some())) {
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

    fn add_to_batch(
        &mut self,
        prepared: Box<Preparing>,
        outcome: Prepared,
        now: Now,
        out: &mut Vec<Effect>,
    ) {
        let Preparing {
            job,
            command,
            assigned,
            ..
        } = *prepared;
        if let Command::Trim { .. } = &*command {
            self.plan_trim(&outcome, assigned, now);
        }
        // Results that are too large for a receipt use memory until the batch is applied, so they
        // count towards its size.
        let result_bytes = outcome.unstored_bytes();
        let term = self.term().unwrap_or(0);
        let (patch, verdict) = match outcome {
            Prepared::Commit { patch, reply } => (Some(patch), PendingResponse::Reply(reply)),
            // A stored receipt is valid regardless of who the leader is.
            Prepared::Answer(reply @ Reply::Mutated { .. }) => {
                (None, PendingResponse::Reply(reply))
            }
            Prepared::Answer(reply) => (None, PendingResponse::Unconfirmed(term, Ok(reply))),
            Prepared::Refuse(problem) => (None, PendingResponse::Unconfirmed(term, Err(problem))),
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
        let kind = command.kind();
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
                revision: assigned.revision,
                stamp_ms: assigned.now_ms,
                wall_ms: assigned.wall_ms,
                verdicts: Vec::new(),
            });
        }
        if let Some(batch) = self.filling.back_mut() {
            batch.bytes += patch.size() + result_bytes;
            batch.layers.push(patch.clone());
            batch.patches.push(patch);
            batch.revision = assigned.revision;
            batch.stamp_ms = assigned.now_ms;
            batch.wall_ms = assigned.wall_ms;
            batch.verdicts.push((job, verdict));
        }
    }

    /// Schedules the next trim for when the oldest remaining receipt expires, clamped to
    /// `trim_every_ms`. If this trim hit its limit, that time has already passed.
    fn plan_trim(&mut self, outcome: &Prepared, assigned: CommandStamp, now: Now) {
        let (least, most) = self.settings.trim_every_ms;
        let reply = match outcome {
            Prepared::Commit { reply, .. } | Prepared::Answer(reply) => Some(reply),
            Prepared::Refuse(_) => None,
        };
        let due_in = match reply {
            Some(Reply::Trimmed {
                next_due_ms: Some(due),
                ..
            }) => due.saturating_sub(assigned.wall_ms),
            _ => most,
        };
        if let Some(leading) = &mut self.leading {
            leading.trim_at_ms = now.mono_ms + due_in.clamp(least, most);
        }
    }
}
