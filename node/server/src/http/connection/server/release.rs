//! Asks clients to reconnect while their calls are better served by another node. A balancer only
//! chooses a node for a new connection.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use axum::response::Response;
use flower_runtime::env::{Env, Mono};
use tokio::sync::{Notify, watch};

use crate::http::wire::problem::GroupUnavailable;

/// A connection whose calls succeed lives this long, so that `local` reads stay cheap while a whole
/// group has no quorum.
const MIN_AGE: Duration = Duration::from_secs(3);
/// HTTP/1.1 connections get this long to end with a response, which no request can cross.
const IDLE_WAIT: Duration = Duration::from_secs(2);

/// Whether the node releases its clients.
#[derive(Default)]
pub(crate) struct Release {
    /// A copy for each response, which takes no lock.
    is_on: AtomicBool,
    changes: watch::Sender<bool>,
}

impl Release {
    /// Returns whether this begins a release.
    pub fn set(&self, is_on: bool) -> bool {
        let has_changed = self.is_on.swap(is_on, Relaxed) != is_on;
        if has_changed {
            self.changes.send_replace(is_on);
        }
        has_changed && is_on
    }
}

/// The part of one client connection in that.
pub(super) struct Tie {
    release: std::sync::Arc<Release>,
    opened: Mono,
    /// Whether its last call has failed for lack of another group.
    has_missed_group: AtomicBool,
    unserved: Notify,
}

impl Tie {
    pub fn new(release: &std::sync::Arc<Release>, now: Mono) -> Self {
        Self {
            release: release.clone(),
            opened: now,
            has_missed_group: AtomicBool::new(false),
            unserved: Notify::new(),
        }
    }

    /// Whether the connection must end after this response.
    ///
    /// Another node may reach a group that this one cannot. An HTTP/2 connection is kept while it
    /// has calls that succeed, because some clients fail those that cross a GOAWAY.
    pub fn ends_with(&self, env: &Env, response: &Response, is_http2: bool) -> bool {
        let has_failed = matches!(response.status().as_u16(), 503 | 504);
        let misses_group = has_failed && response.extensions().get::<GroupUnavailable>().is_some();
        let has_missed_group = self.has_missed_group.swap(misses_group, Relaxed);
        let is_released = self.release.is_on.load(Relaxed)
            && (has_failed || env.clock.mono() >= self.opened + MIN_AGE);
        let ends = is_released || misses_group && (has_missed_group || !is_http2);
        if ends && is_http2 {
            self.unserved.notify_one();
        }
        ends
    }

    /// Resolves when the connection must end without waiting for a response.
    pub async fn cut(&self, env: &Env, is_http2: &AtomicBool) {
        let released = async {
            let mut changes = self.release.changes.subscribe();
            loop {
                let _ = changes.wait_for(|is_on| *is_on).await;
                env.clock.sleep_until(self.opened + MIN_AGE).await;
                if !is_http2.load(Relaxed) {
                    env.sleep(IDLE_WAIT).await;
                }
                if *changes.borrow() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.unserved.notified() => {}
            () = released => {}
        }
    }
}
