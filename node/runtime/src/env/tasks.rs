//! Task spawning and shutdown. A node ends either on request or after a [`Fatal`] error. Only the
//! first fatal error is kept.

use std::{
    future::Future,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use flower_engine::ViewError;
use futures::{FutureExt, future::BoxFuture};
use tokio::{runtime::Handle, sync::watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::memory::Account;

/// An unrecoverable error. The process exits, and a restart recovers from the disk.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Fatal(pub Arc<str>);

impl Fatal {
    /// `why` tells a person what failed and what to do about it.
    pub fn new(why: impl Into<Arc<str>>) -> Self {
        Self(why.into())
    }
}

/// Spawns tasks and records fatal errors. Cheap to clone.
#[derive(Clone)]
pub struct Tasks {
    fatal: Arc<watch::Sender<Option<Fatal>>>,
    stop: CancellationToken,
    tracker: TaskTracker,
    /// The runtime for new tasks; by default, the caller's.
    home: Option<Handle>,
    consensus: Option<Handle>,
    /// The runtime for everything else, if Raft has its own.
    requests: Option<Handle>,
    /// Whether the state file is known to be damaged.
    damaged: Arc<AtomicBool>,
    /// Whether the node serves from a damaged state file, because no other member can.
    last_resort: Arc<AtomicBool>,
    /// The memory that all tasks share.
    pub(super) memory: Account,
}

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

impl Tasks {
    /// Creates an empty task set.
    pub fn new() -> Self {
        Self {
            fatal: Arc::new(watch::Sender::new(None)),
            stop: CancellationToken::new(),
            tracker: TaskTracker::new(),
            home: None,
            consensus: None,
            requests: None,
            damaged: Arc::default(),
            last_resort: Arc::default(),
            memory: Account::default(),
        }
    }

    /// Gives Raft and the peer connections a runtime of their own.
    pub fn set_consensus_runtime(&mut self, runtime: Option<Handle>) {
        self.requests = Handle::try_current().ok().filter(|_| runtime.is_some());
        self.consensus = runtime;
    }

    /// A figure that grows while any request thread finishes tasks. `None` if Raft shares them.
    pub fn request_progress(&self) -> Option<std::time::Duration> {
        let metrics = self.requests.as_ref()?.metrics();
        let threads = 0..metrics.num_workers();
        Some(
            threads
                .map(|thread| metrics.worker_total_busy_duration(thread))
                .sum(),
        )
    }

    /// The same set of tasks, spawning on the consensus runtime if there is one.
    pub fn for_consensus(&self) -> Self {
        Self {
            home: self.consensus.clone(),
            ..self.clone()
        }
    }

    /// Runs `future` where tasks are spawned, so that its own tasks and sockets stay there too.
    pub async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = Result<T, Fatal>> + Send + 'static,
    ) -> Result<T, Fatal> {
        match &self.home {
            Some(home) => home
                .spawn(future)
                .await
                .map_err(|e| Fatal::new(e.to_string()))?,
            None => future.await,
        }
    }

    fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        let home = self.home.clone().unwrap_or_else(Handle::current);
        self.tracker.spawn_on(task, &home);
    }

    /// Spawns a task that lives as long as the node. An error, a panic or a return before shutdown
    /// is fatal.
    pub fn spawn(
        &self,
        role: &'static str,
        future: impl Future<Output = Result<(), Fatal>> + Send + 'static,
    ) {
        self.spawn_boxed(role, Box::pin(future));
    }

    /// With a boxed future, tokio's task code is compiled once instead of for every caller.
    fn spawn_boxed(&self, role: &'static str, future: BoxFuture<'static, Result<(), Fatal>>) {
        let tasks = self.clone();
        self.start(async move {
            match AssertUnwindSafe(future).catch_unwind().await {
                Ok(Ok(())) if tasks.stop.is_cancelled() => {}
                Ok(Ok(())) => tasks.fail(Fatal::new(format!("task '{role}' ended unexpectedly"))),
                Ok(Err(fatal)) => tasks.fail(fatal),
                Err(_) => tasks.fail(Fatal::new(format!("task '{role}' panicked"))),
            }
        });
    }

    /// Spawns a task that may end at any time (one connection, one request). A panic is
    /// fatal.
    pub fn spawn_brief(
        &self,
        role: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn_brief_boxed(role, Box::pin(future));
    }

    fn spawn_brief_boxed(&self, role: &'static str, future: BoxFuture<'static, ()>) {
        let tasks = self.clone();
        self.start(async move {
            if AssertUnwindSafe(future).catch_unwind().await.is_err() {
                tasks.fail(Fatal::new(format!("task '{role}' panicked")));
            }
        });
    }

    /// Reports a fatal error. Only the first is kept.
    pub fn fail(&self, why: Fatal) {
        self.fatal.send_if_modified(|kept| {
            if kept.is_some() {
                return false;
            }
            error!(reason = %why, "the node must exit");
            *kept = Some(why);
            true
        });
    }

    /// Records whether the state file is known to be damaged.
    pub fn set_damaged(&self, damaged: bool) {
        self.damaged.store(damaged, Ordering::Relaxed);
    }

    /// Records whether a damaged member serves, because no other can.
    pub fn set_last_resort(&self, is_last_resort: bool) {
        self.last_resort.store(is_last_resort, Ordering::Relaxed);
    }

    pub(crate) fn is_last_resort(&self) -> bool {
        self.last_resort.load(Ordering::Relaxed)
    }

    /// Fails unless a damaged state file explains a failed read. The node outlives damage, because
    /// the group may need its vote.
    pub fn tolerate(&self, error: &ViewError) -> Result<(), Fatal> {
        match flower_store::is_damage(error) || self.damaged.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(Fatal::new(error.to_string())),
        }
    }

    /// Resolves with the first fatal error.
    pub async fn fatal(&self) -> Fatal {
        let mut seen = self.fatal.subscribe();
        match seen.wait_for(Option::is_some).await {
            Ok(fatal) => fatal.clone().expect("waited for it"),
            // The sender lives in `self`.
            Err(_) => std::future::pending().await,
        }
    }

    /// The first fatal error, if there is one.
    pub fn failure(&self) -> Option<Fatal> {
        self.fatal.borrow().clone()
    }

    /// Asks every task to end.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Whether `stop` was called.
    pub fn is_stopping(&self) -> bool {
        self.stop.is_cancelled()
    }

    /// Resolves when the node was asked to stop.
    pub async fn stopping(&self) {
        self.stop.cancelled().await;
    }

    /// Resolves when `stop` was called and every task has ended.
    pub async fn ended(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_early_return_is_fatal_and_the_first_error_is_kept() {
        let tasks = Tasks::new();
        tasks.spawn("early", async { Ok(()) });
        assert_eq!(
            tasks.fatal().await.to_string(),
            "task 'early' ended unexpectedly"
        );
        tasks.fail(Fatal::new("later"));
        assert_eq!(
            tasks.fatal().await.to_string(),
            "task 'early' ended unexpectedly"
        );
    }

    #[tokio::test]
    async fn returning_at_shutdown_is_not_fatal() {
        let tasks = Tasks::new();
        let inner = tasks.clone();
        tasks.spawn("steady", async move {
            inner.stopping().await;
            Ok(())
        });
        tasks.stop();
        tasks.ended().await;
        assert_eq!(tasks.failure(), None);
    }

    #[tokio::test]
    async fn a_panic_is_fatal() {
        let tasks = Tasks::new();
        tasks.spawn_brief("brief", async { panic!("on purpose") });
        assert_eq!(tasks.fatal().await.to_string(), "task 'brief' panicked");
    }
}
