//! Readiness and liveness. Readiness follows the member's health, and only steers clients and
//! evictions: voting, replication and snapshots never depend on it. A node is alive while its core
//! responds.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use flower_api::report::Lifecycle;
use flower_runtime::env::{Fatal, Mono};
use tokio::sync::Mutex;

use super::{
    connection::server::Release,
    context::{Context, Stage},
};
use crate::service::Service;

/// How often readiness is checked while the node is not ready, and while it is.
const EVERY: Duration = Duration::from_millis(200);
const READY_EVERY: Duration = Duration::from_secs(1);
/// The node is not alive if its core takes longer than this to respond.
const ALIVE_LIMIT: Duration = Duration::from_secs(5);
/// The released log target of a stop's messages.
const STOP_TARGET: &str = "flower_node::http";

/// Whether the node is ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    /// The node is ready.
    Ready,
    /// The node is not ready, for this reason.
    NotReady(String),
}

impl Readiness {
    /// Why it is not ready.
    pub fn reason(&self) -> Option<String> {
        match self {
            Self::Ready => None,
            Self::NotReady(why) => Some(why.clone()),
        }
    }
}

/// Whether two verdicts differ in more than their numbers, since the lag changes every second.
fn differ(one: &Readiness, other: &Readiness) -> bool {
    let words = |verdict: &Readiness| {
        let why = verdict.reason()?;
        Some(why.replace(|c: char| c.is_ascii_digit(), ""))
    };
    words(one) != words(other)
}

/// The node's readiness, and the part of its shutdown in which it still serves.
pub(crate) struct Health {
    context: Arc<Context>,
    release: Arc<Release>,
    pub verdict: ArcSwap<Readiness>,
    pub leaving: AtomicBool,
    /// The end of the stop grace period, once that has begun.
    stops_at: Mutex<Option<Mono>>,
}

impl Health {
    pub fn start(context: &Arc<Context>, release: Arc<Release>) -> Arc<Self> {
        let health = Arc::new(Self {
            context: context.clone(),
            release,
            verdict: ArcSwap::from_pointee(Readiness::NotReady("opening its data".into())),
            leaving: AtomicBool::new(false),
            stops_at: Mutex::new(None),
        });
        context
            .env
            .tasks
            .spawn("readiness", health.clone().track_readiness());
        health
    }

    /// Updates the verdict until the node stops.
    async fn track_readiness(self: Arc<Self>) -> Result<(), Fatal> {
        loop {
            let ready = **self.verdict.load() == Readiness::Ready;
            tokio::select! {
                () = self.context.env.tick(if ready { READY_EVERY } else { EVERY }) => {}
                () = self.context.env.tasks.stopping() => return Ok(()),
            }
            self.update_readiness();
        }
    }

    pub(crate) fn update_readiness(&self) {
        let last = self.verdict.load_full();
        let why = match &**self.context.stage.load() {
            Stage::Opening => Some("opening its data".into()),
            Stage::Broken(identity) if identity.copy.is_some() => {
                Some("its data is a copy from another address".into())
            }
            Stage::Broken(_) => Some("data is unreadable".into()),
            Stage::Running(running) => self.follow_health(running),
        };
        let next = why.map_or(Readiness::Ready, Readiness::NotReady);
        if differ(&next, &last) {
            info!(verdict = ?next, "readiness");
        }
        if next != *last {
            self.verdict.store(Arc::new(next));
        }
    }

    /// Releases or keeps the clients, and returns why the node is not ready.
    fn follow_health(&self, node: &Service) -> Option<String> {
        let consensus = &node.group.consensus;
        let verdict = consensus.health().check();
        let is_superseded = node.group.reader.successor.refusal().is_some();
        if self.release.set(verdict.releases_clients || is_superseded) {
            // Those that open from now on have shown that their group can be reached.
            node.watches.end_proxied();
        }
        if verdict.ends_watches || is_superseded {
            node.watches.end_own();
        }
        let is_member = consensus.lifecycle() == Lifecycle::Member;
        if self.leaving.load(Relaxed) {
            Some("shutting down".into())
        } else if verdict.fault.is_none() && is_member && node.cluster.awaits_addresses() {
            Some("waiting for group 0 to register this group".into())
        } else {
            verdict.not_ready.clone()
        }
    }

    /// See `Frontend::prepare_stop`.
    pub async fn prepare_stop(&self) {
        let clock = &self.context.env.clock;
        let mut stops_at = self.stops_at.lock().await;
        if stops_at.is_none() {
            self.leave().await;
        }
        let end = *stops_at.get_or_insert(clock.mono() + self.context.settings.stop_grace);
        clock.sleep_until(end).await;
    }

    async fn leave(&self) {
        if let Some(node) = self.context.running() {
            // If all nodes are stopping, no successor will archive the last writes.
            node.backups.flush().await;
            match node.group.consensus.hand_over().await {
                Ok(Some(member)) => {
                    tracing::info!(target: STOP_TARGET, %member, "leadership transferred")
                }
                Ok(None) => {}
                // The others will elect a leader anyway, only more slowly.
                Err(problem) => {
                    tracing::warn!(target: STOP_TARGET, %problem, "leadership transfer failed")
                }
            }
        }
        self.leaving.store(true, Relaxed);
        self.update_readiness();
    }

    /// The last verdict.
    pub fn verdict(&self) -> Readiness {
        Readiness::clone(&self.verdict.load())
    }

    /// Whether the core responds. A node that is opening, repairing or installing counts as alive.
    pub(crate) async fn is_alive(&self) -> Result<(), String> {
        if let Some(fatal) = self.context.env.tasks.failure() {
            return Err(fatal.to_string());
        }
        let Some(node) = self.context.running() else {
            return Ok(());
        };
        let probe = node.group.router.writer().in_flight(bytes::Bytes::new());
        match self.context.env.within(ALIVE_LIMIT, probe).await {
            Some(_) => Ok(()),
            None => Err(format!(
                "the Raft core did not respond within {ALIVE_LIMIT:?}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_that_differ_only_in_numbers_are_equal() {
        let behind = |n| Readiness::NotReady(format!("lagging by {n} s"));
        assert!(!differ(&behind(6), &behind(10)));
        assert!(!differ(&Readiness::Ready, &Readiness::Ready));
        assert!(differ(&behind(6), &Readiness::Ready));
        let joining = Readiness::NotReady("joining the group".into());
        assert!(differ(&behind(6), &joining));
    }
}
