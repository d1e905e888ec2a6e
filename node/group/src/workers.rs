//! The threads that run application code. `pool` schedules calls, `supervisor` enforces their
//! time limits, and `isolates` holds the JavaScript state of each thread, until `unloading` drops it.
//! `disk_waits` keeps calls that miss the cache out of the others' way. `meters` accounts for the load of each
//! partition, and `observer` for the calls of each function.

mod actions;
mod bundles;
mod call_log;
mod disk_waits;
mod isolates;
mod meters;
mod observer;
mod pool;
pub mod problems;
mod scaling;
mod supervisor;
mod unloading;
mod write_memory;

use std::sync::{
    Arc, Once,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use flower_api::wire::Problem;
pub use flower_engine::{Deadline, Limits, LogScope, fair::Account};
use flower_runtime::env::{Env, Mono};
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use tokio::sync::{Notify, oneshot};

pub use actions::{ActionWorkers, Assignment, Placement, StepRequest, Ticket};
use bundles::Bundles;
use disk_waits::DiskWaits;
use isolates::WorkerState;
pub use isolates::{Call, Isolates};
pub use meters::{Meters, Outcomes, WatchSlot};
pub use observer::{FinishedCall, Observer, Report};
use pool::{Callback, Evaluation, Job, Pool};
pub(crate) use problems::no_worker;
use problems::{
    load_too_slow, over_budget, overloaded, page_too_slow, panicked, share_used, stopping,
};
pub(crate) use write_memory::{Grant, Turn};

/// The kind of a job. Queries and mutations never wait behind each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Queries, and the inspection of bundles.
    Query,
    /// The preparation of mutations and deployments.
    Mutation,
}

/// The queue that a job waits in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Query,
    Mutation,
    /// The evaluation of a watched query. The limits on watches bound their number.
    Watch,
}

impl From<Purpose> for Class {
    fn from(purpose: Purpose) -> Self {
        match purpose {
            Purpose::Query => Self::Query,
            Purpose::Mutation => Self::Mutation,
        }
    }
}

/// The time limit for loading a bundle, as a multiple of a call's.
const LOAD_FACTOR: u64 = 10;

/// A time limit and the error for exceeding it.
#[derive(Clone, Copy)]
pub(crate) struct Wall {
    ms: u64,
    passed: fn(u64) -> Problem,
    /// Until this time, waits for the disk do not count. A backfill has none, because it holds up
    /// all mutations, and takes smaller batches instead.
    disk_until: Option<Mono>,
}

impl Wall {
    fn new(ms: u64, passed: fn(u64) -> Problem) -> Self {
        Self {
            ms,
            passed,
            disk_until: None,
        }
    }

    /// The same limit for a call that may also wait for the disk, until its deadline.
    pub(crate) fn plus_disk_waits(self, deadline: Mono) -> Self {
        let disk_until = Some(deadline);
        Self { disk_until, ..self }
    }
}

/// The workers. Cheap to clone.
#[derive(Clone)]
pub struct Workers(Arc<Inner>);

struct Inner {
    env: Env,
    limits: Limits,
    queue: usize,
    pool: Mutex<Pool>,
    meters: Meters,
    observer: Observer,
    /// One for each worker that there can be.
    states: Vec<Arc<WorkerState>>,
    /// The number of workers at the start, and now.
    initial: usize,
    count: AtomicUsize,
    bundles: Arc<Bundles>,
    /// Seeds `crypto` in each new isolate. It outlives the threads, so no seed is used twice.
    entropy: Arc<Mutex<StdRng>>,
    supervisor: Once,
    /// Wakes the supervisor.
    changed: Notify,
    stuck: AtomicU64,
    exhausted: Notify,
}

/// Scheduling parameters of a job.
pub(crate) struct JobOptions<'a> {
    pub wall: Wall,
    pub class: Class,
    /// The account that is charged for the worker's time.
    pub account: Account,
    /// Hash of the bundle that it runs, if known.
    pub bundle: Option<&'a str>,
    /// The latest start time.
    pub deadline: Mono,
    /// Gives the application's log lines the caller's request id.
    pub scope: LogScope,
}

/// A job that is never deferred.
pub(crate) fn once<T>(
    work: impl FnOnce(&mut Isolates, &Deadline) -> T,
) -> impl FnMut(&mut Isolates, &Deadline) -> Option<T> {
    let mut work = Some(work);
    move |isolates, deadline| Some(work.take()?(isolates, deadline))
}

/// Removes a job from its queue when its caller goes away.
struct Cancel<'a>(&'a Workers, u64);

impl Drop for Cancel<'_> {
    fn drop(&mut self) {
        let _jobs = self.0.0.pool.lock().remove(|job| job.id == self.1);
    }
}

impl Workers {
    /// Creates `count` workers. One is reserved for mutations and one for queries, and the rest run
    /// both. A single worker runs everything. At most `queue` calls of each kind can wait.
    pub fn new(env: &Env, limits: Limits, count: u32, queue: usize) -> Self {
        Self::with_bundles(env, limits, count, queue, Arc::default())
    }

    fn with_bundles(
        env: &Env,
        limits: Limits,
        count: u32,
        queue: usize,
        bundles: Arc<Bundles>,
    ) -> Self {
        let count = count.max(1);
        // A single worker has no reserved roles, so it stays alone.
        let most = match count {
            1 => 1,
            _ => u64::from(count).max(*flower_api::sizing::WORKERS.end()),
        };
        Self(Arc::new(Inner {
            env: env.clone(),
            limits,
            queue,
            pool: Mutex::new(Pool::new(count)),
            meters: Meters::new(env.clock.clone()),
            observer: Observer::new(env),
            states: (0..most).map(|_| Arc::default()).collect(),
            initial: count as usize,
            count: AtomicUsize::new(count as usize),
            bundles,
            entropy: Arc::new(Mutex::new(env.seeds.child("application crypto").rng())),
            stuck: AtomicU64::new(0),
            supervisor: Once::new(),
            changed: Notify::new(),
            exhausted: Notify::new(),
        }))
    }

    /// Sets whether error responses include the exception. It is always logged.
    pub(crate) fn set_error_details(&self, enabled: bool) {
        for state in &self.0.states {
            state.error_details.store(enabled, Ordering::Relaxed);
        }
    }

    /// Sets the secrets from which the keys of cursors are derived.
    pub(crate) fn set_cursor_secrets(&self, secrets: &[Arc<str>]) {
        // Each worker has its own, because it counts a reference to them in every call.
        for state in &self.0.states {
            *state.cursor_keys.lock() = flower_engine::txn::paging::CursorKeys::new(secrets);
        }
    }

    /// The load of each partition.
    pub fn meters(&self) -> &Meters {
        &self.0.meters
    }

    /// The metrics, log and traces of calls.
    pub fn observer(&self) -> &Observer {
        &self.0.observer
    }

    /// The loaded bundles.
    pub fn bundles(&self) -> &Bundles {
        &self.0.bundles
    }

    /// The number of JavaScript heaps.
    pub fn heaps(&self) -> u64 {
        let states = self.0.states.iter();
        states
            .map(|state| state.heaps.load(Ordering::Relaxed))
            .sum()
    }

    /// The memory that the workers would add if each filled a heap.
    pub(crate) fn max_heap_growth(&self) -> u64 {
        let growth = |state: &Arc<WorkerState>| {
            let heaps = state.heaps.load(Ordering::Relaxed).max(1);
            let loaded = state.heap_bytes.load(Ordering::Relaxed) / heaps;
            self.0.limits.heap_bytes.saturating_sub(loaded)
        };
        let started = self.0.pool.lock().started;
        self.0.states[..started].iter().map(growth).sum()
    }

    /// The limits of one evaluation.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Bytes of all JavaScript heaps, as of their last calls.
    pub fn heap_bytes(&self) -> u64 {
        let heaps = self.0.states.iter();
        heaps.map(|d| d.heap_bytes.load(Ordering::Relaxed)).sum()
    }

    /// The length of the longer of the query and mutation queues.
    pub fn waiting(&self) -> usize {
        let pool = self.0.pool.lock();
        pool.waiting(Class::Query, 0)
            .max(pool.waiting(Class::Mutation, 0))
    }

    /// Threads that have ignored their deadline since startup.
    pub fn stuck(&self) -> u64 {
        self.0.stuck.load(Ordering::Relaxed)
    }

    /// Resolves when so many threads are stuck that the node must restart.
    pub async fn exhausted(&self) {
        self.0.exhausted.notified().await;
    }

    /// Runs `work` on a worker. `bundle` is the hash of the bundle that it will run, if known.
    ///
    /// # Errors
    /// `overloaded` or `timeout` if no worker becomes free, `budget` at the time limit, and
    /// `internal` after a panic. The job then has no visible effect.
    pub async fn run<T: Send + 'static>(
        &self,
        purpose: Purpose,
        bundle: Option<&str>,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let wall = self.call_limit().plus_disk_waits(deadline);
        self.run_within(wall, purpose, bundle, deadline, work).await
    }

    /// Runs `work` for an explanation. It has a longer time limit than a call, since slow calls are
    /// the ones that need explaining.
    ///
    /// # Errors
    /// As [`Workers::run`].
    pub async fn explain<T: Send + 'static>(
        &self,
        bundle: &str,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let wall = self.long_call_limit().plus_disk_waits(deadline);
        self.run_within(wall, Purpose::Query, Some(bundle), deadline, work)
            .await
    }

    /// Runs `work` on a batch of stored data, with a longer time limit than a call.
    ///
    /// # Errors
    /// As [`Workers::run`].
    pub async fn build<T: Send + 'static>(
        &self,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let wall = self.backfill_limit();
        self.run_within(wall, Purpose::Mutation, None, deadline, work)
            .await
    }

    /// Runs `work` that loads a bundle, with a longer time limit than a call.
    ///
    /// # Errors
    /// As [`Workers::run`].
    pub async fn load<T: Send + 'static>(
        &self,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let ms = self.0.limits.wall_ms.saturating_mul(LOAD_FACTOR);
        let wall = Wall::new(ms, load_too_slow);
        self.run_within(wall, Purpose::Query, None, deadline, work)
            .await
    }

    async fn run_within<T: Send + 'static>(
        &self,
        wall: Wall,
        purpose: Purpose,
        bundle: Option<&str>,
        deadline: Mono,
        work: impl FnOnce(&mut Isolates, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        let request = JobOptions {
            wall,
            class: purpose.into(),
            account: Account::default(),
            bundle,
            deadline,
            scope: LogScope::current(),
        };
        self.run_request(request, once(work)).await
    }

    /// Queues `work` if there is room, and waits for its result.
    pub(crate) async fn run_request<T: Send + 'static>(
        &self,
        request: JobOptions<'_>,
        work: impl FnMut(&mut Isolates, &Deadline) -> Option<T> + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        self.admit(&request)?;
        let (send, result) = oneshot::channel();
        let cancel = Cancel(
            self,
            self.submit(request, work, |result| drop(send.send(result)))?,
        );
        let result = result.await;
        // The job has left the queue, so there is no need to search for it.
        std::mem::forget(cancel);
        result.unwrap_or_else(|_| Err(Box::new(stopping())))
    }

    pub(crate) fn call_limit(&self) -> Wall {
        Wall::new(self.0.limits.wall_ms, over_budget)
    }

    /// The time limit of an explanation, and of one step of an action.
    pub(crate) fn long_call_limit(&self) -> Wall {
        Wall::new(self.0.limits.for_build().wall_ms, over_budget)
    }

    pub(crate) fn backfill_limit(&self) -> Wall {
        Wall::new(self.0.limits.for_build().wall_ms, page_too_slow)
    }

    /// Whether a query of this account is waiting for a worker.
    pub(crate) fn has_backlog(&self, account: Account) -> bool {
        self.0.pool.lock().jobs(Class::Query).queued(account) > 0
    }

    /// Fails with `overloaded` if the queue, or the account's share of it, is full.
    pub(crate) fn admit(&self, request: &JobOptions<'_>) -> Result<(), Box<Problem>> {
        let JobOptions { class, account, .. } = *request;
        let (pool, limit) = (self.0.pool.lock(), self.0.queue);
        if pool.waiting(class, 1) > limit {
            return Err(Box::new(overloaded(limit)));
        }
        match pool.jobs(class).exhausted(account, limit) {
            Some(queued) if account != Account::default() => Err(Box::new(share_used(queued))),
            _ => Ok(()),
        }
    }

    /// Queues `work` and returns its id. `done` runs later, usually on the worker's thread, which
    /// then takes any job that `done` submits without a handoff. Fails only during shutdown.
    ///
    /// `work` returns `None` if [`Isolates::deferrable`] has, and then runs again later.
    pub(crate) fn submit<T: Send + 'static>(
        &self,
        request: JobOptions<'_>,
        mut work: impl FnMut(&mut Isolates, &Deadline) -> Option<T> + Send + 'static,
        done: impl FnOnce(Result<T, Box<Problem>>) + Send + 'static,
    ) -> Result<u64, Box<Problem>> {
        let env = &self.0.env;
        self.start_supervisor();
        let mut scope = request.scope;
        let work: Evaluation = Box::new(move |isolates, deadline| {
            let output = scope.run(|| work(isolates, deadline))?;
            Some(Box::new(output))
        });
        let done: Callback = Box::new(move |result| {
            let typed = result.and_then(|output| output.downcast().map_err(|_| panicked().into()));
            done(typed.map(|output| *output));
        });
        let now = env.clock.mono();
        let mut pool = self.0.pool.lock();
        if pool.closed {
            return Err(Box::new(stopping()));
        }
        pool.last_id += 1;
        let id = pool.last_id;
        let job = Job {
            id,
            wall: request.wall,
            deadline: request.deadline,
            penalised: (request.bundle.and_then(|b| pool.penalised.get(b)))
                .is_some_and(|until| now < *until),
            waits: DiskWaits::default(),
            work,
            done,
        };
        pool.push(request.class, request.account, job);
        self.reschedule(pool, Some(request.deadline), now);
        Ok(id)
    }

    /// The supervisor runs on the async runtime of the first call, which no worker's thread may make.
    pub(crate) fn start_supervisor(&self) {
        let start = || (self.0.env.tasks).spawn("workers", self.clone().supervise());
        self.0.supervisor.call_once(start);
    }

    /// Unlocks the pool, and wakes the supervisor if it must act sooner than planned.
    fn reschedule(&self, mut pool: MutexGuard<'_, Pool>, due: Option<Mono>, now: Mono) {
        let sooner = pool.advance_check(due, now);
        drop(pool);
        if sooner {
            self.0.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests;
