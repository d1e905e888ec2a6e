//! Dedicated threads for blocking work. Each runs its jobs one at a time, in order.

use std::{any::Any, fmt};

/// Identifies a dedicated thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ThreadId {
    /// The only writer of the log and the vote.
    Log,
    /// Commits applied entries and installs snapshots.
    State,
    /// Bulk disk work: snapshot transfers and checkpoints.
    Image,
    /// Small files and other brief disk work that must not wait behind the writers.
    Files,
    /// A JavaScript worker.
    Worker(u32),
    /// Reads and compresses the log for the backup archive.
    Archive,
    /// Backup snapshots, drills and restores, which must not delay log archiving.
    Backup,
}

impl ThreadId {
    // Their numbers are above those of the threads that run JavaScript.
    /// Hashes passwords.
    pub const PASSWORDS: Self = Self::Worker(200);
    /// Waits for the pages of parked calls.
    pub const DISK_WAITS: Self = Self::Worker(201);
}

impl fmt::Display for ThreadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log => f.write_str("log"),
            Self::State => f.write_str("state"),
            Self::Image => f.write_str("image"),
            Self::Files => f.write_str("files"),
            Self::Archive => f.write_str("archive"),
            Self::Backup => f.write_str("backup"),
            Self::Worker(n) => write!(f, "worker-{n}"),
        }
    }
}

/// The thread has been shut down, or the job panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("thread '{0}' has stopped or its job panicked")]
pub struct ThreadGone(pub ThreadId);

/// Thread-local state kept between jobs, so it need not be `Send`. It is dropped when a job panics
/// or the thread is replaced.
#[derive(Default)]
pub struct ThreadLocal(Option<Box<dyn Any>>);

impl ThreadLocal {
    /// The stored value, created with `make` if there is none of this type.
    ///
    /// # Panics
    /// Never: the type was just checked.
    pub fn get_or_insert_with<T: 'static>(&mut self, make: impl FnOnce() -> T) -> &mut T {
        if !self.0.as_ref().is_some_and(|kept| kept.is::<T>()) {
            self.0 = Some(Box::new(make()));
        }
        self.0
            .as_mut()
            .and_then(|kept| kept.downcast_mut())
            .expect("just checked or made")
    }

    /// The thread's value, if it has one of this type.
    pub fn get_mut<T: 'static>(&mut self) -> Option<&mut T> {
        self.0.as_mut()?.downcast_mut()
    }

    /// Drops the stored value.
    pub fn clear(&mut self) {
        self.0 = None;
    }
}

/// A job for a dedicated thread.
pub type Job = Box<dyn FnOnce(&mut ThreadLocal) + Send>;

/// The dedicated threads. Each starts with its first job.
pub trait Threads: Send + Sync {
    /// Queues a job. The queue is unbounded, so callers must limit what they submit.
    ///
    /// # Errors
    /// `ThreadGone` after `close`.
    fn submit(&self, thread: ThreadId, job: Job) -> Result<(), ThreadGone>;

    /// Queues `job` on every dedicated thread that has been started, and on the threads of the
    /// caller's runtime.
    fn broadcast(&self, _job: fn()) {}

    /// Lets a thread exit after its queued jobs. A later job starts a new one.
    fn retire(&self, _thread: ThreadId) {}

    /// Whether the current job has yet to wait for a read that it has made. Only a simulated thread,
    /// which cannot block, waits after its job.
    fn owes_wait(&self) -> bool {
        false
    }

    /// The CPU time that a thread has used, if the system tells.
    fn cpu_time(&self, _thread: ThreadId) -> Option<std::time::Duration> {
        None
    }

    /// Whether a thread is known to be running or waiting for a CPU, and so not for the disk.
    fn is_runnable(&self, _thread: ThreadId) -> bool {
        false
    }

    /// Abandons a thread that is stuck in a job, and runs the queued jobs in order on a new one.
    /// The old thread exits when its job returns.
    fn replace(&self, stuck: ThreadId);

    /// The number of abandoned threads that are still running.
    fn abandoned(&self) -> usize;
}
