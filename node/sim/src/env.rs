//! The `Env` of one simulated process: turmoil's sockets, virtual time, a simulated disk, and
//! dedicated threads whose jobs take virtual time. Every frame is added to the audit.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use flower_runtime::config::ServeSettings;
use flower_runtime::env::{
    ByteStream, Clock, Env, External, Fut, Listener, Mono, Net, NoProbe, SeedTree, Tasks, ThreadId,
};
use flower_store::{Access, FileName, SimDisk};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use turmoil::net::{TcpListener, TcpStream};

use crate::{audit::Audit, audit::now, entropy::BEGINNING_S, threads::SimThreads};

/// Fault controls for a running host.
#[derive(Clone, Default)]
pub struct Controls(Arc<Settings>);

#[derive(Default)]
struct Settings {
    wall_ms: AtomicI64,
    slow: AtomicU64,
    slow_log: AtomicU64,
    sync_time: OnceLock<Duration>,
    /// The monotonic clock's reading at a true time, and its rate from then on.
    drift: Mutex<Option<Drift>>,
    stalled_until_ms: AtomicU64,
    stalled_threads: Mutex<BTreeMap<ThreadId, Duration>>,
    /// Hosts that refuse connections from this one.
    refusing: Mutex<std::collections::BTreeSet<String>>,
    /// Hosts to which this one's connections fail for good.
    barriers: Mutex<BTreeMap<String, Barrier>>,
    slow_file: OnceLock<SlowFile>,
    inline_operations: AtomicU64,
    resets: AtomicU64,
    serve: Mutex<ServeSettings>,
    external: OnceLock<Arc<dyn External>>,
}

/// What happens to the connections that one host opens to another. Those of the other host work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Barrier {
    /// Whether they fail at once, or nothing arrives.
    pub refuses: bool,
    /// Whether open connections go on, as behind a firewall that tracks them.
    pub spares_open: bool,
}

/// A file whose reads or writes each take `delay`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlowFile {
    /// The file.
    pub file: FileName,
    /// The direction.
    pub access: Access,
    /// The time of one operation.
    pub delay: Duration,
}

#[derive(Clone, Copy)]
struct Drift {
    since: Duration,
    read: Duration,
    permille: u64,
}

impl Drift {
    fn at(self, now: Duration) -> Duration {
        self.read
            + now
                .saturating_sub(self.since)
                .mul_f64(self.permille as f64 / 1_000.0)
    }
}

impl Controls {
    /// The settings that the host's next process starts from.
    pub(crate) fn serve(&self) -> std::sync::MutexGuard<'_, ServeSettings> {
        self.0.serve.lock().unwrap_or_else(PoisonError::into_inner)
    }
    /// Sets what the host's actions reach, before its first process starts.
    #[cfg(test)]
    pub(crate) fn set_external(&self, external: Arc<dyn External>) {
        self.0.external.get_or_init(|| external);
    }
    /// Makes `host` refuse or accept new connections from this host.
    pub fn set_refused_by(&self, host: &str, refused: bool) {
        let mut hosts = self
            .0
            .refusing
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if refused {
            hosts.insert(host.to_owned());
        } else {
            hosts.remove(host);
        }
    }
    fn is_refused_by(&self, address: &str) -> bool {
        let hosts = self
            .0
            .refusing
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        address
            .rsplit_once(':')
            .is_some_and(|(host, _)| hosts.contains(host))
    }
    /// Breaks this host's connections to `host` for good.
    pub fn set_barrier(&self, host: &str, barrier: Barrier) {
        let mut barriers = self
            .0
            .barriers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        barriers.insert(host.to_owned(), barrier);
    }
    fn barrier(&self, address: &str) -> Option<Barrier> {
        let barriers = self
            .0
            .barriers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        barriers.get(address.rsplit_once(':')?.0).copied()
    }
    /// Makes each flush of this host's log take this much longer, for good.
    pub fn set_sync_time(&self, time: Duration) {
        self.0.sync_time.get_or_init(|| time);
    }
    pub(crate) fn sync_time(&self, thread: ThreadId) -> Option<Duration> {
        (self.0.sync_time.get().copied()).filter(|_| thread == ThreadId::Log)
    }
    /// Makes a file of this host's `disk` slow for good.
    pub fn set_slow_file(&self, disk: &SimDisk, slow: SlowFile) {
        let slow = self.0.slow_file.get_or_init(|| slow);
        disk.set_slow_file(slow.file, slow.access);
    }
    pub(crate) fn add_inline_operations(&self, count: u32) {
        (self.0.inline_operations).fetch_add(count.into(), Ordering::Relaxed);
    }
    /// The operations on the slow file that no dedicated thread has made, since the last call.
    pub(crate) fn take_inline_operations(&self, disk: &SimDisk) -> u32 {
        self.0.inline_operations.swap(0, Ordering::Relaxed) as u32 + disk.take_slow_operations()
    }
    pub(crate) fn slow_file(&self) -> Option<SlowFile> {
        self.0.slow_file.get().copied()
    }
    /// Fails the next read on each of this host's open connections.
    pub fn reset_connections(&self) {
        self.0.resets.fetch_add(1, Ordering::Relaxed);
    }
    fn resets(&self) -> u64 {
        self.0.resets.load(Ordering::Relaxed)
    }
    /// Sets the monotonic clock's rate, in thousandths of the true rate.
    pub fn set_drift(&self, permille: u64) {
        let (since, read) = (now(), self.mono());
        let drift = Drift {
            since,
            read,
            permille,
        };
        *self.0.drift.lock().unwrap_or_else(PoisonError::into_inner) = Some(drift);
    }
    fn drift(&self) -> Option<Drift> {
        *self.0.drift.lock().unwrap_or_else(PoisonError::into_inner)
    }
    fn mono(&self) -> Duration {
        self.drift().map_or(now(), |drift| drift.at(now()))
    }
    /// Converts a wait on the monotonic clock to true time.
    pub fn truly(&self, wait: Duration) -> Duration {
        let permille = self.drift().map_or(1_000, |drift| drift.permille);
        match permille {
            1_000 => wait,
            permille => wait.saturating_mul(1_000) / permille as u32,
        }
    }
    /// Delays each job of the log thread by up to `ms`.
    pub fn set_slow_log(&self, ms: u64) {
        self.0.slow_log.store(ms, Ordering::Relaxed);
    }
    /// Sets the wall clock's offset.
    pub fn set_wall(&self, off_ms: i64) {
        self.0.wall_ms.store(off_ms, Ordering::Relaxed);
    }
    /// Delays each job of a dedicated thread by up to `ms`.
    pub fn set_slow(&self, ms: u64) {
        self.0.slow.store(ms, Ordering::Relaxed);
    }
    /// Keeps jobs from starting before `at`.
    pub fn stall_until(&self, at: Duration) {
        let ms = at.as_millis() as u64;
        self.0.stalled_until_ms.store(ms, Ordering::Relaxed);
    }
    /// Keeps one thread's jobs from starting before `at`, while the rest of the process runs.
    pub fn stall_thread_until(&self, thread: ThreadId, at: Duration) {
        self.stalled_threads().insert(thread, at);
    }
    fn stalled_threads(&self) -> std::sync::MutexGuard<'_, BTreeMap<ThreadId, Duration>> {
        let threads = self.0.stalled_threads.lock();
        threads.unwrap_or_else(PoisonError::into_inner)
    }
    pub(crate) fn slow_ms(&self, thread: ThreadId) -> u64 {
        let log = match thread {
            ThreadId::Log => self.0.slow_log.load(Ordering::Relaxed),
            _ => 0,
        };
        log.max(self.0.slow.load(Ordering::Relaxed))
    }
    pub(crate) fn thread_stalled(&self, thread: ThreadId) -> Duration {
        let until = self.stalled_threads().get(&thread).copied();
        let own = until.unwrap_or_default().saturating_sub(now());
        own.max(self.stalled())
    }
    pub(crate) fn stalled(&self) -> Duration {
        let until = self.0.stalled_until_ms.load(Ordering::Relaxed);
        Duration::from_millis(until).saturating_sub(now())
    }
}

/// The environment of a process on the host `name`, over a disk that outlives it. Call it inside
/// the simulated host, with different `seeds` at every start.
pub fn env(seeds: SeedTree, name: &str, disk: &SimDisk, audit: &Audit, controls: &Controls) -> Env {
    let name: Arc<str> = name.into();
    Env {
        clock: Arc::new(SimClock::new(controls)),
        net: Arc::new(SimNet {
            controls: controls.clone(),
            name: name.clone(),
            audit: audit.clone(),
        }),
        disk: Arc::new(disk.for_program()),
        lanes: Arc::new(SimThreads::new(&seeds, name, audit, controls).with_disk(disk)),
        tasks: Tasks::new(),
        probe: Arc::new(NoProbe),
        seeds,
    }
}

/// The monotonic clock starts at a nonzero reading.
const MONO_BEGINS: Duration = Duration::from_secs(1);

/// Simulated time, with the wall clock offset from the controls.
pub struct SimClock {
    controls: Controls,
}

impl SimClock {
    /// The clock of a host.
    pub fn new(controls: &Controls) -> Self {
        Self {
            controls: controls.clone(),
        }
    }
}

impl Clock for SimClock {
    fn wall_ms(&self) -> u64 {
        let true_ms = BEGINNING_S * 1_000 + now().as_millis() as u64;
        true_ms.saturating_add_signed(self.controls.0.wall_ms.load(Ordering::Relaxed))
    }
    fn mono(&self) -> Mono {
        Mono(MONO_BEGINS + self.controls.mono())
    }
    fn sleep_until(&self, at: Mono) -> Fut<'static, ()> {
        let wait = self.controls.truly(at - self.mono());
        let controls = self.controls.clone();
        Box::pin(async move {
            tokio::time::sleep(wait).await;
            // A paused process wakes only when it resumes.
            let stalled = controls.stalled();
            if !stalled.is_zero() {
                tokio::time::sleep(stalled).await;
            }
        })
    }
}

/// Turmoil's sockets.
#[derive(Clone)]
pub struct SimNet {
    controls: Controls,
    name: Arc<str>,
    audit: Audit,
}

impl SimNet {
    /// The sockets of the host `name`.
    pub fn new(name: &str, audit: &Audit) -> Self {
        Self::with_controls(name, audit, &Controls::default())
    }
    pub(crate) fn with_controls(name: &str, audit: &Audit, controls: &Controls) -> Self {
        Self {
            controls: controls.clone(),
            name: name.into(),
            audit: audit.clone(),
        }
    }
    fn audited(&self, stream: TcpStream, dialed: Option<String>) -> Box<dyn ByteStream> {
        Box::new(Audited {
            dialed,
            controls: self.controls.clone(),
            resets: self.controls.resets(),
            stream,
            name: self.name.clone(),
            audit: self.audit.clone(),
        })
    }
}

impl Net for SimNet {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = TcpListener::bind(at).await?;
            let net = self.clone();
            Ok(Box::new(SimListener { listener, net }) as Box<dyn Listener>)
        })
    }

    fn dial(&self, to: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>> {
        let to = to.to_owned();
        Box::pin(async move {
            let barrier = self.controls.barrier(&to);
            if self.controls.is_refused_by(&to) || barrier.is_some_and(|it| it.refuses) {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            if barrier.is_some() {
                std::future::pending::<()>().await;
            }
            Ok(self.audited(TcpStream::connect(to.clone()).await?, Some(to)))
        })
    }

    fn external(&self) -> Option<Arc<dyn External>> {
        self.controls.0.external.get().cloned()
    }
}

struct SimListener {
    listener: TcpListener,
    net: SimNet,
}

impl Listener for SimListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
    fn accept(&mut self) -> Fut<'_, io::Result<(Box<dyn ByteStream>, SocketAddr)>> {
        Box::pin(async {
            let (stream, from) = self.listener.accept().await?;
            Ok((self.net.audited(stream, None), from))
        })
    }
}

/// A stream whose written bytes are added to the audit.
struct Audited {
    controls: Controls,
    /// The number of resets before it was opened.
    resets: u64,
    stream: TcpStream,
    /// The other end's address, if this end opened the connection.
    dialed: Option<String>,
    name: Arc<str>,
    audit: Audit,
}

impl Audited {
    /// The result of any operation behind a barrier.
    fn barred<T>(&self) -> Option<Poll<io::Result<T>>> {
        let barrier = self.controls.barrier(self.dialed.as_ref()?)?;
        (!barrier.spares_open).then(|| match barrier.refuses {
            true => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            false => Poll::Pending,
        })
    }
}

impl AsyncRead for Audited {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.resets != self.controls.resets() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        if let Some(barred) = self.barred() {
            return barred;
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Audited {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.barred() {
            // The kernel takes the bytes, and they never arrive.
            Some(Poll::Pending) => return Poll::Ready(Ok(buf.len())),
            Some(refused) => return refused,
            None => {}
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        if let Poll::Ready(Ok(count)) = &written {
            self.audit.record("frame", &self.name, &buf[..*count]);
        }
        written
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
