//! The metrics of individual functions. Only declared functions get series, and only so many.

use std::{sync::Arc, time::Duration};

use flower_api::logs::Kind;
use parking_lot::RwLock;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, Registry};
use rustc_hash::FxHashMap;

use super::{counter, counters, histograms, opts, registered};

const MAX_FUNCTIONS: usize = 200;
/// The label of all further functions.
const OTHER: &str = "_other";
const BUCKETS: [f64; 11] = [
    0.000_5, 0.002, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 60.0,
];

#[derive(Debug)]
pub struct FunctionMetrics {
    calls: IntCounterVec,
    durations: HistogramVec,
    rows: IntCounterVec,
    /// By kind and name. Functions beyond the limit share the series of [`OTHER`].
    known: RwLock<[FxHashMap<Box<str>, Arc<Series>>; 6]>,
    pub actions_running: IntGauge,
    /// It has no labels, so that it exists before the first mismatch and an alert sees that one.
    pub retry_mismatches: IntCounter,
}

/// The series of one function.
#[derive(Debug)]
pub struct Series {
    ok: IntCounter,
    fault: IntCounter,
    failed: IntCounter,
    duration: Histogram,
    pub rows_read: IntCounter,
}

impl Series {
    /// Counts a call, with its error code if it has one.
    pub fn call(&self, error: Option<&str>, duration: Duration) {
        match error {
            None => self.ok.inc(),
            Some(code) if code.starts_with("fault:") => self.fault.inc(),
            Some(_) => self.failed.inc(),
        }
        self.duration.observe(duration.as_secs_f64());
    }
}

impl FunctionMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let metrics = Self {
            calls: counters(registry, "flower_function_calls_total"),
            durations: histograms(registry, "flower_function_duration_seconds", &BUCKETS),
            rows: counters(registry, "flower_function_rows_read_total"),
            known: RwLock::default(),
            retry_mismatches: counter(registry, "flower_retry_mismatches_total"),
            actions_running: registered(
                registry,
                IntGauge::with_opts(opts("flower_actions_running")),
            ),
        };
        // The metrics exist before the first call.
        metrics.create(Kind::Query, OTHER);
        metrics
    }

    fn create(&self, kind: Kind, name: &str) -> Series {
        let calls = |outcome| self.calls.with_label_values(&[name, kind.name(), outcome]);
        Series {
            ok: calls("ok"),
            fault: calls("fault"),
            failed: calls("failed"),
            duration: self.durations.with_label_values(&[name, kind.name()]),
            rows_read: self.rows.with_label_values(&[name, kind.name()]),
        }
    }

    /// The series of a function. They are created only if it is known to be `declared`.
    pub fn of(&self, kind: Kind, name: &str, declared: bool) -> Option<Arc<Series>> {
        let found = self.known.read()[kind as usize].get(name).cloned();
        if found.is_some() || !declared {
            return found;
        }
        let mut known = self.known.write();
        let count: usize = known.iter().map(FxHashMap::len).sum();
        let series = Arc::new(self.create(kind, if count < MAX_FUNCTIONS { name } else { OTHER }));
        if count < 50 * MAX_FUNCTIONS {
            known[kind as usize].insert(name.into(), series.clone());
        }
        Some(series)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_series_is_bounded() {
        let registry = Registry::new();
        let metrics = FunctionMetrics::new(&registry);
        assert!(metrics.of(Kind::Query, "unknown", false).is_none());
        for number in 0..1_000 {
            let series = metrics
                .of(Kind::Query, &format!("f{number}"), true)
                .unwrap();
            series.rows_read.inc();
        }
        let families = registry.gather();
        let rows = families
            .iter()
            .find(|family| family.name().contains("rows"));
        assert_eq!(rows.unwrap().get_metric().len(), MAX_FUNCTIONS + 1);
        assert_eq!(metrics.create(Kind::Query, OTHER).rows_read.get(), 800);
    }
}
