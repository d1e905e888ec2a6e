//! Admission: queues commands, and assigns each its revision, timestamp and seed.

use std::sync::Arc;

use flower_api::Revision;

use super::{
    Command, CommandStamp, Effect, JobId, Now, Refusal, Sequencer, Ticket,
    batch::{mix, overloaded, queued_too_long, timed_out},
    preparing::is_mutation,
};
use crate::txn::receipt::key_reused;

/// A mutation starts only while it has this part of its time left. Otherwise, under overload, each
/// would start just before its deadline, and commit after its caller has timed out.
const RESERVE_PART: u64 = 10;

impl Sequencer {
    pub(super) fn arrived(
        &mut self,
        ticket: Ticket,
        command: Command,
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
        let key = command.key();
        if let (Some((key, fingerprint)), Command::Mutate(call)) = (&key, &command)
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
            && let Some(queued) = self.queue.exhausted(&command, self.settings.queue)
        {
            out.push(refuse(Refusal::Problem(Box::new(overloaded(queued)))));
            return;
        }
        let start_by_ms = match key {
            Some(_) => deadline_ms - (deadline_ms - now.mono_ms) / RESERVE_PART,
            None => u64::MAX,
        };
        let job = JobId(self.number());
        if let Some((key, fingerprint)) = key {
            self.key_of.insert(job, key.clone());
            self.keys.insert(key, (job, fingerprint));
        }
        self.waiting.join(job, ticket, deadline_ms);
        self.queue.push(job, Arc::new(command), start_by_ms);
    }

    pub(super) fn admit(&mut self, now: Now, out: &mut Vec<Effect>) {
        if !self.has_room() {
            return;
        }
        while let Some((job, command, assigned)) = self.next_command(now, out) {
            let overlay = self.overlay();
            self.preparing.begin(job, command.clone(), assigned);
            out.push(Effect::Prepare {
                job,
                work: command,
                drawn: assigned,
                overlay,
            });
        }
    }

    /// Takes the next command that may start, and assigns its revision, timestamp and seed.
    fn next_command(
        &mut self,
        now: Now,
        out: &mut Vec<Effect>,
    ) -> Option<(JobId, Arc<Command>, CommandStamp)> {
        if !self.preparing.has_capacity() {
            return None;
        }
        while let Some(job) = self.queue.pop_late(now.mono_ms) {
            self.refuse(job, &Refusal::Problem(Box::new(queued_too_long())), out);
        }
        let leading = self.leading.as_mut()?;
        let trim = leading.trim_at_ms <= now.mono_ms;
        let alone = trim || self.queue.front().is_some_and(|w| !is_mutation(w));
        if alone && !self.preparing.is_empty() {
            return None;
        }
        let (job, command) = if trim {
            leading.trim_at_ms = u64::MAX;
            let command = Command::Trim {
                cutoff_ms: now.wall_ms,
                limit: self.settings.trim_limit,
            };
            self.last_number += 1;
            (JobId(self.last_number), Arc::new(command))
        } else {
            self.queue.pop()?
        };
        let floor = command.floor();
        let stamp_ms = match command.resets_clock() {
            true => now.wall_ms,
            false => now.wall_ms.max(leading.stamp_ms).max(floor.stamp_ms),
        };
        leading.stamp_ms = stamp_ms;
        leading.revision = Revision(leading.revision.max(floor.revision).0 + 1);
        let assigned = CommandStamp {
            revision: leading.revision,
            now_ms: stamp_ms,
            wall_ms: now.wall_ms,
            seed: mix(leading.seed, leading.revision.0),
        };
        Some((job, command, assigned))
    }
}
