//! The metrics of the node's copy of revoked logins.

use prometheus::{IntCounter, IntGauge, Registry};

use super::{counter, opts, registered};

/// How current and complete the copy is.
#[derive(Debug, Clone)]
pub struct RevocationMetrics {
    /// How far the copy is behind.
    pub lag: IntGauge,
    /// The revocations that found no room.
    pub dropped: IntCounter,
}

impl RevocationMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let lag = IntGauge::with_opts(opts("flower_revocations_lag_seconds"));
        Self {
            lag: registered(registry, lag),
            dropped: counter(registry, "flower_revocations_dropped_total"),
        }
    }
}
