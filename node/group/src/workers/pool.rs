//! The job queues and the scheduling decisions. Pure: time is an argument.
//!
//! Within a class of jobs, partitions and users take turns by the worker time that they use.
//! A worker that serves several classes alternates between them.
//!
//! An awake worker takes jobs until its queues are empty. Waking a thread costs about as much as
//! a short call, so further workers are woken only for a backlog or behind a slow call.

use std::{
    any::Any,
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use flower_api::wire::Problem;
use flower_engine::{
    Deadline,
    fair::{Account, FairQueue},
};
use flower_runtime::env::Mono;

use super::{
    Class, Isolates, Wall,
    disk_waits::{DiskWaits, Reads},
};

/// Estimated queued work per awake worker that justifies waking another.
const BACKLOG: Duration = Duration::from_micros(250);
/// How long jobs wait behind one call while another worker sleeps.
const QUEUE_WAIT: Duration = Duration::from_millis(2);
/// The longest wake-up that counts, so that one stall does not keep workers asleep for long.
const MAX_WAKE_UP: Duration = Duration::from_millis(8);
const CLASSES: [Class; 3] = [Class::Query, Class::Mutation, Class::Watch];

pub(super) type Output = Box<dyn Any + Send>;
/// It returns `None` if it was deferred, and then runs again.
pub(super) type Evaluation = Box<dyn FnMut(&mut Isolates, &Deadline) -> Option<Output> + Send>;
/// A completion callback. It may submit more jobs, so the pool must be unlocked when it runs.
pub(super) type Callback = Box<dyn FnOnce(Result<Output, Box<Problem>>) + Send>;

/// A queued call.
pub(super) struct Job {
    pub id: u64,
    pub wall: Wall,
    /// The latest start time.
    pub deadline: Mono,
    pub penalised: bool,
    pub waits: DiskWaits,
    pub work: Evaluation,
    pub done: Callback,
}

/// A call in progress.
pub(super) struct Running {
    pub id: u64,
    pub class: Class,
    pub account: Account,
    pub penalised: bool,
    pub deadline: Mono,
    pub waits: DiskWaits,
    pub wall: Wall,
    pub started: Mono,
    pub interrupt: Arc<AtomicBool>,
    /// When and why it was interrupted.
    pub interrupted: Option<(Mono, Box<Problem>)>,
    /// Until this time, a stalled disk explains why it has not stopped.
    pub excused: Mono,
    /// Taken by the supervisor if the call ignores its interrupt.
    pub done: Option<Callback>,
}

#[derive(Default)]
pub(super) struct Worker {
    pub awake: bool,
    /// When it was woken, until its thread runs.
    woken: Option<Mono>,
    /// Incremented when a stuck thread is replaced.
    pub generation: u64,
    pub running: Option<Running>,
    /// When its last call ended.
    finished: Mono,
}

impl Worker {
    /// Whether it is awake, and does not wait for the disk.
    fn takes_jobs(&self) -> bool {
        self.awake && !(self.running.as_ref()).is_some_and(|call| call.waits.blocks_worker())
    }
}

#[derive(Default)]
struct Queue {
    jobs: FairQueue<Job>,
    /// The value of [`Pool::starts`] when one of its jobs last started.
    served: u64,
    /// Moving average of the run time.
    mean: Duration,
    /// The run time since [`Pool::measured`].
    busy: Duration,
}

#[derive(Default)]
pub(super) struct Pool {
    queues: [Queue; 3],
    /// The number of jobs started.
    starts: u64,
    /// No queued job has an earlier deadline.
    pub first_deadline: Option<Mono>,
    /// Never shrinks, because an abandoned thread may still check its generation.
    pub workers: Vec<Worker>,
    /// The number of workers that take jobs.
    count: usize,
    /// The same, with the removed ones that still have a thread.
    pub started: usize,
    /// When the utilization was last taken.
    measured: Mono,
    /// Moving average of the time that a woken worker waits for a CPU.
    wake_up: Duration,
    /// Bundles that got a thread stuck. They share one worker at a time, until the given time.
    pub penalised: BTreeMap<String, Mono>,
    /// The supervisor's next check.
    pub check_at: Option<Mono>,
    pub reads: Reads,
    pub last_id: u64,
    pub closed: bool,
}

impl Pool {
    pub fn new(workers: u32) -> Self {
        let mut pool = Self::default();
        pool.resize(workers as usize, Mono::default());
        pool
    }

    /// Sets the number of workers, and returns those whose threads can now end.
    pub fn resize(&mut self, count: usize, now: Mono) -> Range<usize> {
        let length = count.max(self.workers.len());
        self.workers.resize_with(length, Worker::default);
        for added in self.workers.iter_mut().take(count).skip(self.count) {
            added.finished = now;
        }
        self.count = count;
        let last_awake = self.workers.iter().rposition(|worker| worker.awake);
        let needed = last_awake.map_or(count, |last| count.max(last + 1));
        needed..std::mem::replace(&mut self.started, needed)
    }

    /// See [`super::Workers::take_utilization`].
    pub fn take_utilization(&mut self, now: Mono) -> f64 {
        let period = now - std::mem::replace(&mut self.measured, now);
        let [queries, mutations, watches] =
            (self.queues.each_mut()).map(|queue| std::mem::take(&mut queue.busy));
        let each =
            |busy: Duration, excluded| busy / self.count.saturating_sub(excluded).max(1) as u32;
        let busy = each(queries + mutations + watches, 0)
            .max(each(mutations.max(queries + watches), 1))
            .max(each(watches, 2));
        busy.div_duration_f64(period)
    }

    /// Worker 0 is reserved for mutations and worker 1 for reads, unless there is only one.
    fn serves(&self, worker: usize, class: Class) -> bool {
        match worker {
            0 => class == Class::Mutation || self.count == 1,
            1 => class != Class::Mutation,
            _ => worker < self.count,
        }
    }

    fn serving(&self, class: Class) -> impl Iterator<Item = (usize, &Worker)> {
        let all = self.workers[..self.count].iter().enumerate();
        all.filter(move |(worker, _)| self.serves(*worker, class))
    }

    /// The number of workers that watches or long scans may take, which leaves one to queries.
    pub fn spare_readers(&self) -> usize {
        self.count.saturating_sub(2).max(1)
    }

    pub fn running(&self) -> impl Iterator<Item = &Running> {
        self.workers.iter().flat_map(|worker| &worker.running)
    }

    /// The end of a worker's last call, if it has slept since.
    pub fn idle_since(&self, worker: usize) -> Option<Mono> {
        let worker = &self.workers[worker];
        (!worker.awake).then_some(worker.finished)
    }

    pub fn runs_penalised(&self) -> bool {
        self.running().any(|call| call.penalised)
    }

    /// The next job of a class that may start. Watches leave one reading worker to queries, if
    /// there are two.
    fn runnable(&self, class: Class) -> Option<&Job> {
        let watches = || self.running().filter(|call| call.class == class).count();
        if class == Class::Watch && watches() >= self.spare_readers() {
            return None;
        }
        let mut jobs = self.queues[class as usize].jobs.iter();
        jobs.find(|job| self.is_ready(&job.waits) && !(job.penalised && self.runs_penalised()))
    }

    /// Jobs that no free worker is left for, after adding `more`.
    pub fn waiting(&self, class: Class, more: usize) -> usize {
        let free = self.serving(class).filter(|(_, w)| w.running.is_none());
        (self.jobs(class).len() + more).saturating_sub(free.count())
    }

    pub fn jobs(&self, class: Class) -> &FairQueue<Job> {
        &self.queues[class as usize].jobs
    }

    pub fn push(&mut self, class: Class, account: Account, job: Job) {
        let first = self.first_deadline.get_or_insert(job.deadline);
        *first = job.deadline.min(*first);
        self.queues[class as usize].jobs.push(account, job);
    }

    /// Removes the queued jobs that match.
    pub fn remove(&mut self, matches: impl Fn(&Job) -> bool) -> Vec<Job> {
        let queues = self.queues.iter_mut();
        queues.flat_map(|q| q.jobs.remove(&matches)).collect()
    }

    /// Removes the jobs whose deadline has passed.
    pub fn expire(&mut self, now: Mono) -> Vec<Job> {
        let is_empty = self.queues.iter().all(|queue| queue.jobs.is_empty());
        if !is_empty && self.first_deadline.is_some_and(|first| first > now) {
            return Vec::new();
        }
        let expired = self.remove(|job| job.deadline <= now);
        let jobs = self.queues.iter().flat_map(|queue| queue.jobs.iter());
        self.first_deadline = jobs.map(|job| job.deadline).min();
        expired
    }

    /// When to wake which worker next, if nothing else changes.
    pub fn next_wake(&self, now: Mono) -> Option<(Mono, usize)> {
        let wake = |class| {
            self.runnable(class)?;
            let (asleep, _) = self.serving(class).find(|(_, w)| !w.awake)?;
            let awake = || self.serving(class).filter(|(_, w)| w.takes_jobs());
            let queue = &self.queues[class as usize];
            let free = awake().filter(|(_, w)| w.running.is_none()).count();
            let backlog = queue.mean * queue.jobs.len().saturating_sub(free) as u32;
            // On a saturated CPU, a short backlog is gone before another worker starts.
            if backlog >= BACKLOG.max(self.wake_up) * awake().count() as u32 {
                return Some((now, asleep));
            }
            let starts = awake()
                .flat_map(|(_, w)| &w.running)
                .map(|call| call.started);
            (free == 0).then_some((starts.max()? + QUEUE_WAIT + self.wake_up, asleep))
        };
        CLASSES.into_iter().filter_map(wake).min()
    }

    /// Marks a worker as awake, before its thread is told.
    pub fn wake(&mut self, worker: usize, now: Mono) {
        let worker = &mut self.workers[worker];
        (worker.awake, worker.woken) = (true, Some(now));
    }

    /// The earliest check that the workers can need once they start the queued jobs. Planning it
    /// in advance saves them from waking the supervisor.
    pub fn foreseen_check(&self, now: Mono) -> Option<Mono> {
        let check = |class| {
            let jobs = self.jobs(class);
            let is_free = |(_, w): &(usize, &Worker)| w.awake && w.running.is_none();
            let free = self.serving(class).filter(is_free).count();
            let limit = Duration::from_millis(self.runnable(class).filter(|_| free > 0)?.wall.ms);
            let behind = jobs.len() > free && self.serving(class).any(|(_, w)| !w.awake);
            Some(
                now + if behind {
                    QUEUE_WAIT + self.wake_up
                } else {
                    limit
                },
            )
        };
        CLASSES.into_iter().filter_map(check).min()
    }

    /// Moves the supervisor's next check up to `due` or the next wake-up; true if it moved.
    pub fn advance_check(&mut self, due: Option<Mono>, now: Mono) -> bool {
        let wake = self.next_wake(now).map(|(at, _)| at);
        let first = [self.check_at, due, wake].into_iter().flatten().min();
        std::mem::replace(&mut self.check_at, first) != first
    }

    /// Starts the next job that `worker` may run, or marks the worker as asleep.
    pub fn start(&mut self, worker: usize, now: Mono) -> Option<(Evaluation, Deadline, Wall)> {
        if let Some(woken) = self.workers[worker].woken.take() {
            self.wake_up = (self.wake_up * 7 + (now - woken).min(MAX_WAKE_UP)) / 8;
        }
        let classes = CLASSES.into_iter().filter(|c| self.serves(worker, *c));
        let heads = classes.filter_map(|class| Some((class, self.runnable(class)?.id)));
        let next = heads.min_by_key(|(class, id)| (self.queues[*class as usize].served, *id));
        self.workers[worker].awake = next.is_some();
        let (class, id) = next?;
        self.starts += 1;
        let queue = &mut self.queues[class as usize];
        queue.served = self.starts;
        let (account, job) = queue.jobs.start(|job| job.id == id)?;
        let interrupt = Arc::new(AtomicBool::new(false));
        self.workers[worker].running = Some(Running {
            id,
            class,
            account,
            deadline: job.deadline,
            waits: job.waits,
            penalised: job.penalised,
            wall: job.wall,
            started: now,
            interrupt: interrupt.clone(),
            interrupted: None,
            excused: Mono::default(),
            done: Some(job.done),
        });
        Some((job.work, Deadline::new(interrupt), job.wall))
    }

    /// Ends a worker's call. `None` if its thread has been replaced.
    pub fn finish(&mut self, worker: usize, generation: u64, now: Mono) -> Option<Running> {
        let worker = &mut self.workers[worker];
        let call = worker
            .running
            .take_if(|_| worker.generation == generation)?;
        worker.finished = now;
        let Queue {
            jobs, mean, busy, ..
        } = &mut self.queues[call.class as usize];
        *busy += now - call.started;
        jobs.charge(call.account, now - call.started);
        // Capped, so that one preemption does not look like a slow application.
        *mean = (*mean * 7 + (now - call.started).min(BACKLOG * 2)) / 8;
        Some(call)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn push(pool: &mut Pool, class: Class) {
        push_with(pool, class, DiskWaits::default());
    }

    pub fn push_with(pool: &mut Pool, class: Class, waits: DiskWaits) {
        pool.last_id += 1;
        let job = Job {
            id: pool.last_id,
            wall: Wall::new(1_000, crate::workers::problems::over_budget),
            waits,
            deadline: Mono(Duration::MAX),
            penalised: false,
            work: Box::new(|_, _| Some(Box::new(()))),
            done: Box::new(drop),
        };
        pool.push(class, Account::default(), job);
    }

    #[test]
    fn a_second_worker_is_woken_only_behind_slow_calls() {
        let (mut pool, now) = (Pool::new(3), Mono::default());
        assert_eq!(pool.next_wake(now), None);
        (0..12).for_each(|_| push(&mut pool, Class::Query));
        assert_eq!(pool.next_wake(now), Some((now, 1)));
        assert!(pool.start(0, now).is_none(), "reserved for mutations");
        assert!(pool.start(1, now).is_some());
        assert_eq!(pool.next_wake(now), Some((now + QUEUE_WAIT, 2)));

        let later = now + Duration::from_millis(1);
        assert!(pool.finish(1, 0, later).is_some());
        assert_eq!(pool.next_wake(later), Some((later, 2)), "a backlog");
    }

    #[test]
    fn watches_leave_a_worker_to_queries_and_alternate_with_them() {
        let (mut pool, now) = (Pool::new(3), Mono::default());
        (0..3).for_each(|_| push(&mut pool, Class::Watch));
        assert!(pool.start(1, now).is_some());
        assert!(pool.start(2, now).is_none());
        assert_eq!(pool.next_wake(now), None);

        (0..3).for_each(|_| push(&mut pool, Class::Query));
        let mut order = Vec::new();
        while let Some(call) = pool.finish(1, 0, now) {
            order.push(call.class == Class::Watch);
            pool.start(1, now);
        }
        assert_eq!(order, [true, false, true, false, true, false]);
    }

    #[test]
    fn a_removed_worker_finishes_its_call_and_takes_no_other() {
        let ms = |ms| Mono(Duration::from_millis(ms));
        let mut pool = Pool::new(3);
        assert!(pool.resize(6, ms(0)).is_empty());
        (0..2).for_each(|_| push(&mut pool, Class::Query));
        assert!(pool.start(3, ms(0)).is_some());
        assert_eq!(pool.resize(3, ms(0)), 4..6);
        assert!(pool.finish(3, 0, ms(500)).is_some());
        assert!(pool.start(3, ms(500)).is_none());
        assert_eq!(pool.resize(3, ms(500)), 3..4);
        assert_eq!(pool.take_utilization(ms(1_000)), 0.25);
    }

    #[test]
    fn a_woken_worker_need_not_wake_the_supervisor() {
        let ms = |ms| Mono(Duration::from_millis(ms));
        for (jobs, expected) in [(1, ms(1_000)), (2, ms(0) + QUEUE_WAIT)] {
            let mut pool = Pool::new(3);
            (0..jobs).for_each(|_| push(&mut pool, Class::Query));
            pool.wake(1, ms(0));
            pool.check_at = pool.foreseen_check(ms(0));
            assert_eq!(pool.check_at, Some(expected));
            assert!(pool.start(1, ms(1)).is_some());
            assert!(!pool.advance_check(Some(ms(1_001)), ms(1)));
            assert_eq!(pool.foreseen_check(ms(1)), None);
        }
    }

    #[test]
    fn slow_wake_ups_raise_the_backlog_that_wakes_a_second_worker() {
        let ms = |ms| Mono(Duration::from_millis(ms));
        let mut pool = Pool::new(3);
        (0..12).for_each(|_| push(&mut pool, Class::Query));
        pool.wake(1, ms(0));
        assert!(pool.start(1, ms(8)).is_some());
        assert!(pool.finish(1, 0, ms(9)).is_some());
        assert!(pool.start(1, ms(9)).is_some());
        assert_eq!(
            pool.next_wake(ms(9)),
            Some((ms(12), 2)),
            "only for a slow call"
        );

        (0..12).for_each(|_| push(&mut pool, Class::Query));
        assert_eq!(pool.next_wake(ms(9)), Some((ms(9), 2)));
    }
}
