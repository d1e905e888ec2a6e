//! The operating system's clock, sockets and threads. No other library code may use them directly.

mod bind;
mod kernel_thread;
mod runtime_threads;

use std::{
    collections::{HashMap, VecDeque},
    io,
    net::SocketAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use flower_store::CallScope;
use parking_lot::{Condvar, Mutex};
use tokio::net::{TcpListener, TcpStream};

use self::kernel_thread::KernelThread;
use super::{
    ByteStream, Clock, Fut, Job, Listener, Mono, Net, ThreadGone, ThreadId, ThreadLocal, Threads,
};

/// The longest that a broadcast blocks the threads of a runtime.
const BROADCAST_WAIT: Duration = Duration::from_millis(5);

/// The system's clocks.
pub struct RealClock {
    start: tokio::time::Instant,
}

impl RealClock {
    /// A clock whose monotonic time begins a second ago, so that no point is zero.
    pub fn new() -> Self {
        let now = tokio::time::Instant::now();
        Self {
            start: now.checked_sub(Duration::from_secs(1)).unwrap_or(now),
        }
    }
}

impl Default for RealClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for RealClock {
    fn wall_ms(&self) -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
    }
    fn mono(&self) -> Mono {
        Mono(self.start.elapsed())
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        // A deadline too far to represent is never reached.
        match self.start.checked_add(at.0) {
            Some(instant) => Box::pin(tokio::time::sleep_until(instant)),
            None => Box::pin(std::future::pending()),
        }
    }
}

/// The system's sockets.
pub struct RealNet;

impl Net for RealNet {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = bind::bind(at)?;
            Ok(Box::new(RealListener(listener)) as Box<dyn Listener>)
        })
    }
    fn dial(&self, to: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>> {
        let to = to.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(to).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn ByteStream>)
        })
    }
}

/// The kernel would buffer megabytes for each slow client, and charge them to the cgroup. This keeps
/// them in the node, which accounts for them. It does not limit the data in flight.
#[cfg(target_os = "linux")]
fn limit_unsent(stream: &TcpStream) {
    // Some sandboxes lack the option.
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(32 << 10);
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent(_: &TcpStream) {}

struct RealListener(TcpListener);

impl Listener for RealListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
    fn accept(&mut self) -> Fut<'_, io::Result<(Box<dyn ByteStream>, SocketAddr)>> {
        Box::pin(async {
            let (stream, mut from) = self.0.accept().await?;
            // A dual-stack socket reports IPv4 peers as `::ffff:a.b.c.d`.
            from.set_ip(from.ip().to_canonical());
            stream.set_nodelay(true)?;
            limit_unsent(&stream);
            Ok((Box::new(stream) as Box<dyn ByteStream>, from))
        })
    }
}

/// Real threads, each started by its first job. All exit when this is dropped.
pub struct RealThreads {
    lanes: Mutex<HashMap<ThreadId, Arc<DedicatedThread>>>,
    abandoned: Arc<AtomicUsize>,
}

struct DedicatedThread {
    id: ThreadId,
    state: Mutex<ThreadState>,
    wake: Condvar,
    abandoned: Arc<AtomicUsize>,
}

#[derive(Default)]
struct ThreadState {
    jobs: VecDeque<Job>,
    /// Counts replacements: a thread of an older generation takes no more jobs.
    generation: u64,
    busy: bool,
    closed: bool,
    /// The thread of the current generation, once it runs.
    kernel: Option<KernelThread>,
}

impl RealThreads {
    /// Creates the set without starting any thread.
    pub fn new() -> Self {
        Self {
            lanes: Mutex::new(HashMap::new()),
            abandoned: Arc::new(AtomicUsize::new(0)),
        }
    }
}

impl RealThreads {
    fn kernel_thread(&self, id: ThreadId) -> Option<KernelThread> {
        let thread = self.lanes.lock().get(&id)?.clone();
        thread.state.lock().kernel
    }
}

impl Default for RealThreads {
    fn default() -> Self {
        Self::new()
    }
}

impl Threads for RealThreads {
    fn submit(&self, id: ThreadId, job: Job) -> Result<(), ThreadGone> {
        let mut threads = self.lanes.lock();
        let thread = match threads.get(&id) {
            Some(thread) => thread.clone(),
            None => {
                let thread = Arc::new(DedicatedThread {
                    id,
                    state: Mutex::default(),
                    wake: Condvar::new(),
                    abandoned: self.abandoned.clone(),
                });
                start(&thread, 0)?;
                threads.insert(id, thread.clone());
                thread
            }
        };
        drop(threads);
        let mut state = thread.state.lock();
        if state.closed {
            return Err(ThreadGone(id));
        }
        state.jobs.push_back(job);
        drop(state);
        thread.wake.notify_one();
        Ok(())
    }

    fn broadcast(&self, job: fn()) {
        let started = Vec::from_iter(self.lanes.lock().keys().copied());
        for thread in started {
            // A thread that has exited has nothing left to do.
            let _ = self.submit(thread, Box::new(move |_| job()));
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime_threads::run_on_each(&runtime, BROADCAST_WAIT, job);
        }
    }

    fn retire(&self, id: ThreadId) {
        if let Some(thread) = self.lanes.lock().remove(&id) {
            thread.state.lock().closed = true;
            thread.wake.notify_all();
        }
    }

    fn cpu_time(&self, thread: ThreadId) -> Option<Duration> {
        self.kernel_thread(thread)?.cpu_time()
    }

    fn is_runnable(&self, thread: ThreadId) -> bool {
        (self.kernel_thread(thread)).is_some_and(KernelThread::is_runnable)
    }

    fn replace(&self, stuck: ThreadId) {
        let Some(thread) = self.lanes.lock().get(&stuck).cloned() else {
            return;
        };
        let mut state = thread.state.lock();
        state.generation += 1;
        if state.busy {
            self.abandoned.fetch_add(1, Ordering::Relaxed);
        }
        state.busy = false;
        let generation = state.generation;
        thread.wake.notify_all();
        drop(state);
        if start(&thread, generation).is_err() {
            thread.state.lock().closed = true;
        }
    }

    fn abandoned(&self) -> usize {
        self.abandoned.load(Ordering::Relaxed)
    }
}

impl Drop for RealThreads {
    fn drop(&mut self) {
        for thread in self.lanes.lock().values() {
            thread.state.lock().closed = true;
            thread.wake.notify_all();
        }
    }
}

fn start(thread: &Arc<DedicatedThread>, generation: u64) -> Result<(), ThreadGone> {
    let id = thread.id;
    let thread = thread.clone();
    std::thread::Builder::new()
        .name(format!("flower-{id}"))
        .stack_size(2 << 20)
        .spawn(move || run(&thread, generation))
        .map(drop)
        .map_err(|error| {
            error!(lane = %id, %error, "cannot start a thread");
            ThreadGone(id)
        })
}

fn run(thread: &DedicatedThread, generation: u64) {
    thread.state.lock().kernel = KernelThread::current();
    let mut local = ThreadLocal::default();
    let _calls = matches!(thread.id, ThreadId::Worker(_)).then(CallScope::enter);
    while let Some(job) = next(thread, generation) {
        if catch_unwind(AssertUnwindSafe(|| job(&mut local))).is_err() {
            error!(lane = %thread.id, "a job panicked");
            local.clear();
        }
        let mut state = thread.state.lock();
        if state.generation == generation {
            state.busy = false;
        } else {
            thread.abandoned.fetch_sub(1, Ordering::Relaxed);
            return;
        }
    }
}

/// The next job; `None` when the thread must end. Jobs queued before a close still run.
fn next(thread: &DedicatedThread, generation: u64) -> Option<Job> {
    let mut state = thread.state.lock();
    loop {
        if state.generation != generation {
            return None;
        }
        if let Some(job) = state.jobs.pop_front() {
            state.busy = true;
            return Some(job);
        }
        if state.closed {
            return None;
        }
        thread.wake.wait(&mut state);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn jobs_run_in_order_across_a_panic_and_a_thread_replacement() {
        let threads = RealThreads::new();
        let (sender, receiver) = mpsc::channel();
        let (release, stuck) = mpsc::channel::<()>();
        let say = |n: u32| {
            let sender = sender.clone();
            Box::new(move |local: &mut ThreadLocal| {
                let count = local.get_or_insert_with(|| 0_u32);
                *count += 1;
                sender.send((n, *count)).unwrap();
            })
        };
        let thread = ThreadId::Worker(1);
        threads.submit(thread, say(1)).unwrap();
        threads
            .submit(thread, Box::new(|_| panic!("on purpose")))
            .unwrap();
        threads.submit(thread, say(2)).unwrap();
        assert_eq!(receiver.recv().unwrap(), (1, 1));
        assert_eq!(
            receiver.recv().unwrap(),
            (2, 1),
            "a panic drops the thread-local state"
        );
        let (begin, begun) = mpsc::channel();
        let job = move |_: &mut ThreadLocal| {
            begin.send(()).unwrap();
            let _ = stuck.recv();
        };
        threads.submit(thread, Box::new(job)).unwrap();
        threads.submit(thread, say(3)).unwrap();
        begun.recv().unwrap();
        threads.replace(thread);
        assert_eq!(threads.abandoned(), 1);
        assert_eq!(receiver.recv().unwrap(), (3, 1), "on a new thread");
        release.send(()).unwrap();
        while threads.abandoned() > 0 {
            std::thread::yield_now();
        }
    }
}
