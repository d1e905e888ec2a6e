//! Simulated dedicated threads. A job waits for a random latency in virtual time and then
//! runs inline, so timeouts can fire during a flush or an install. Jobs of one thread keep their
//! order. A job cannot block, so its thread waits afterwards for the job's operations on a slow file.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_runtime::env::{Job, SeedTree, ThreadGone, ThreadId, ThreadLocal, Threads};
use flower_store::{Access, Disk, FileName, SimDisk};
use rand::{RngExt, rngs::StdRng};
use tokio::sync::mpsc;

use crate::{audit::Audit, env::Controls};

thread_local! {
    /// State that the simulated threads keep between jobs. It need not be `Send`.
    static LOCALS: RefCell<BTreeMap<(u64, ThreadId), ThreadLocal>> = const { RefCell::new(BTreeMap::new()) };
}

/// Distinguishes the simulated processes on one thread.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// The threads of one simulated process.
pub struct SimThreads {
    process: u64,
    rng: Arc<Mutex<StdRng>>,
    threads: Mutex<BTreeMap<ThreadId, mpsc::UnboundedSender<Job>>>,
    name: Arc<str>,
    audit: Audit,
    controls: Controls,
    disk: Option<SimDisk>,
    /// The threads that wait for a slow file, and those among them that have been replaced.
    waiting: Arc<Mutex<BTreeMap<ThreadId, bool>>>,
}

/// A job's latency: usually at most 4 ms, depending on the thread. 2% of jobs take up to 400 ms, as
/// on a shared disk.
fn latency_ms(thread: ThreadId, rng: &mut StdRng) -> u64 {
    let usual = match thread {
        ThreadId::Log | ThreadId::Files => 0..=3,
        ThreadId::State => 0..=1,
        ThreadId::Image | ThreadId::Archive | ThreadId::Backup => 0..=4,
        ThreadId::Worker(_) => 0..=2,
    };
    match rng.random_range(0..1_000) {
        0..2 => rng.random_range(100..=400),
        2..20 => rng.random_range(5..=40),
        _ => rng.random_range(usual),
    }
}

impl SimThreads {
    /// Threads whose latencies derive from `seeds`. Needs a current-thread tokio runtime.
    pub fn new(seeds: &SeedTree, name: Arc<str>, audit: &Audit, controls: &Controls) -> Self {
        Self {
            process: NEXT.fetch_add(1, Ordering::Relaxed),
            rng: Arc::new(Mutex::new(seeds.child("lanes").rng())),
            threads: Mutex::default(),
            name,
            audit: audit.clone(),
            controls: controls.clone(),
            disk: None,
            waiting: Arc::default(),
        }
    }

    /// Makes the threads wait for the slow file of this disk, once it has one.
    pub(crate) fn with_disk(mut self, disk: &SimDisk) -> Self {
        self.disk = Some(disk.clone());
        self
    }

    fn start(&self, thread: ThreadId) -> mpsc::UnboundedSender<Job> {
        let (send, mut jobs) = mpsc::unbounded_channel::<Job>();
        let (process, rng) = (self.process, self.rng.clone());
        let (name, audit, controls) =
            (self.name.clone(), self.audit.clone(), self.controls.clone());
        let (disk, waiting) = (self.disk.clone(), self.waiting.clone());
        tokio::spawn(async move {
            while let Some(job) = jobs.recv().await {
                let mut ms = {
                    let mut rng = rng.lock().unwrap_or_else(PoisonError::into_inner);
                    let slow = controls.slow_ms(thread);
                    latency_ms(thread, &mut rng) + rng.random_range(0..=slow)
                };
                ms += controls.thread_stalled(thread).as_millis() as u64;
                if ms > 0 {
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                if let Some(time) = controls.sync_time(thread) {
                    let io = disk.as_ref().and_then(Disk::pending_io);
                    let _pending = io.map(|io| io.begin(FileName::Journal, Access::Write));
                    let percent = lock(&rng).random_range(50..=150);
                    tokio::time::sleep(time * percent / 100).await;
                }
                let slow = disk.as_ref().zip(controls.slow_file());
                if let Some((disk, _)) = slow {
                    // These were made outside any job, and so have held up the whole process.
                    controls.add_inline_operations(disk.take_slow_operations());
                }
                run((process, thread), job);
                audit.record("job", &name, thread.to_string().as_bytes());
                let Some((disk, slow)) = slow else { continue };
                for _ in 0..disk.take_slow_operations() {
                    lock(&waiting).entry(thread).or_default();
                    let _pending = disk.pending_io().map(|io| io.begin(slow.file, slow.access));
                    tokio::time::sleep(slow.delay).await;
                }
                lock(&waiting).remove(&thread);
            }
        });
        send
    }
}

impl Threads for SimThreads {
    fn submit(&self, thread: ThreadId, job: Job) -> Result<(), ThreadGone> {
        let mut threads = self.threads.lock().unwrap_or_else(PoisonError::into_inner);
        let send = threads.entry(thread).or_insert_with(|| self.start(thread));
        send.send(job).map_err(|_| ThreadGone(thread))
    }

    fn owes_wait(&self) -> bool {
        self.disk
            .as_ref()
            .is_some_and(|disk| disk.slow_operations() > 0)
    }

    /// The thread's state is dropped as in production. Its queued jobs go on waiting.
    fn replace(&self, stuck: ThreadId) {
        LOCALS.with_borrow_mut(|all| all.remove(&(self.process, stuck)));
        lock(&self.waiting)
            .entry(stuck)
            .and_modify(|is_replaced| *is_replaced = true);
    }

    fn abandoned(&self) -> usize {
        lock(&self.waiting)
            .values()
            .filter(|is_replaced| **is_replaced)
            .count()
    }
}

fn run(thread: (u64, ThreadId), job: Job) {
    let mut local = LOCALS
        .with_borrow_mut(|all| all.remove(&thread))
        .unwrap_or_default();
    job(&mut local);
    LOCALS.with_borrow_mut(|all| all.insert(thread, local));
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for SimThreads {
    fn drop(&mut self) {
        let kept: Vec<_> = LOCALS.with_borrow_mut(|all| {
            let mine: Vec<_> = all
                .keys()
                .filter(|(process, _)| *process == self.process)
                .copied()
                .collect();
            mine.into_iter()
                .filter_map(|key| all.remove(&key))
                .collect()
        });
        drop(kept);
    }
}
