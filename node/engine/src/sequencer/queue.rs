//! The sequencer's queue. Partitions and users take turns, and the commands of one keep their order.

use std::{sync::Arc, time::Duration};

use flower_api::access::Caller;

use super::{Command, JobId};
use crate::fair::{Account, FairQueue};

#[derive(Debug, Default)]
pub(super) struct Queue(FairQueue<(JobId, Arc<Command>)>);

fn account(command: &Command) -> Account {
    let caller = match command {
        Command::Mutate(call) => &call.caller,
        _ => &Caller::Service,
    };
    Account::new(command.partition(), caller)
}

impl Queue {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// See [`FairQueue::exhausted`].
    pub fn exhausted(&self, command: &Command, limit: usize) -> Option<usize> {
        self.0.exhausted(account(command), limit)
    }

    pub fn push(&mut self, job: JobId, command: Arc<Command>) {
        self.0.push(account(&command), (job, command));
    }

    pub fn front(&self) -> Option<&Command> {
        self.0.iter().next().map(|(_, command)| &**command)
    }

    pub fn pop(&mut self) -> Option<(JobId, Arc<Command>)> {
        self.0.start(|_| true).map(|(_, command)| command)
    }

    pub fn charge(&mut self, command: &Command, time: Duration) {
        self.0.charge(account(command), time);
    }

    /// Removes a command; false if it is not queued.
    pub fn remove(&mut self, job: JobId) -> bool {
        !self.0.remove(|(queued, _)| *queued == job).is_empty()
    }

    pub fn into_jobs(self) -> impl Iterator<Item = JobId> {
        let jobs: Vec<_> = self.0.iter().map(|(job, _)| *job).collect();
        jobs.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{data::partition::Partition, sequencer::Mark};

    #[test]
    fn busy_partitions_neither_block_nor_delay_a_quiet_one() {
        let command = |name| Command::Mark(Mark::Formed).within(&Partition::new(name).unwrap());
        let mut queue = Queue::default();
        for (name, share) in [("_", 16), ("a", 8), ("b", 4)] {
            while queue.exhausted(&command(name), 16).is_none() {
                queue.push(JobId(queue.len() as u64), Arc::new(command(name)));
            }
            assert_eq!(queue.exhausted(&command(name), 16), Some(share));
        }
        assert_eq!(queue.exhausted(&command("quiet"), 16), None);
        queue.push(JobId(99), Arc::new(command("quiet")));
        let order: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(job, _)| job.0)
            .collect();
        assert_eq!(order[..7], [0, 16, 24, 99, 1, 17, 25]);
        assert_eq!(queue.len(), 0);
    }
}
