//! The task that wakes workers and enforces time limits, and the loop that workers run.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::Ordering,
    time::Duration,
};

use flower_api::wire::{Problem, code};
use flower_runtime::{
    env::{Fatal, Fut, Mono, ThreadId, ThreadLocal},
    memory::Owner,
};
use flower_store::{
    PendingIo, PendingRead, Scheduled, Scheduler,
    sabotage::{Fix, is_reverted},
};

use super::{
    Isolates, LOAD_FACTOR, Workers,
    disk_waits::WorkerScheduler,
    pool::{Callback, Evaluation, Job, Output, Pool, Running},
    problems::{disk_too_slow, no_worker, not_loaded, panicked, stopping},
};

/// How long an interrupted call has to report where it was before its caller gets an error.
const INTERRUPT_GRACE: Duration = Duration::from_millis(100);
/// Call time limits after which an interrupted thread counts as stuck. A single native operation
/// on the largest integers or strings can take seconds.
const GRACE_FACTOR: u64 = 10;
/// The shortest time between two checks of a call that has waited for the disk.
const WAITING_CHECK: Duration = Duration::from_millis(10);
/// How often the disk is checked while an interrupted call goes on. The call then has two such
/// intervals to stop.
const EXCUSE_CHECK: Duration = Duration::from_secs(1);
/// A worker reads its CPU time at most this often, so a call is charged for at most this much more.
const CPU_SAMPLE: Duration = Duration::from_millis(10);
/// How long a bundle that got a thread stuck is limited to one worker.
const PENALTY: Duration = Duration::from_secs(300);

type Failures = Vec<(Callback, Box<Problem>)>;

/// A job that has returned.
struct Evaluated {
    work: Evaluation,
    output: std::thread::Result<Option<Output>>,
    read: Option<PendingRead>,
}

/// Closes the pool when the supervisor is dropped: queued jobs refer back to it and would leak.
struct PoolGuard(Workers);

impl PoolGuard {
    fn close(&self) -> Vec<Job> {
        let mut pool = self.0.0.pool.lock();
        pool.closed = true;
        pool.remove(|_| true)
    }
}

impl Drop for PoolGuard {
    fn drop(&mut self) {
        self.close();
    }
}

impl Workers {
    pub(super) async fn supervise(self) -> Result<(), Fatal> {
        let (env, closer) = (&self.0.env, PoolGuard(self.clone()));
        let mut stop = std::pin::pin!(env.tasks.stopping());
        let mut timer: Fut<'static, ()> = Box::pin(std::future::pending());
        let mut armed = None;
        loop {
            tokio::select! {
                biased;
                () = &mut stop => break,
                () = &mut timer, if armed.is_some() => armed = None,
                // Lets the other ready connections queue their calls, so that one wake-up
                // serves them all.
                () = self.0.changed.notified() => tokio::task::yield_now().await,
            }
            if let Some(at) = self.check(armed).filter(|at| Some(*at) != armed) {
                (timer, armed) = (env.clock.sleep_until(at), Some(at));
            }
        }
        for job in closer.close() {
            (job.done)(Err(Box::new(stopping())));
        }
        Ok(())
    }

    /// Does everything that is due. Returns the time of the next check, `armed` at the latest.
    fn check(&self, armed: Option<Mono>) -> Option<Mono> {
        let mut pool = self.0.pool.lock();
        let now = self.0.env.clock.mono();
        let expired = pool.expire(now).into_iter();
        let is_stalled = pool.running().any(|call| call.waits.is_stalled(now));
        let fail = |job: Job| match job.waits.was_parked() || is_stalled {
            true => (job.done, disk_too_slow().into()),
            false => (job.done, no_worker().into()),
        };
        let mut failures: Failures = expired.map(fail).collect();
        let limits =
            (0..pool.started).filter_map(|w| self.enforce(&mut pool, w, now, &mut failures));
        let due = limits.chain(armed).min();
        let mut woken = Vec::new();
        while let Some((_, worker)) = pool.next_wake(now).filter(|(at, _)| *at <= now) {
            pool.wake(worker, now);
            woken.push((worker, pool.workers[worker].generation));
        }
        let checks = [pool.first_deadline, pool.foreseen_check(now)];
        pool.check_at = checks.into_iter().flatten().min();
        pool.advance_check(due, now);
        let next = pool.check_at;
        drop(pool);
        for (worker, generation) in woken {
            let workers = self.clone();
            let drain = move |local: &mut ThreadLocal| workers.drain(worker, generation, local);
            let thread = ThreadId::Worker(worker as u32);
            if let Err(error) = self.0.env.lanes.submit(thread, Box::new(drain)) {
                self.0.env.tasks.fail(Fatal::new(error.to_string()));
            }
        }
        for (done, problem) in failures {
            done(Err(problem));
        }
        next
    }

    /// Interrupts an overdue call, then fails it, then replaces its thread. Returns the time of
    /// the next of these steps.
    fn enforce(
        &self,
        pool: &mut Pool,
        worker: usize,
        now: Mono,
        failures: &mut Failures,
    ) -> Option<Mono> {
        let call = pool.workers[worker].running.as_mut()?;
        let times = |factor| self.0.limits.wall_ms.saturating_mul(factor);
        let Some((at, problem)) = &call.interrupted else {
            let (loading, since) = *self.0.states[worker].loading.lock();
            let (ms, passed) = match loading && times(LOAD_FACTOR) > call.wall.ms {
                true => (times(LOAD_FACTOR), not_loaded as fn(u64) -> Problem),
                false => (call.wall.ms, call.wall.passed),
            };
            let without_waits = call.started.max(since) + Duration::from_millis(ms);
            // The kernel can make a thread sleep anywhere, also in reads that should not wait.
            let used = (now >= without_waits).then(|| self.cpu_time_of_call(worker));
            let slept = (used.flatten()).map(|used| (now - call.started).saturating_sub(used));
            let with_waits = without_waits + call.waits.total(now).max(slept.unwrap_or_default());
            let due = (call.wall.disk_until).map_or(without_waits, |until| {
                until.clamp(without_waits, with_waits)
            });
            if now < due {
                // Loading may end at any moment, which starts the shorter limit.
                let next = due.min(now + Duration::from_millis(call.wall.ms));
                // While the call waits, its limit recedes as fast as it approaches.
                return Some(match due > without_waits {
                    true => next.max(now + WAITING_CHECK),
                    false => next,
                });
            }
            let has_waited = call.wall.disk_until.is_some() && now < with_waits;
            let problem = match has_waited || call.waits.is_stalled(now) {
                true => disk_too_slow(),
                false => passed(ms),
            };
            call.interrupt.store(true, Ordering::Relaxed);
            call.interrupted = Some((now, Box::new(problem)));
            return Some(now + INTERRUPT_GRACE);
        };
        if now < *at + INTERRUPT_GRACE {
            return Some(*at + INTERRUPT_GRACE);
        }
        failures.extend(call.done.take().map(|done| (done, problem.clone())));
        let stuck = *at + INTERRUPT_GRACE + Duration::from_millis(times(GRACE_FACTOR));
        // It may also wait for a lock that a stalled write holds.
        let is_disk_waiting = self
            .0
            .env
            .disk
            .pending_io()
            .is_some_and(PendingIo::is_state_waiting);
        if (is_disk_waiting || call.waits.is_stalled(now)) && !is_reverted(Fix::DiskWaitsExcused) {
            call.excused = now + 2 * EXCUSE_CHECK;
        }
        let stuck = stuck.max(call.excused);
        if now < stuck {
            return Some(stuck.min(now + EXCUSE_CHECK));
        }
        let grace = Duration::from_millis(times(GRACE_FACTOR));
        if (self.cpu_time_of_call(worker)).is_some_and(|used| used < grace) {
            return Some(now + EXCUSE_CHECK);
        }
        self.abandon(pool, worker, now);
        None
    }

    /// The CPU time that a worker's running call has used, if the system tells.
    fn cpu_time_of_call(&self, worker: usize) -> Option<Duration> {
        let (before, _) = (*self.0.states[worker].cpu_time.lock())?;
        let total = self.0.env.lanes.cpu_time(ThreadId::Worker(worker as u32))?;
        Some(total.saturating_sub(before))
    }

    /// Precedes a call. Reading the CPU time is a system call, so a recent value will do.
    fn sample_cpu_time(&self, worker: usize, now: Mono) {
        let sample = &mut *self.0.states[worker].cpu_time.lock();
        if sample.is_none_or(|(_, at)| now - at >= CPU_SAMPLE) {
            let total = self.0.env.lanes.cpu_time(ThreadId::Worker(worker as u32));
            *sample = total.map(|total| (total, now));
        }
    }

    fn abandon(&self, pool: &mut Pool, worker: usize, now: Mono) {
        let bundle = self.0.states[worker].bundle.lock().take();
        *self.0.states[worker].cpu_time.lock() = None;
        error!(
            worker,
            ?bundle,
            "replacing a worker that is stuck in a call"
        );
        pool.penalised.retain(|_, until| now < *until);
        pool.penalised
            .extend(bundle.map(|hash| (hash, now + PENALTY)));
        let state = &mut pool.workers[worker];
        (state.awake, state.running) = (false, None);
        state.generation += 1;
        self.0.env.lanes.replace(ThreadId::Worker(worker as u32));
        self.0.stuck.fetch_add(1, Ordering::Relaxed);
        if self.0.env.lanes.abandoned() >= self.0.initial.div_ceil(2).max(2) {
            self.0.exhausted.notify_one();
        }
    }

    /// Runs jobs on a worker's thread until none is left for it.
    fn drain(&self, worker: usize, generation: u64, local: &mut ThreadLocal) {
        let (clock, state) = (&self.0.env.clock, &self.0.states[worker]);
        let scheduler = WorkerScheduler::new(self, worker, generation);
        loop {
            let now = clock.mono();
            let mut pool = self.0.pool.lock();
            let started = pool.start(worker, now);
            let due = started
                .as_ref()
                .map(|(.., wall)| now + Duration::from_millis(wall.ms));
            let call = pool.workers[worker].running.as_ref();
            let was_parked = call.is_some_and(|call| call.waits.was_parked());
            self.reschedule(pool, due, now);
            let Some((mut work, deadline, _)) = started else {
                return;
            };
            self.sample_cpu_time(worker, now);
            state.apply_unload(local);
            let isolates = local.get_or_insert_with(|| {
                Isolates::new(
                    self.0.limits,
                    state.clone(),
                    clock.clone(),
                    self.0.entropy.clone(),
                    self.0.bundles.clone(),
                    self.0.env.memory().open(Owner::Heaps, None),
                )
            });
            let scheduled = Scheduled::begin(scheduler.clone(), was_parked);
            let output = catch_unwind(AssertUnwindSafe(|| work(isolates, &deadline)));
            let read = scheduled.finish();
            let evaluated = Evaluated { work, output, read };
            if self.0.env.lanes.owes_wait() {
                return self.finish_after_wait(worker, generation, evaluated);
            }
            if !self.finish(worker, generation, local, evaluated) {
                return;
            }
        }
    }

    /// Responds to a call, or parks it. Returns false if its thread has been replaced.
    fn finish(
        &self,
        worker: usize,
        generation: u64,
        local: &mut ThreadLocal,
        evaluated: Evaluated,
    ) -> bool {
        let Evaluated { work, output, read } = evaluated;
        let now = self.0.env.clock.mono();
        let Some(mut call) = self.0.pool.lock().finish(worker, generation, now) else {
            return false;
        };
        if let Some(isolates) = local.get_mut::<Isolates>() {
            isolates.settle();
        }
        if output.is_err() {
            local.clear();
        }
        let result = match (call.interrupted.take(), output, read) {
            (None, Ok(Some(output)), _) => Ok(output),
            (None, Ok(None), Some(read)) => {
                self.requeue(call, work, read);
                return true;
            }
            (None, ..) => Err(Box::new(panicked())),
            (Some((_, mut problem)), ..) => {
                let stopped = self.0.states[worker].stopped.lock().take();
                if let Some(detail) = stopped.filter(|_| problem.code != code::TIMEOUT) {
                    problem.detail = format!("{detail}; nothing was written");
                }
                Err(problem)
            }
        };
        // It may hold a view, which must not outlive the response.
        drop(work);
        if let Some(done) = call.done {
            done(result);
        }
        true
    }

    /// Keeps a call on its worker while a simulated thread waits for the call's reads.
    fn finish_after_wait(&self, worker: usize, generation: u64, evaluated: Evaluated) {
        let (workers, scheduler) = (self.clone(), WorkerScheduler::new(self, worker, generation));
        scheduler.begin_wait(false, false);
        let rest = move |local: &mut ThreadLocal| {
            scheduler.end_wait();
            if workers.finish(worker, generation, local, evaluated) {
                workers.drain(worker, generation, local);
            }
        };
        let thread = ThreadId::Worker(worker as u32);
        if let Err(error) = self.0.env.lanes.submit(thread, Box::new(rest)) {
            self.0.env.tasks.fail(Fatal::new(error.to_string()));
        }
    }

    /// Queues a deferred call again. It starts once its read has ended.
    fn requeue(&self, call: Running, work: Evaluation, read: PendingRead) {
        let Some(done) = call.done else { return };
        let mut pool = self.0.pool.lock();
        if pool.closed {
            drop(pool);
            return done(Err(Box::new(stopping())));
        }
        let job = Job {
            id: call.id,
            wall: call.wall,
            deadline: call.deadline,
            penalised: call.penalised,
            waits: self.park(&mut pool, &call.waits, read),
            work,
            done,
        };
        pool.push(call.class, call.account, job);
        self.reschedule(pool, Some(call.deadline), self.0.env.clock.mono());
    }
}
