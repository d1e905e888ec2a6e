//! The operator's readiness, which the controller reports and the probes read.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time without an API server response after which the replica is unready.
const SILENCE: Duration = Duration::from_secs(120);

/// The state that the probes report.
#[derive(Debug, Default)]
pub struct Health {
    state: Mutex<Phase>,
}

#[derive(Debug, Default, Clone)]
enum Phase {
    /// Startup is not complete.
    #[default]
    Starting,
    /// The FlowerCluster CRD is not installed.
    NoCrd(String),
    /// Another replica holds the Lease.
    Standby,
    /// Leading; holds the time of the API server's last response.
    Leading(Instant),
}

impl Health {
    /// Records that the CRD is missing.
    pub fn no_crd(&self, why: String) {
        *self.state.lock() = Phase::NoCrd(why);
    }
    /// Records that this replica is waiting for the Lease.
    pub fn standby(&self) {
        *self.state.lock() = Phase::Standby;
    }
    /// Records a response from the API server.
    pub fn alive(&self) {
        *self.state.lock() = Phase::Leading(Instant::now());
    }
    /// Why this replica is not ready.
    pub fn not_ready(&self) -> Option<String> {
        match &*self.state.lock() {
            Phase::Starting => Some("starting".to_owned()),
            Phase::NoCrd(why) => Some(why.clone()),
            Phase::Leading(at) if at.elapsed() > SILENCE => Some(format!(
                "the API server has not responded for {} s",
                at.elapsed().as_secs()
            )),
            Phase::Standby | Phase::Leading(_) => None,
        }
    }
}
