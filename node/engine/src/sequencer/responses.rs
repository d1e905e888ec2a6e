//! Responses: completes callers when a batch applies or fails, leadership ends or a deadline passes.

use std::mem;

use super::{
    BatchFailure, BatchId, Effect, JobId, Now, Refusal, Sequencer,
    batch::{Batch, PendingResponse, timed_out},
};

impl Sequencer {
    pub(super) fn applied(&mut self, batch: BatchId, out: &mut Vec<Effect>) {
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

    pub(super) fn failed(&mut self, batch: BatchId, why: BatchFailure, out: &mut Vec<Effect>) {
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
    pub(super) fn stop_leading(&mut self, out: &mut Vec<Effect>) {
        if self.leading.take().is_none() {
            return;
        }
        let mut unprepared = self.preparing.clear();
        unprepared.extend(mem::take(&mut self.set_aside).into_keys());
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
    pub(super) fn abandon_proposed(&mut self, out: &mut Vec<Effect>) {
        for old in mem::take(&mut self.proposed) {
            self.refuse_batch(old.batch, &Refusal::Unknown, out);
        }
    }

    pub(super) fn respond(&mut self, job: JobId, verdict: PendingResponse, out: &mut Vec<Effect>) {
        self.forget_key(job);
        for (i, ticket) in self.waiting.take(job).into_iter().enumerate() {
            out.push(match verdict.clone_for(i) {
                PendingResponse::Reply(reply) | PendingResponse::Ordered(Ok(reply)) => {
                    Effect::Reply { ticket, reply }
                }
                PendingResponse::Ordered(Err(problem)) => Effect::Refuse {
                    ticket,
                    refusal: Refusal::Problem(problem),
                },
                PendingResponse::Unconfirmed(term, result) => Effect::Confirm {
                    ticket,
                    term,
                    judged: result,
                },
            });
        }
    }

    /// Times out callers whose deadline has passed, and drops queued commands that have no caller
    /// left.
    pub(super) fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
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

    fn refuse_batch(&mut self, batch: Batch, refusal: &Refusal, out: &mut Vec<Effect>) {
        for (job, verdict) in batch.verdicts {
            // A command without writes had no effect, whatever happened to the batch.
            let read_only = !matches!(verdict, PendingResponse::Reply(_));
            let refusal = if read_only {
                &Refusal::NotLeading
            } else {
                refusal
            };
            self.refuse(job, refusal, out);
        }
    }

    pub(super) fn refuse(&mut self, job: JobId, refusal: &Refusal, out: &mut Vec<Effect>) {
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
}
