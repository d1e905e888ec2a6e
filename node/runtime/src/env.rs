//! The node's environment: clock, randomness, network, disk, threads, tasks, and the services and
//! variables that actions use.
//!
//! The rest of the crate must use these instead of the ambient equivalents, so that a whole node
//! can run in deterministic simulation. `real` has the production implementations, and `flower-sim`
//! the simulated ones.

mod external;
mod memory;
mod probe;
mod real;
mod resolver;
mod seeds;
mod tasks;
mod threads;
pub mod tls;

use std::{
    fmt,
    future::Future,
    io,
    net::SocketAddr,
    ops::{Add, Sub},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use flower_store::Disk;
use tokio::io::{AsyncRead, AsyncWrite};

pub use external::{External, RequestBody, ResponseBody, VariableValues, parse_dotenv};
pub use probe::{NoProbe, Probe};
pub use real::{RealClock, RealNet, RealThreads};
pub use seeds::SeedTree;
pub use tasks::{Fatal, Tasks};
pub use threads::{Job, ThreadGone, ThreadId, ThreadLocal, Threads};

/// A boxed future that can cross threads.
pub type Fut<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A node's interfaces to the outside world. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness. Each component derives its own child seed.
    pub seeds: SeedTree,
    /// Sockets.
    pub net: Arc<dyn Net>,
    /// The data directory.
    pub disk: Arc<dyn Disk>,
    /// Dedicated threads for blocking work.
    pub lanes: Arc<dyn Threads>,
    /// Task spawning and shutdown.
    pub tasks: Tasks,
    /// Receives events for metrics.
    pub probe: Arc<dyn Probe>,
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Env")
    }
}

impl Env {
    /// The production environment for the given data directory.
    ///
    /// # Errors
    /// When the operating system provides no randomness.
    pub fn real(disk: Arc<dyn Disk>) -> io::Result<Self> {
        Ok(Self {
            clock: Arc::new(RealClock::new()),
            seeds: SeedTree::from_os()?,
            net: Arc::new(resolver::ResolvingNet::system()),
            disk,
            lanes: Arc::new(RealThreads::new()),
            tasks: Tasks::new(),
            probe: Arc::new(NoProbe),
        })
    }

    /// Waits for `duration`.
    pub fn sleep(&self, duration: Duration) -> Fut<'static, ()> {
        self.clock.sleep_until(self.clock.mono() + duration)
    }

    /// Waits for the next multiple of `period`, so that periodic tasks share their wake-ups.
    pub fn tick(&self, period: Duration) -> Fut<'static, ()> {
        let (now, period) = (self.clock.mono().ms(), (period.as_millis() as u64).max(1));
        let next = (now + 1).next_multiple_of(period);
        self.clock.sleep_until(Mono(Duration::from_millis(next)))
    }

    /// Awaits `future`; `None` if `deadline` passes first.
    pub async fn until<F: Future>(&self, deadline: Mono, future: F) -> Option<F::Output> {
        until(&*self.clock, deadline, future).await
    }

    /// Awaits `future`; `None` if it takes longer than `limit`.
    pub async fn within<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        self.until(self.clock.mono() + limit, future).await
    }

    /// Pauses background work whose read has hit damage. Any other failed read is fatal.
    pub async fn pause_after(&self, error: flower_engine::ViewError) -> Result<(), Fatal> {
        const PAUSE: Duration = Duration::from_secs(10);
        self.tasks.tolerate(&error)?;
        warn!(%error, "background work is paused");
        self.within(PAUSE, self.tasks.stopping()).await;
        Ok(())
    }

    /// Runs `work` on a dedicated thread and waits for its result.
    ///
    /// # Errors
    /// `ThreadGone` if the thread has been shut down or the job panicked.
    pub async fn run_on<T: Send + 'static>(
        &self,
        thread: ThreadId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ThreadGone> {
        let (done, result) = tokio::sync::oneshot::channel();
        self.lanes.submit(
            thread,
            Box::new(move |_: &mut ThreadLocal| {
                let _ = done.send(work());
            }),
        )?;
        result.await.map_err(|_| ThreadGone(thread))
    }
}

/// Awaits `future`; `None` if `clock` reaches `deadline` first.
pub async fn until<F: Future>(clock: &dyn Clock, deadline: Mono, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        // Created lazily: most futures are ready at once.
        () = async { clock.sleep_until(deadline).await } => None,
    }
}

/// A monotonic instant: the time since an arbitrary point before the node started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(pub Duration);

impl Mono {
    /// Milliseconds, for the engine's state machines.
    pub fn ms(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }
}

impl Add<Duration> for Mono {
    type Output = Self;
    fn add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(by))
    }
}

impl Sub for Mono {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// Wall and monotonic time.
pub trait Clock: Send + Sync {
    /// Wall clock, milliseconds since 1970. May jump.
    fn wall_ms(&self) -> u64;
    /// Monotonic clock.
    fn mono(&self) -> Mono;
    /// Resolves when the monotonic clock has reached `at`.
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()>;
    /// Resolves when a test has moved the wall clock from `from_ms`. Other clocks never resolve.
    fn stepped(&self, _from_ms: u64) -> Fut<'static, ()> {
        Box::pin(std::future::pending())
    }
}

/// A bidirectional byte stream.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> ByteStream for T {}

/// Sockets. Every stream has TCP_NODELAY on.
pub trait Net: Send + Sync {
    /// Listens on `at` (port 0: any free one).
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>>;
    /// Connects to `host:port`. Has no time limit of its own.
    fn dial(&self, to: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>>;
    /// Resolves `host:port` in the background, so that dialing it survives a later DNS outage.
    /// Networks without DNS have nothing to do.
    fn prefetch(&self, _to: &str) {}
    /// Whether `host:port` is known to lead to a listener bound to `at` on this host. Makes no
    /// connection.
    fn leads_to(&self, to: &str, at: SocketAddr) -> Fut<'_, bool> {
        Box::pin(std::future::ready(to.parse() == Ok(at)))
    }
    /// The TLS layer, if this network has one.
    fn tls(&self) -> Option<&tls::Tls> {
        None
    }
    /// What actions reach through this network, if not the host's own network and files.
    fn external(&self) -> Option<Arc<dyn External>> {
        None
    }
}

/// Accepts connections.
pub trait Listener: Send + Sync {
    /// The bound address.
    ///
    /// # Errors
    /// When the operating system cannot report it.
    fn local_addr(&self) -> io::Result<SocketAddr>;
    /// The next connection and its remote address.
    fn accept(&mut self) -> Fut<'_, io::Result<(Box<dyn ByteStream>, SocketAddr)>>;
}
