//! The sequencer's queue. Partitions and users take turns, and the commands of one keep their order.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use flower_api::access::Caller;

use super::{Command, JobId};
use crate::fair::{Account, FairQueue};

#[derive(Debug, Default)]
pub(super) struct Queue {
    turns: FairQueue<Queued>,
    /// The same commands, by the latest time at which each may start.
    by_start: BTreeSet<(u64, JobId)>,
}

#[derive(Debug)]
struct Queued {
    job: JobId,
    command: Arc<Command>,
    start_by_ms: u64,
}

fn account(command: &Command) -> Account {
    let caller = match command {
        Command::Mutate(call) => &call.caller,
        _ => &Caller::Service,
    };
    Account::new(command.partition(), caller)
}

impl Queue {
    pub fn len(&self) -> usize {
        self.turns.len()
    }

    /// See [`FairQueue::exhausted`].
    pub fn exhausted(&self, command: &Command, limit: usize) -> Option<usize> {
        self.turns.exhausted(account(command), limit)
    }

    pub fn push(&mut self, job: JobId, command: Arc<Command>, start_by_ms: u64) {
        self.by_start.insert((start_by_ms, job));
        let queued = Queued {
            job,
            command,
            start_by_ms,
        };
        self.turns.push(account(&queued.command), queued);
    }

    pub fn front(&self) -> Option<&Command> {
        self.turns.iter().next().map(|queued| &*queued.command)
    }

    pub fn pop(&mut self) -> Option<(JobId, Arc<Command>)> {
        let (_, queued) = self.turns.start(|_| true)?;
        self.by_start.remove(&(queued.start_by_ms, queued.job));
        Some((queued.job, queued.command))
    }

    /// Removes a command that may no longer start.
    pub fn pop_late(&mut self, now_ms: u64) -> Option<JobId> {
        let &(start_by_ms, job) = self.by_start.first()?;
        (start_by_ms < now_ms && self.remove(job)).then_some(job)
    }

    pub fn charge(&mut self, command: &Command, time: Duration) {
        self.turns.charge(account(command), time);
    }

    /// Removes a command; false if it is not queued.
    pub fn remove(&mut self, job: JobId) -> bool {
        let removed = self.turns.remove(|queued| queued.job == job).pop();
        removed.is_some_and(|queued| self.by_start.remove(&(queued.start_by_ms, job)))
    }

    pub fn into_jobs(self) -> impl Iterator<Item = JobId> {
        let jobs: Vec<_> = self.turns.iter().map(|queued| queued.job).collect();
        jobs.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{data::partition::Partition, sequencer::Mark};

    #[test]
    fn busy_partitions_neither_block_nor_delay_a_quiet_one() {
        let command = |name| {
            Command::Mark(Mark::Formed(Default::default())).within(&Partition::new(name).unwrap())
        };
        let mut queue = Queue::default();
        for (name, share) in [("_", 16), ("a", 8), ("b", 4)] {
            while queue.exhausted(&command(name), 16).is_none() {
                queue.push(JobId(queue.len() as u64), Arc::new(command(name)), 0);
            }
            assert_eq!(queue.exhausted(&command(name), 16), Some(share));
        }
        assert_eq!(queue.exhausted(&command("quiet"), 16), None);
        queue.push(JobId(99), Arc::new(command("quiet")), 0);
        let order: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(job, _)| job.0)
            .collect();
        assert_eq!(order[..7], [0, 16, 24, 99, 1, 17, 25]);
        assert_eq!(queue.len(), 0);
    }
}
