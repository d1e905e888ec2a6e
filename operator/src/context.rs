//! Process-wide state for reconciliations: clients, metrics and caches. Losing it only causes
//! earlier retries.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use flower_api::{ids::Revision, report::FailedBuildInfo, transport::AdminTransport};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use parking_lot::Mutex;

use crate::{backoff::Backoff, events::Events, metrics::Metrics};

/// Creates admin clients that present the given tokens, newest first.
pub trait Connect: Send + Sync {
    /// Creates a client. It reaches `https` endpoints only with `trust`.
    fn connect(&self, tokens: &[String], trust: Option<Trust>) -> Arc<dyn AdminTransport>;
}

/// How to verify the pods of a cluster, which are dialed by IP address.
#[derive(Debug, Clone)]
pub struct Trust {
    /// CA certificates in PEM format.
    pub ca_bundle: String,
    /// The name that their certificate must have.
    pub server_name: String,
}

/// Process settings that reconciliations use.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Image for clusters that specify none.
    pub default_image: String,
    /// Default labels of every PodMonitor.
    pub pod_monitor_labels: Vec<(String, String)>,
    /// The operator's own namespace, which NetworkPolicies admit.
    pub namespace: String,
    /// Timeout for fetching one node's report.
    pub report_timeout: Duration,
    /// Timeout for one reconciliation, so that a hung request cannot block its cluster forever.
    pub pass_limit: Duration,
    /// Interval between reconciliations of a settled cluster.
    pub resync: Duration,
    /// Interval between reconciliations while waiting.
    pub poll: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            default_image: format!("localhost/flower:{}", env!("CARGO_PKG_VERSION")),
            pod_monitor_labels: Vec::new(),
            namespace: "default".to_owned(),
            report_timeout: Duration::from_secs(2),
            pass_limit: Duration::from_secs(180),
            resync: Duration::from_secs(20),
            poll: Duration::from_secs(2),
        }
    }
}

/// Context shared by all reconciliations.
pub struct Ctx {
    /// Kubernetes API client.
    pub client: Client,
    /// Factory for node admin clients.
    pub connect: Arc<dyn Connect>,
    /// Events.
    pub events: Events,
    /// Metrics.
    pub metrics: Metrics,
    /// Settings.
    pub settings: Settings,
    /// Consecutive failures.
    pub backoff: Backoff,
    /// Bundles that a group refused, so that a bad one is not sent every two seconds.
    pub refused: Mutex<HashMap<String, RefusedBundle>>,
    /// Deployments that a group could not accept yet. They are deferred so that they block no other
    /// step.
    pub put_off: Mutex<HashMap<String, DeferredBundle>>,
    /// Whether the PodMonitor CRD exists, and when that was checked.
    pub pod_monitors: Mutex<Option<(Instant, bool)>>,
    /// Wall clock.
    pub now: fn() -> Timestamp,
}

/// A bundle that a group refused.
#[derive(Debug, Clone)]
pub struct RefusedBundle {
    /// Its hash.
    pub hash: String,
    /// The reason.
    pub why: String,
    /// Revision at which its backfill failed, if that happened in the background.
    pub failed_at: Option<Revision>,
    /// Time of the rejection.
    pub at: Instant,
}

/// Prefix of [`RefusedBundle::why`] if `spec.app.allowPartial` would let the bundle through.
pub(crate) const PARTITIONS_REJECTED: &str = "the rows of some partitions do not fit it";

/// A deferred deployment, which a group could not accept yet.
#[derive(Debug, Clone)]
pub struct DeferredBundle {
    /// Hash of its bundle.
    pub hash: String,
    /// The reason.
    pub why: String,
    /// Time of the deferral.
    pub at: Instant,
}

/// Poll intervals before a deferred deployment is retried. It must exceed one, so that a
/// reconciliation between two attempts can reach the later steps.
const PUT_OFF_POLLS: u32 = 5;

/// Delay before a rejected bundle is retried, because the offending rows may have been fixed.
pub const RETRY_REFUSED: Duration = Duration::from_secs(300);
/// The same for a missing variable, whose value may only be on its way to the pods.
const RETRY_MISSING_VARIABLE: Duration = Duration::from_secs(15);

impl Ctx {
    /// The reason this bundle was rejected, unless a retry is due.
    pub fn refusal(&self, uid: &str, hash: &str) -> Option<String> {
        let delay =
            |one: &RefusedBundle| match one.why.contains(flower_api::actions::MISSING_VARIABLE) {
                true => RETRY_MISSING_VARIABLE,
                false => RETRY_REFUSED,
            };
        let refused = self.refused.lock();
        refused
            .get(uid)
            .filter(|one| one.hash == hash && one.at.elapsed() < delay(one))
            .map(|one| one.why.clone())
    }
    /// Records that a group has rejected this bundle.
    pub(crate) fn refuse(&self, uid: &str, hash: &str, failed_at: Option<Revision>, why: &str) {
        let refused = RefusedBundle {
            hash: hash.to_owned(),
            why: why.to_owned(),
            failed_at,
            at: Instant::now(),
        };
        self.refused.lock().insert(uid.to_owned(), refused);
    }
    /// Defers this bundle's deployment, so that other steps can run first.
    pub fn defer(&self, uid: &str, hash: &str, why: &str) {
        let put_off = DeferredBundle {
            hash: hash.to_owned(),
            why: why.to_owned(),
            at: Instant::now(),
        };
        self.put_off.lock().insert(uid.to_owned(), put_off);
    }
    /// The reason this bundle's deployment was deferred, unless a retry is due.
    pub fn deferral(&self, uid: &str, hash: &str) -> Option<String> {
        let limit = self.settings.poll * PUT_OFF_POLLS;
        let put_off = self.put_off.lock();
        put_off
            .get(uid)
            .filter(|one| one.hash == hash && one.at.elapsed() < limit)
            .map(|one| one.why.clone())
    }
    /// Whether this backfill failure, identified by bundle and revision, is already recorded.
    pub fn knows_failure(&self, uid: &str, failed: &FailedBuildInfo) -> bool {
        let mut refused = self.refused.lock();
        let Some(known) = refused.get_mut(uid).filter(|one| one.hash == failed.hash) else {
            return false;
        };
        // A backfill that failed during the request was recorded without its revision.
        if known.why.contains(&failed.why) {
            known.failed_at.get_or_insert(failed.revision);
        }
        known.failed_at == Some(failed.revision)
    }
    /// Drops the state of a deleted object.
    pub fn forget(&self, uid: &str) {
        self.refused.lock().remove(uid);
        self.put_off.lock().remove(uid);
        self.events.leaders.forget(uid);
        self.backoff.succeeded(uid);
    }
}
