//! Delays the writes and actions of a restarted node until it has looked for a promoted standby.

use std::sync::atomic::{AtomicBool, Ordering};

use flower_api::{errors, wire::Problem};
use flower_runtime::env::{Env, Mono};
use tokio::sync::Notify;

/// Closes at most once, before the node serves.
pub struct StartupGate {
    env: Env,
    is_closed: AtomicBool,
    opened: Notify,
}

impl StartupGate {
    pub fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            is_closed: AtomicBool::new(false),
            opened: Notify::new(),
        }
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub fn open(&self) {
        self.is_closed.store(false, Ordering::SeqCst);
        self.opened.notify_waiters();
    }

    /// Waits until it is open.
    pub async fn pass(&self, deadline: Mono) -> Result<(), Box<Problem>> {
        let opened = self.opened.notified();
        if !self.is_closed() || self.env.until(deadline, opened).await.is_some() {
            return Ok(());
        }
        let detail = "this node has restarted, and has yet to find a leader or to learn whether a \
                      standby has taken its cluster's place; retry shortly";
        Err(errors::NOT_READY.problem(detail).retryable().into())
    }
}
