//! The sequencer's queue. Partitions take turns, and commands of one partition keep their order.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use flower_api::PartitionId;

use super::{JobId, Work};

/// A hash of a partition's name; `None` for `_`.
type Tenant = Option<u64>;

#[derive(Debug)]
struct Queued {
    round: u64,
    tenant: Tenant,
    job: JobId,
    work: Arc<Work>,
}

#[derive(Debug, Default)]
struct Share {
    queued: usize,
    last_round: u64,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Sorted by round. A partition has at most one command in each.
    commands: VecDeque<Queued>,
    shares: BTreeMap<Tenant, Share>,
    /// The round of the command that left last.
    round: u64,
}

fn tenant(work: &Work) -> Tenant {
    let name = Some(work.partition()).filter(|name| *name != PartitionId::ROOT);
    name.map(|name| BuildHasherDefault::<DefaultHasher>::new().hash_one(name))
}

impl Queue {
    pub fn len(&self) -> usize {
        self.commands.len()
    }

    /// The number of queued commands of this command's partition, if it may queue no more.
    ///
    /// `_` has `limit` places. Named partitions share as many again, and each may hold no more
    /// than remain free, so that busy ones always leave room for others.
    pub fn exhausted(&self, work: &Work, limit: usize) -> Option<usize> {
        let queued = |tenant| self.shares.get(&tenant).map_or(0, |share| share.queued);
        let tenant = tenant(work);
        let named = tenant.map_or(0, |_| self.len() - queued(None));
        Some(queued(tenant)).filter(|own| own + named >= limit)
    }

    pub fn push(&mut self, job: JobId, work: Arc<Work>) {
        let tenant = tenant(&work);
        let share = self.shares.entry(tenant).or_default();
        let round = share.last_round.max(self.round) + 1;
        (share.queued, share.last_round) = (share.queued + 1, round);
        let at = self.commands.partition_point(|other| other.round <= round);
        self.commands.insert(
            at,
            Queued {
                round,
                tenant,
                job,
                work,
            },
        );
    }

    pub fn front(&self) -> Option<&Work> {
        self.commands.front().map(|first| &*first.work)
    }

    pub fn pop(&mut self) -> Option<(JobId, Arc<Work>)> {
        let first = self.take(0)?;
        self.round = first.round;
        Some((first.job, first.work))
    }

    /// Removes a command; false if it is not queued.
    pub fn remove(&mut self, job: JobId) -> bool {
        let at = self.commands.iter().position(|queued| queued.job == job);
        at.and_then(|at| self.take(at)).is_some()
    }

    pub fn into_jobs(self) -> impl Iterator<Item = JobId> {
        self.commands.into_iter().map(|queued| queued.job)
    }

    fn take(&mut self, at: usize) -> Option<Queued> {
        let taken = self.commands.remove(at)?;
        match self.shares.get_mut(&taken.tenant) {
            Some(share) if share.queued > 1 => share.queued -= 1,
            _ => drop(self.shares.remove(&taken.tenant)),
        }
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{partition::Partition, sequencer::Mark};

    #[test]
    fn busy_partitions_neither_block_nor_delay_a_quiet_one() {
        let work = |name| Work::Mark(Mark::Formed).within(&Partition::new(name).unwrap());
        let mut queue = Queue::default();
        for (name, share) in [("_", 16), ("a", 8), ("b", 4)] {
            while queue.exhausted(&work(name), 16).is_none() {
                queue.push(JobId(queue.len() as u64), Arc::new(work(name)));
            }
            assert_eq!(queue.exhausted(&work(name), 16), Some(share));
        }
        assert_eq!(queue.exhausted(&work("quiet"), 16), None);
        queue.push(JobId(99), Arc::new(work("quiet")));
        let order: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|(job, _)| job.0)
            .collect();
        assert_eq!(order[..7], [0, 16, 24, 99, 1, 17, 25]);
        assert!(queue.shares.is_empty());
    }
}
