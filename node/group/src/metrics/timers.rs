//! Counts the timer and cron runs of this node.

use prometheus::{Histogram, IntCounter, Registry};

use super::{counters, doubling, histogram};

#[derive(Debug)]
pub(crate) struct TimerMetrics {
    committed: IntCounter,
    failed: IntCounter,
    lateness: Histogram,
}

impl TimerMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let runs = counters(registry, "flower_timer_runs_total");
        Self {
            committed: runs.with_label_values(&["ok"]),
            failed: runs.with_label_values(&["failed"]),
            lateness: histogram(
                registry,
                "flower_timer_lateness_seconds",
                &doubling(0.001, 19),
            ),
        }
    }

    pub fn committed(&self, late_ms: u64) {
        self.committed.inc();
        self.lateness.observe(late_ms as f64 / 1_000.0);
    }

    pub fn failed(&self) {
        self.failed.inc();
    }
}
