//! Mutations for whose writes the node has no memory. None of them holds any while it waits.

use flower_api::wire::Problem;

use super::{Effect, JobId, Now, Refusal, Sequencer};

impl Sequencer {
    /// Whether a command is the oldest, and no large write waits to be applied. Waiting in its place
    /// would then free no memory.
    pub fn is_first(&self, job: JobId) -> bool {
        self.preparing.is_oldest(job) && !self.has_large_batches()
    }

    /// Notes that an evaluation was stopped. It keeps its place, and runs again once it
    /// [is first](Self::is_first).
    pub fn postpone(&mut self, job: JobId, now: Now) -> Vec<Effect> {
        self.preparing.postpone(job);
        self.advance(now, Vec::new())
    }

    /// Discards the evaluation of the first command, and lets the others pass until it is
    /// [resumed](Self::resume). Retries still join it.
    pub fn set_aside(&mut self, job: JobId, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        if let Some(command) = self.preparing.take_oldest(job) {
            self.set_aside.insert(job, command);
            self.validate(now, &mut out);
        }
        self.advance(now, out)
    }

    /// Queues a command that was set aside, or else refuses it.
    pub fn resume(&mut self, job: JobId, refusal: Option<Box<Problem>>, now: Now) -> Vec<Effect> {
        let mut out = Vec::new();
        match (self.set_aside.remove(&job), refusal) {
            (Some(command), None) => self.queue.push(job, command, u64::MAX),
            (Some(_), Some(problem)) => self.refuse(job, &Refusal::Problem(problem), &mut out),
            (None, _) => {}
        }
        self.advance(now, out)
    }
}
