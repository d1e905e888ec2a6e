//! Calls that wait for the disk. That time does not count toward their time limit, and they hold
//! up no other call.
//!
//! A call that misses a page is *parked*: its evaluation is dropped while the page is read, and
//! repeated afterwards. Long scans would be repeated too often, so they keep their worker instead,
//! and take turns for the workers that the other calls can spare. While reads take less time than
//! a repetition would, one call at a time waits on its worker, even if others are queued.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::{Fatal, Mono, ThreadId, ThreadLocal};
use flower_store::{PendingRead, Scheduler};
use parking_lot::MutexGuard;

use super::{
    Class, Workers,
    pool::{Pool, Running},
};

/// A call is repeated at most this often before it keeps a worker, and only if it is this short.
const MAX_PARKS: u32 = 8;
const SHORT_CALL: Duration = Duration::from_millis(2);
/// A call that has waited this long on its worker needs one that the others can spare.
const LONG_WAITS: Duration = Duration::from_millis(4);
/// A single wait of this length is the disk's fault, whatever the call reads.
const STALL: Duration = Duration::from_secs(1);
/// The most calls that are parked at once. A log flush may queue behind their reads.
const MAX_PARKED: u64 = 64;

/// What a call does about a missing page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// It waits for this page on its worker.
    Wait,
    /// It waits on its worker for this page and all others.
    KeepWorker,
    Park,
    /// It is parked until it can keep a worker.
    Queue,
}

/// A call that can be repeated, at the moment of a miss.
#[derive(Debug, Clone, Copy)]
struct Miss {
    class: Class,
    /// Whether repeating it costs little, and there is room for another read in flight.
    can_park: bool,
    /// Whether no other call waits on a worker, and none is queued unless the disk is quick.
    is_alone: bool,
    has_waited_long: bool,
    /// Whether queries have a worker without this one.
    can_spare_worker: bool,
}

fn decide(miss: Miss) -> Decision {
    if miss.can_park && !miss.is_alone {
        Decision::Park
    } else if !miss.has_waited_long {
        Decision::Wait
    } else if miss.can_spare_worker || miss.class == Class::Mutation {
        // Later mutations are validated after this one, so it must not queue behind a scan.
        Decision::KeepWorker
    } else {
        Decision::Queue
    }
}

/// How a job has waited for the disk.
#[derive(Default)]
pub(super) struct DiskWaits {
    parks: u32,
    /// The number of the read for which it was last parked.
    read: u64,
    /// Whether it has a worker to wait on, or gets one with its next start.
    keeps_worker: bool,
    is_queued: bool,
    /// The waits of the current evaluation.
    waited: Duration,
    since: Option<Mono>,
}

impl DiskWaits {
    pub fn total(&self, now: Mono) -> Duration {
        self.waited + self.since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Whether its worker does nothing but wait, now or for long.
    pub fn blocks_worker(&self) -> bool {
        self.keeps_worker || self.since.is_some()
    }

    pub fn is_stalled(&self, now: Mono) -> bool {
        self.since.is_some_and(|since| now - since >= STALL)
    }

    pub fn was_parked(&self) -> bool {
        self.parks > 0
    }
}

/// The reads of parked calls, by their numbers.
#[derive(Default)]
pub(super) struct Reads {
    begun: u64,
    ended: u64,
}

impl Pool {
    /// Whether a job that may have been parked can start.
    pub(super) fn is_ready(&self, waits: &DiskWaits) -> bool {
        waits.read <= self.reads.ended && (!waits.keeps_worker || self.can_spare_reader())
    }

    fn can_spare_reader(&self) -> bool {
        // The first worker runs only mutations, unless it is alone.
        let readers = self
            .workers
            .iter()
            .skip(1)
            .flat_map(|worker| &worker.running);
        readers.filter(|call| call.waits.keeps_worker).count() < self.spare_readers()
    }

    fn begin_read(&mut self, waits: &DiskWaits) -> DiskWaits {
        self.reads.begun += 1;
        DiskWaits {
            parks: waits.parks + 1,
            read: self.reads.begun,
            keeps_worker: waits.is_queued,
            ..DiskWaits::default()
        }
    }

    /// Returns whether the call waits on its worker.
    fn begin_wait(&mut self, worker: usize, can_defer: bool, is_quick: bool, now: Mono) -> bool {
        let Some(call) = &self.workers[worker].running else {
            return true;
        };
        let decision = match can_defer && !call.waits.keeps_worker {
            false => Decision::Wait,
            true => decide(Miss {
                class: call.class,
                can_park: call.waits.parks < MAX_PARKS
                    && now - call.started < SHORT_CALL + call.waits.waited
                    && self.reads.begun - self.reads.ended < MAX_PARKED,
                is_alone: (is_quick || self.jobs(call.class).is_empty())
                    && !self.running().any(|other| other.waits.blocks_worker()),
                has_waited_long: call.waits.waited >= LONG_WAITS,
                can_spare_worker: self.can_spare_reader(),
            }),
        };
        let waits_now = matches!(decision, Decision::Wait | Decision::KeepWorker);
        if let Some(Running { waits, .. }) = &mut self.workers[worker].running {
            waits.keeps_worker |= decision == Decision::KeepWorker;
            waits.is_queued = decision == Decision::Queue;
            waits.since = waits_now.then_some(now);
        }
        waits_now
    }
}

/// Reports the waits of one worker's calls to the pool.
pub(super) struct WorkerScheduler {
    workers: Workers,
    worker: usize,
    generation: u64,
}

impl WorkerScheduler {
    pub fn new(workers: &Workers, worker: usize, generation: u64) -> Arc<Self> {
        Arc::new(Self {
            workers: workers.clone(),
            worker,
            generation,
        })
    }

    /// The pool and the time, unless this worker's thread has been replaced.
    fn pool(&self) -> Option<(MutexGuard<'_, Pool>, Mono)> {
        let pool = self.workers.0.pool.lock();
        let is_current = pool.workers[self.worker].generation == self.generation;
        is_current.then(|| (pool, self.workers.0.env.clock.mono()))
    }

    fn update(&self, change: impl FnOnce(&mut DiskWaits, Mono)) {
        if let Some((mut pool, now)) = self.pool()
            && let Some(call) = &mut pool.workers[self.worker].running
        {
            change(&mut call.waits, now);
        }
    }
}

impl Scheduler for WorkerScheduler {
    fn begin_wait(&self, can_defer: bool, is_quick: bool) -> bool {
        let Some((mut pool, now)) = self.pool() else {
            return true;
        };
        let waits_now = pool.begin_wait(self.worker, can_defer, is_quick, now);
        self.workers.reschedule(pool, None, now);
        waits_now
    }

    fn end_wait(&self) {
        self.update(|waits, now| {
            waits.waited = waits.total(now);
            waits.since = None;
        });
    }

    fn add_wait(&self, time: Duration) {
        self.update(|waits, _| waits.waited += time);
    }
}

impl Workers {
    /// Begins to wait for the read of a deferred call, and returns the waits for its next turn.
    /// The pool is locked, so that reads end in the order of their numbers.
    pub(super) fn park(&self, pool: &mut Pool, waits: &DiskWaits, read: PendingRead) -> DiskWaits {
        let waits = pool.begin_read(waits);
        let (workers, number) = (self.clone(), waits.read);
        let wait = move |_: &mut ThreadLocal| {
            read.wait();
            let mut pool = workers.0.pool.lock();
            pool.reads.ended = number;
            workers.reschedule(pool, None, workers.0.env.clock.mono());
        };
        if let Err(error) = self
            .0
            .env
            .lanes
            .submit(ThreadId::DISK_WAITS, Box::new(wait))
        {
            self.0.env.tasks.fail(Fatal::new(error.to_string()));
        }
        waits
    }
}

#[cfg(test)]
mod tests {
    use super::{super::pool::tests::push_with, *};

    /// Starts a query on a worker. It then misses a page after `waited`; true if it waits for that.
    fn miss(pool: &mut Pool, worker: usize, waited: Duration) -> bool {
        push_with(pool, Class::Query, DiskWaits::default());
        assert!(pool.start(worker, Mono::default()).is_some());
        pool.workers[worker].running.as_mut().unwrap().waits.waited = waited;
        pool.begin_wait(worker, true, false, Mono(2 * waited))
    }

    fn park(pool: &mut Pool, worker: usize) {
        let call = pool.finish(worker, 0, Mono::default()).unwrap();
        let waits = pool.begin_read(&call.waits);
        push_with(pool, Class::Query, waits);
        assert!(pool.start(worker, Mono::default()).is_none());
    }

    #[test]
    fn two_cold_scans_and_a_cold_lookup_leave_a_worker_to_queries() {
        let (mut pool, now) = (Pool::new(3), Mono::default());
        assert!(miss(&mut pool, 1, LONG_WAITS), "the first keeps its worker");
        assert!(!miss(&mut pool, 2, LONG_WAITS));
        park(&mut pool, 2);
        assert!(!miss(&mut pool, 2, Duration::ZERO));
        park(&mut pool, 2);
        assert_eq!(pool.next_wake(now), None, "both reads are in flight");

        pool.reads.ended = 2;
        assert_eq!(pool.next_wake(now), Some((now, 2)));
        assert!(pool.start(2, now).is_some());
        assert_eq!(pool.finish(2, 0, now).unwrap().id, pool.last_id);
        assert!(pool.start(2, now).is_none(), "the second scan needs a turn");
        assert!(pool.finish(1, 0, now).is_some());
        assert!(pool.start(1, now).is_some());
    }

    #[test]
    fn one_call_at_a_time_waits_for_a_quick_disk_while_others_are_queued() {
        let (mut pool, now) = (Pool::new(3), Mono::default());
        (0..3).for_each(|_| push_with(&mut pool, Class::Query, DiskWaits::default()));
        assert!(pool.start(1, now).is_some() && pool.start(2, now).is_some());
        assert!(!pool.begin_wait(1, true, false, now));
        assert!(pool.begin_wait(1, true, true, now));
        assert!(
            !pool.begin_wait(2, true, true, now),
            "the disk may have stalled"
        );
    }

    #[test]
    fn short_calls_are_parked_and_long_reads_take_turns() {
        use Class::{Mutation, Query};
        use Decision::*;
        for (class, [can_park, is_alone, has_waited_long, can_spare_worker], expected) in [
            (Query, [true, true, false, true], Wait),
            (Query, [true, false, false, true], Park),
            (Query, [false, false, false, false], Wait),
            (Query, [true, true, true, true], KeepWorker),
            (Query, [false, false, true, true], KeepWorker),
            (Query, [false, false, true, false], Queue),
            (Mutation, [true, false, false, true], Park),
            (Mutation, [false, false, true, false], KeepWorker),
        ] {
            let miss = Miss {
                class,
                can_park,
                is_alone,
                has_waited_long,
                can_spare_worker,
            };
            assert_eq!(decide(miss), expected, "{miss:?}");
        }
    }
}
