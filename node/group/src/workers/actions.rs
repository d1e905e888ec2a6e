//! The threads that run actions. `turns` assigns steps to them, and `heaps` holds the JavaScript
//! state of each. A thread is a [`Workers`] of one worker, which enforces the time limit.

mod heaps;
mod turns;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use flower_api::{sizing::ActionPlan, wire::Problem};
use flower_engine::{Deadline, LogScope, fair::Account};
use flower_runtime::env::{Env, Job, Mono, ThreadGone, ThreadId, Threads};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{Class, Isolates, JobOptions, Workers, problems::stopping};
pub(super) use heaps::Heaps;
pub use turns::{Placement, Ticket};
use turns::{START_AFTER, Turns};

/// The number of the first thread, which is above that of any other worker.
const FIRST_THREAD: u32 = 100;
/// The limit on running actions bounds the queues.
const UNBOUNDED: usize = 1 << 24;
/// Of an equal share of the memory for heaps, this part is kept for each thread.
const GUARANTEED_PART: u64 = 4;

/// Runs every job on one thread.
struct OneThread(Arc<dyn Threads>, ThreadId);

impl Threads for OneThread {
    fn submit(&self, _: ThreadId, job: Job) -> Result<(), ThreadGone> {
        self.0.submit(self.1, job)
    }

    fn replace(&self, _: ThreadId) {
        self.0.replace(self.1);
    }

    fn abandoned(&self) -> usize {
        self.0.abandoned()
    }
}

/// Submits a step to the thread with this number.
type Submit = Box<dyn FnOnce(&ActionWorkers, usize) + Send>;

/// The threads that run actions, each started by its first step. Cheap to clone.
#[derive(Clone)]
pub struct ActionWorkers(Arc<Inner>);

struct Inner {
    env: Env,
    threads: Vec<Workers>,
    turns: Mutex<Turns<Submit>>,
}

/// Scheduling parameters of a step.
pub struct StepRequest {
    /// Decides its turn.
    pub ticket: Ticket,
    /// The number of threads that the memory plan allows.
    pub threads: usize,
    /// The memory for the heaps that all threads keep.
    pub heaps_bytes: u64,
    /// The latest start time.
    pub deadline: Mono,
    /// The request's id and trace, for its log lines.
    pub scope: LogScope,
}

/// The thread that runs a step.
#[derive(Clone, Copy)]
pub struct Assignment {
    /// Its index.
    pub thread: usize,
    /// The memory for the heaps that it keeps.
    pub heaps_bytes: u64,
}

/// Removes a step from the queue when its action goes away.
struct Cancel<'a>(&'a ActionWorkers, u64);

impl Drop for Cancel<'_> {
    fn drop(&mut self) {
        let _step = self.0.0.turns.lock().cancel(self.1);
    }
}

impl ActionWorkers {
    /// The threads of a node with these workers for queries and mutations.
    pub fn new(workers: &Workers) -> Self {
        let env = &workers.0.env;
        let count = ActionPlan::max_threads(workers.0.states.len() as u32);
        let thread = |number: u32| {
            let env = Env {
                lanes: Arc::new(OneThread(env.lanes.clone(), ThreadId::Worker(number))),
                seeds: env.seeds.child(&format!("action worker {number}")),
                ..env.clone()
            };
            let bundles = workers.0.bundles.clone();
            Workers::with_bundles(&env, workers.0.limits, 1, UNBOUNDED, bundles)
        };
        Self(Arc::new(Inner {
            env: env.clone(),
            threads: (FIRST_THREAD..).take(count).map(thread).collect(),
            turns: Mutex::new(Turns::new(count)),
        }))
    }

    /// Threads that have ignored their deadline since startup.
    pub fn stuck(&self) -> u64 {
        self.0.threads.iter().map(Workers::stuck).sum()
    }

    /// Resolves when so many threads are stuck that the node must restart.
    pub async fn exhausted(&self) {
        let each = self
            .0
            .threads
            .iter()
            .map(|thread| Box::pin(thread.exhausted()));
        futures::future::select_all(each).await;
    }

    /// Bytes of all heaps and waiting actions.
    pub fn heap_bytes(&self) -> u64 {
        self.0.threads.iter().map(action_bytes).sum()
    }

    /// The number of heaps.
    pub fn heaps(&self) -> u64 {
        self.0.threads.iter().map(Workers::heaps).sum()
    }

    /// Unloads the bundles that no partition runs and no action waits in.
    pub(crate) fn unload_replaced(&self) {
        self.0.threads.iter().for_each(Workers::unload_replaced);
    }

    /// Like [`Workers::unload_idle`]. The first thread keeps its heaps.
    pub(crate) fn unload_idle(&self, idle: Duration) -> bool {
        let mut found = false;
        for (number, thread) in self.0.threads.iter().enumerate().skip(1) {
            if thread.unload_idle_from(0, idle) {
                self.0.turns.lock().mark_unloaded(number);
                found = true;
            }
        }
        found
    }

    /// Runs `work` when its turn has come.
    ///
    /// # Errors
    /// As [`Workers::run`].
    pub async fn run<T: Send + 'static>(
        &self,
        request: StepRequest,
        work: impl FnOnce(&mut Isolates, Assignment, &Deadline) -> T + Send + 'static,
    ) -> Result<T, Box<Problem>> {
        // A thread's first step may be dispatched by another thread.
        self.0.threads.iter().for_each(Workers::start_supervisor);
        let (ticket, threads) = (request.ticket, request.threads);
        let (send, mut result) = oneshot::channel();
        let submit: Submit = Box::new(move |workers, thread| {
            workers.submit(thread, request, work, send);
        });
        let cancel = {
            let mut turns = self.0.turns.lock();
            turns.allowed = threads;
            Cancel(self, turns.push(ticket, submit, self.0.env.clock.mono()))
        };
        // Waiting opens other threads to a step, so it looks again at growing intervals.
        let mut interval = START_AFTER;
        loop {
            self.dispatch();
            if let Some(result) = self.0.env.within(interval, &mut result).await {
                // The step has left the queue, so there is no need to search for it.
                std::mem::forget(cancel);
                return result.unwrap_or_else(|_| Err(Box::new(stopping())));
            }
            interval = interval.saturating_mul(2);
        }
    }

    /// Frees the heaps of actions that have ended, also on threads that get no further step.
    pub fn sweep(&self) {
        let deadline = self.0.env.clock.mono() + Duration::from_secs(3_600);
        for workers in &self.0.threads {
            if action_bytes(workers) > 0 {
                let work = |isolates: &mut Isolates, _: &Deadline| isolates.actions.trim(u64::MAX);
                let request = job_request(workers, deadline, LogScope::default());
                // This fails only during shutdown.
                let _ = workers.submit(request, super::once(work), drop);
            }
        }
    }

    /// Starts the steps that can run now.
    fn dispatch(&self) {
        loop {
            let started = self.0.turns.lock().start(self.0.env.clock.mono());
            let Some((thread, submit)) = started else {
                return;
            };
            submit(self, thread);
        }
    }

    fn submit<T: Send + 'static>(
        &self,
        thread: usize,
        request: StepRequest,
        work: impl FnOnce(&mut Isolates, Assignment, &Deadline) -> T + Send + 'static,
        send: oneshot::Sender<Result<T, Box<Problem>>>,
    ) {
        let heaps_bytes = self.budget(thread, &request);
        let work = move |isolates: &mut Isolates, deadline: &Deadline| {
            let assignment = Assignment {
                thread,
                heaps_bytes,
            };
            let output = work(isolates, assignment, deadline);
            isolates.actions.trim(heaps_bytes);
            output
        };
        let all = self.clone();
        let done = move |result| {
            all.finish(thread);
            all.dispatch();
            drop(send.send(result));
        };
        let workers = &self.0.threads[thread];
        let request = job_request(workers, request.deadline, request.scope);
        if workers.submit(request, super::once(work), done).is_err() {
            self.finish(thread);
        }
    }

    fn finish(&self, thread: usize) {
        self.0.turns.lock().finish(thread, self.0.env.clock.mono());
    }

    /// The memory for a thread's heaps: what the others neither use nor are guaranteed.
    fn budget(&self, thread: usize, request: &StepRequest) -> u64 {
        let guaranteed = request.heaps_bytes / GUARANTEED_PART / request.threads as u64;
        let sizes = self.0.threads.iter().map(action_bytes).enumerate();
        let others = sizes.filter(|(other, _)| *other != thread);
        let taken = others.map(|(other, bytes)| match other < request.threads {
            true => bytes.max(guaranteed),
            false => bytes,
        });
        request.heaps_bytes.saturating_sub(taken.sum())
    }
}

/// The memory of a thread's heaps, as of its last step.
fn action_bytes(thread: &Workers) -> u64 {
    thread.0.states[0].action_bytes.load(Ordering::Relaxed)
}

fn job_request(thread: &Workers, deadline: Mono, scope: LogScope) -> JobOptions<'static> {
    JobOptions {
        wall: thread.long_call_limit(),
        class: Class::Query,
        account: Account::default(),
        bundle: None,
        deadline,
        scope,
    }
}
