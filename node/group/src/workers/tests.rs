//! Tests of time limits, stuck threads and queue limits on real worker threads.

use std::{sync::mpsc, time::Duration};

use flower_api::Revision;
use flower_engine::{data::view::MemoryView, deploy::plan_deployment};
use flower_runtime::env::{Clock, Fut, Job, RealClock, ThreadGone, ThreadId, Threads};
use flower_store::{Scheduler, SimDisk};
use tokio::sync::watch;

use super::*;

/// A call's time limit. Only skipping the clock reaches it.
const LIMIT: Duration = Duration::from_secs(1_000);

/// The real clock, plus the time that a test has skipped.
#[derive(Clone, Default)]
struct SkippingClock {
    real: Arc<RealClock>,
    skipped: watch::Sender<Duration>,
}

impl SkippingClock {
    fn skip(&self, time: Duration) {
        self.skipped.send_modify(|skipped| *skipped += time);
    }

    /// Skips time from within a job, and gives the supervisor a chance to interrupt it.
    fn spend(&self, time: Duration) {
        self.skip(time);
        std::thread::sleep(Duration::from_millis(50));
    }
}

impl Clock for SkippingClock {
    fn wall_ms(&self) -> u64 {
        self.real.wall_ms()
    }
    fn mono(&self) -> Mono {
        self.real.mono() + *self.skipped.borrow()
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        let (real, mut skipped) = (self.real.clone(), self.skipped.subscribe());
        Box::pin(async move {
            loop {
                let real_at = Mono(at.0.saturating_sub(*skipped.borrow_and_update()));
                tokio::select! {
                    () = real.sleep_until(real_at) => return,
                    Ok(()) = skipped.changed() => {}
                }
            }
        })
    }
}

/// Real threads that do not tell their CPU time, so that skipped time counts as work.
struct Untimed(Arc<dyn Threads>);

impl Threads for Untimed {
    fn submit(&self, thread: ThreadId, job: Job) -> Result<(), ThreadGone> {
        self.0.submit(thread, job)
    }
    fn retire(&self, thread: ThreadId) {
        self.0.retire(thread);
    }
    fn replace(&self, stuck: ThreadId) {
        self.0.replace(stuck);
    }
    fn abandoned(&self) -> usize {
        self.0.abandoned()
    }
}

fn workers(count: u32, queue: usize) -> (Workers, Env, SkippingClock) {
    let mut env = Env::real(Arc::new(SimDisk::new(1))).unwrap();
    env.lanes = Arc::new(Untimed(env.lanes));
    workers_in(env, count, queue)
}

fn workers_in(mut env: Env, count: u32, queue: usize) -> (Workers, Env, SkippingClock) {
    let clock = SkippingClock::default();
    env.clock = Arc::new(clock.clone());
    let limits = Limits {
        wall_ms: LIMIT.as_millis() as u64,
        ..Limits::default()
    };
    (Workers::new(&env, limits, count, queue), env, clock)
}

fn late(env: &Env) -> Mono {
    env.clock.mono() + 100 * LIMIT
}

fn spin_until_interrupted(deadline: &Deadline) {
    while !deadline.passed() {
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Starts a query that loads the bundle `hostile`, and ignores its deadline until the sender is
/// dropped. `bundle` is what its caller declares.
async fn start_unresponsive(
    workers: &Workers,
    env: &Env,
    bundle: Option<&'static str>,
) -> (
    tokio::task::JoinHandle<Result<(), Box<Problem>>>,
    mpsc::Sender<()>,
) {
    let (release, released) = mpsc::channel::<()>();
    let (begin, begun) = oneshot::channel();
    let job = move |isolates: &mut Isolates, _: &Deadline| {
        *isolates.state.bundle.lock() = Some("hostile".to_owned());
        begin.send(()).unwrap();
        let _ = released.recv();
    };
    let (workers, deadline) = (workers.clone(), late(env));
    let call =
        tokio::spawn(async move { workers.run(Purpose::Query, bundle, deadline, job).await });
    begun.await.unwrap();
    (call, release)
}

/// Makes one worker count as stuck. Its thread ends when the result is dropped.
async fn stick_worker(
    workers: &Workers,
    env: &Env,
    clock: &SkippingClock,
    bundle: Option<&'static str>,
) -> mpsc::Sender<()> {
    let stuck = workers.stuck();
    let (call, release) = start_unresponsive(workers, env, bundle).await;
    clock.skip(LIMIT);
    let problem = call.await.unwrap().unwrap_err();
    assert_eq!(problem.code, "budget", "answered at the limit");
    assert_eq!(workers.stuck(), stuck);
    clock.skip(10 * LIMIT);
    while workers.stuck() == stuck {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    release
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_stops_at_its_deadline_keeps_its_thread() {
    let (workers, env, clock) = workers(2, 8);
    let spin = move |_: &mut Isolates, deadline: &Deadline| {
        clock.skip(LIMIT);
        spin_until_interrupted(deadline);
    };
    let run = workers.run(Purpose::Query, None, late(&env), spin);
    let problem = run.await.unwrap_err();
    assert_eq!((problem.status, &problem.code[..]), (500, "budget"));
    assert_eq!(problem.setting.as_deref(), Some("FLOWER_LIMIT_WALL_MS"));
    let next = workers.run(Purpose::Query, None, late(&env), |_, _| 7);
    assert_eq!(next.await.unwrap(), 7);
    assert_eq!((workers.stuck(), env.lanes.abandoned()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loading_a_bundle_has_a_longer_limit_and_its_own_error() {
    let (workers, env, clock) = workers(2, 8);
    let begun = clock.mono();
    let spin = move |_: &mut Isolates, deadline: &Deadline| {
        clock.spend(9 * LIMIT);
        if !deadline.passed() {
            clock.skip(LIMIT);
        }
        spin_until_interrupted(deadline);
    };
    let problem = workers.load(late(&env), spin).await.unwrap_err();
    assert!(env.clock.mono() - begun >= 10 * LIMIT);
    assert_eq!((problem.status, &problem.code[..]), (422, "bad-bundle"));
    assert!(
        problem
            .detail
            .contains("loading the bundle took longer than 10000000 ms"),
        "{problem}"
    );
    assert_eq!(problem.setting.as_deref(), Some("FLOWER_LIMIT_WALL_MS"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_calls_time_begins_when_its_bundle_is_loaded() {
    let (workers, env, clock) = workers(2, 8);
    // The job loads for longer than a call's limit, and then runs for `time`.
    let job = |time: Duration| {
        let clock = clock.clone();
        move |isolates: &mut Isolates, deadline: &Deadline| {
            isolates.loading(|| clock.spend(2 * LIMIT));
            clock.spend(time);
            if time >= LIMIT {
                spin_until_interrupted(deadline);
            }
            deadline.passed()
        }
    };
    let interrupted = workers.run(Purpose::Query, None, late(&env), job(LIMIT / 2));
    assert_eq!(
        interrupted.await,
        Ok(false),
        "the call must not be interrupted"
    );
    let problem = workers.run(Purpose::Query, None, late(&env), job(LIMIT));
    assert_eq!(
        problem.await.unwrap_err().code,
        "budget",
        "loading does not extend the call's limit"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_thread_is_replaced_and_its_bundle_gets_one_worker() {
    let (workers, env, clock) = workers(3, 8);
    let _stuck = stick_worker(&workers, &env, &clock, Some("hostile")).await;
    assert_eq!(env.lanes.abandoned(), 1);
    // Both query workers run other bundles, but the hostile bundle gets one call at a time.
    let (first, release) = start_unresponsive(&workers, &env, Some("hostile")).await;
    assert!(workers.0.pool.lock().runs_penalised());
    let soon = env.clock.mono() + Duration::from_millis(50);
    let second = workers.run(Purpose::Query, Some("hostile"), soon, |_, _| ());
    let problem = second.await.unwrap_err();
    assert_eq!((problem.status, &problem.code[..]), (504, "timeout"));
    assert_eq!(problem.setting.as_deref(), Some("FLOWER_WORKERS"));
    let other = workers.run(Purpose::Query, Some("good"), late(&env), |_, _| 1);
    assert_eq!(other.await.unwrap(), 1);
    drop(release);
    first.await.unwrap().unwrap();
    clock.skip(LIMIT);
    let _later = start_unresponsive(&workers, &env, Some("hostile")).await;
    assert!(!workers.0.pool.lock().runs_penalised(), "the penalty ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_when_half_of_the_workers_are_stuck() {
    let (workers, env, clock) = workers(3, 8);
    let _first = stick_worker(&workers, &env, &clock, None).await;
    let _second = stick_worker(&workers, &env, &clock, None).await;
    workers.exhausted().await;
    assert_eq!(workers.stuck(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_is_bounded_and_a_panic_costs_only_its_call() {
    let (workers, env, _) = workers(2, 0);
    let (busy, release) = start_unresponsive(&workers, &env, None).await;
    let end = late(&env);
    let crowd = workers.run(Purpose::Query, None, end, |_, _| ()).await;
    let problem = crowd.unwrap_err();
    assert_eq!((problem.status, &problem.code[..]), (429, "overloaded"));
    // Mutations have a worker of their own.
    let mutation = workers.run(Purpose::Mutation, None, end, |_, _| 2).await;
    assert_eq!(mutation.unwrap(), 2);
    let panics = workers.run(Purpose::Mutation, None, end, |_, _| -> () {
        panic!("on purpose")
    });
    assert_eq!(panics.await.unwrap_err().code, "internal");
    let after = workers.run(Purpose::Mutation, None, end, |_, _| 3).await;
    assert_eq!(after.unwrap(), 3);
    drop(release);
    busy.await.unwrap().unwrap();
}

#[tokio::test]
async fn an_action_thread_can_get_its_first_step_from_another() {
    let (workers, env, clock) = workers(1, 1);
    let threads = ActionWorkers::new(&workers);
    let request = |function| StepRequest {
        ticket: Ticket {
            account: Account::default(),
            function,
            placement: Placement::Anywhere,
        },
        threads: 2,
        heaps_bytes: 0,
        deadline: late(&env),
        scope: LogScope::default(),
    };
    let ((started, has_started), (release, released)) = (oneshot::channel(), mpsc::channel());
    let (reached, has_reached) = mpsc::channel();
    let mut first = Box::pin(threads.run(request(1), move |_, _, _| {
        started.send(()).unwrap();
        released.recv().unwrap()
    }));
    tokio::select! {
        _ = &mut first => panic!("the step did not wait"),
        _ = has_started => {}
    }
    let mut second = Box::pin(threads.run(request(1), move |_, _, _| reached.send(()).unwrap()));
    let mut other = Box::pin(threads.run(request(2), |_, on, _| on.thread));
    assert!(futures::poll!(&mut second).is_pending());
    assert!(futures::poll!(&mut other).is_pending());
    // The runtime is blocked, so the first thread dispatches both waiting steps.
    clock.skip(Duration::from_secs(1));
    release.send(()).unwrap();
    has_reached.recv().unwrap();
    assert_eq!(other.await.unwrap(), 1);
    assert!(first.await.is_ok() && second.await.is_ok());
}

#[tokio::test]
async fn only_an_idle_extra_worker_unloads_a_running_bundle() {
    let (workers, env, clock) = workers(3, 2);
    let mut view = MemoryView::default();
    let planned = plan_deployment(&view, "", Default::default(), None, Revision(1)).unwrap();
    view.apply(&planned.patch);
    let shared = Arc::new((view, planned.hash, std::sync::Barrier::new(2)));
    let load = || {
        let shared = shared.clone();
        workers.run(Purpose::Query, None, late(&env), move |isolates, _| {
            let (view, hash, both_started) = &*shared;
            both_started.wait();
            isolates.warm(view, hash).unwrap();
        })
    };
    tokio::try_join!(load(), load()).unwrap();
    let heaps = async || {
        for worker in 0..3 {
            env.run_on(ThreadId::Worker(worker), || ()).await.unwrap();
        }
        workers.heaps()
    };

    assert_eq!(heaps().await, 2);
    assert!(!workers.unload_idle(LIMIT));
    clock.skip(LIMIT);
    assert!(workers.unload_idle(LIMIT));
    workers.unload_replaced();
    assert_eq!(heaps().await, 1);

    workers.bundles().set_replacement_test(Box::new(|_| true));
    assert!(workers.bundles().sweep());
    workers.unload_replaced();
    assert_eq!(heaps().await, 0);
    assert!(!workers.bundles().sweep());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_for_the_disk_count_toward_the_deadline_but_not_the_time_limit() {
    let (workers, env, clock) = workers(2, 8);
    // The job waits for the disk, and then runs for `time`.
    let job = |wait: Duration, time: Duration| {
        let (clock, disk) = (
            clock.clone(),
            disk_waits::WorkerScheduler::new(&workers, 1, 0),
        );
        move |_: &mut Isolates, deadline: &Deadline| {
            disk.begin_wait(false, false);
            clock.spend(wait);
            disk.end_wait();
            clock.spend(time);
            if time >= LIMIT || wait > 5 * LIMIT {
                spin_until_interrupted(deadline);
            }
        }
    };
    let run = |wait, time| {
        let deadline = env.clock.mono() + 5 * LIMIT;
        workers.run(Purpose::Query, None, deadline, job(wait, time))
    };
    assert_eq!(run(3 * LIMIT, LIMIT / 2).await, Ok(()));
    let late = run(6 * LIMIT, Duration::ZERO).await.unwrap_err();
    assert_eq!((&late.code[..], late.retryable), ("timeout", true));
    assert!(late.detail.contains("waiting for the disk"), "{late}");
    assert_eq!(run(3 * LIMIT, LIMIT).await.unwrap_err().code, "budget");
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_sleeps_is_neither_over_its_budget_nor_stuck() {
    let (workers, env, clock) = workers_in(Env::real(Arc::new(SimDisk::new(1))).unwrap(), 2, 8);
    let (call, release) = start_unresponsive(&workers, &env, None).await;
    clock.spend(50 * LIMIT);
    drop(release);
    assert_eq!(call.await.unwrap(), Ok(()));

    let (call, _release) = start_unresponsive(&workers, &env, None).await;
    while !call.is_finished() {
        clock.spend(200 * LIMIT);
    }
    assert_eq!(call.await.unwrap().unwrap_err().code, "timeout");
    (0..3).for_each(|_| clock.spend(200 * LIMIT));
    assert_eq!(workers.stuck(), 0);
}
