//! A node's Prometheus metrics. Events such as calls, flushes and snapshots are counted as they
//! happen, and everything else is read at scrape time. Unknown values are omitted instead of being
//! 0, and counters start at 0.

use std::time::Duration;

use flower_api::report::Report;
use flower_api::wire::{Outcome, Problem};
use flower_engine::Cost;
use prometheus::{
    Encoder, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec, Opts,
    Registry, TextEncoder,
};

mod cpu;
mod files;
mod functions;
mod memory;
mod observed;
mod revocations;
mod scrape;
mod table;
mod tenants;
mod timers;
mod waits;

pub(crate) use files::FileMetrics;
pub use observed::Clocks;
pub use observed::{CacheUse, FileUse, Observed, WatchStats};
pub use revocations::RevocationMetrics;
pub use table::{Kind, METRICS, Metric};
pub use tenants::{Activity, QuotaKind, TOP_TENANTS, TenantSample, Tenants};

/// The kind of a client call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallKind {
    /// A query.
    Query,
    /// A mutation.
    Mutation,
}

/// How a call ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallOutcome {
    /// With a result.
    Ok,
    /// With the stored result of an earlier call under the same key.
    Replayed,
    /// With a fault that the function declares.
    Fault,
    /// Rejected because of the request (status 4xx).
    Refused,
    /// Failed without effect (status 5xx).
    Failed,
    /// The outcome is unknown.
    Unknown,
}

impl CallKind {
    const ALL: [Self; 2] = [Self::Query, Self::Mutation];

    /// Its name in metrics and traces.
    pub fn label(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Mutation => "mutation",
        }
    }
}

impl CallOutcome {
    /// How a call that failed with `problem` counts.
    pub fn of_problem(problem: &Problem) -> Self {
        match problem {
            p if p.outcome == Outcome::Unknown => Self::Unknown,
            p if p.code.starts_with("fault:") => Self::Fault,
            p if p.status < 500 => Self::Refused,
            _ => Self::Failed,
        }
    }

    const ALL: [Self; 6] = [
        Self::Ok,
        Self::Replayed,
        Self::Fault,
        Self::Refused,
        Self::Failed,
        Self::Unknown,
    ];
    fn label(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Replayed => "replayed",
            Self::Fault => "fault",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// Whether a snapshot was sent or received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// To a learner or a follower.
    Sent,
    /// From the leader.
    Received,
}

/// A counter of calls and a histogram of their latency.
#[derive(Debug)]
pub struct CallMetrics {
    /// Indexed by kind and outcome.
    counts: [[IntCounter; 6]; 2],
    seconds: [Histogram; 2],
}

impl CallMetrics {
    fn new(registry: &Registry, counter: &'static str, histogram: &'static str) -> Self {
        let counts = counters(registry, counter);
        let counts = |kind: CallKind| {
            CallOutcome::ALL
                .map(|outcome| counts.with_label_values(&[kind.label(), outcome.label()]))
        };
        let durations = histograms(registry, histogram, &seconds(0.000_5));
        Self {
            counts: CallKind::ALL.map(counts),
            seconds: CallKind::ALL.map(|kind| durations.with_label_values(&[kind.label()])),
        }
    }

    /// Counts a call that has ended.
    pub fn record(&self, kind: CallKind, outcome: CallOutcome, seconds: f64) {
        self.counts[kind as usize][outcome as usize].inc();
        self.seconds[kind as usize].observe(seconds);
    }
}

/// Counts events and writes the exposition. Cheap to call from anywhere; never blocks.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    pub(crate) timers: timers::TimerMetrics,
    /// Those of each function.
    pub functions: functions::FunctionMetrics,
    /// The part of the resident set that maps files.
    pub mapped_bytes: prometheus::IntGauge,
    /// Those of the memory account.
    pub memory: memory::MemoryMetrics,
    /// Those of waits for the disk.
    pub waits: waits::WaitMetrics,
    /// Uploads and downloads.
    pub files: FileMetrics,
    /// Those of revoked logins.
    pub revocations: RevocationMetrics,
    /// Only the calls that did not come from another node.
    pub client_calls: CallMetrics,
    /// Requests without a usable client address.
    pub address_fallbacks: IntCounter,
    /// Requests that were refused as `overloaded`.
    pub overloaded: IntCounter,
    pub(crate) writes_held: prometheus::Counter,
    batch_mutations: Histogram,
    conflicts: IntCounter,
    propagation_cells: Histogram,
    propagation_height: Histogram,
    spanning_readers: IntCounter,
    log_flush_seconds: Histogram,
    checkpoint_seconds: Histogram,
    leader_changes: IntCounter,
    mutation_written_bytes: IntCounter,
    images_sent: IntCounter,
    images_received: IntCounter,
    snapshot_seconds: Histogram,
    snapshot_bytes: IntGaugeVec,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics with all counters at 0.
    ///
    /// # Panics
    /// Never: the names are constants that a test registers.
    pub fn new() -> Self {
        let registry = Registry::new();
        Self {
            timers: timers::TimerMetrics::new(&registry),
            functions: functions::FunctionMetrics::new(&registry),
            mapped_bytes: registered(
                &registry,
                prometheus::IntGauge::with_opts(opts("flower_resident_mapped_bytes")),
            ),
            memory: memory::MemoryMetrics::new(&registry),
            waits: waits::WaitMetrics::default(),
            files: FileMetrics::new(&registry),
            revocations: RevocationMetrics::new(&registry),
            client_calls: CallMetrics::new(
                &registry,
                "flower_client_calls_total",
                "flower_client_call_duration_seconds",
            ),
            address_fallbacks: counter(&registry, "flower_client_address_fallbacks_total"),
            overloaded: counter(&registry, "flower_overloaded_requests_total"),
            writes_held: registered(
                &registry,
                prometheus::Counter::with_opts(opts("flower_writes_held_seconds_total")),
            ),
            batch_mutations: histogram(&registry, "flower_batch_mutations", &doubling(1.0, 11)),
            conflicts: counter(&registry, "flower_mutation_conflicts_total"),
            propagation_cells: histogram(&registry, "flower_propagation_cells", &doubling(1.0, 15)),
            propagation_height: histogram(
                &registry,
                "flower_propagation_height",
                &doubling(1.0, 8),
            ),
            spanning_readers: counter(&registry, "flower_spanning_readers_seen_total"),
            log_flush_seconds: histogram(&registry, "flower_log_flush_seconds", &seconds(0.000_1)),
            checkpoint_seconds: histogram(&registry, "flower_checkpoint_seconds", &seconds(0.001)),
            leader_changes: counter(&registry, "flower_leader_changes_total"),
            mutation_written_bytes: counter(&registry, "flower_mutation_written_bytes_total"),
            images_sent: counter(&registry, "flower_images_sent_total"),
            images_received: counter(&registry, "flower_images_received_total"),
            snapshot_seconds: histogram(&registry, "flower_image_seconds", &doubling(0.1, 14)),
            snapshot_bytes: registered(
                &registry,
                IntGaugeVec::new(
                    opts("flower_image_bytes"),
                    table::find("flower_image_bytes").labels,
                ),
            ),
            registry,
        }
    }

    /// Counts mutations that were evaluated again after a conflict.
    pub fn conflicts(&self, more: u64) {
        self.conflicts.inc_by(more);
    }

    /// Records the number and height of the cells that a mutation recomputed, if any.
    pub fn propagation(&self, cost: &Cost) {
        if cost.cells > 0 {
            self.propagation_cells.observe(cost.cells as f64);
            self.propagation_height.observe(cost.height as f64);
        }
        self.spanning_readers.inc_by(cost.spans);
    }

    /// Records a closed batch: its number of mutations and the size of its patches.
    pub fn batch(&self, mutations: usize, bytes: u64) {
        self.batch_mutations.observe(mutations as f64);
        self.mutation_written_bytes.inc_by(bytes);
    }

    /// One durable commit of the log.
    pub(crate) fn log_flush(&self, seconds: f64) {
        self.log_flush_seconds.observe(seconds);
    }

    /// One durable checkpoint of the state.
    pub fn checkpoint(&self, seconds: f64) {
        self.checkpoint_seconds.observe(seconds);
    }

    /// Counts a leader change.
    pub fn leader_changed(&self) {
        self.leader_changes.inc();
    }

    /// Records a completed snapshot transfer.
    pub fn image(&self, direction: Direction, bytes: u64, seconds: f64) {
        let (total, label) = match direction {
            Direction::Sent => (&self.images_sent, "sent"),
            Direction::Received => (&self.images_received, "received"),
        };
        total.inc();
        self.snapshot_seconds.observe(seconds);
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.snapshot_bytes.with_label_values(&[label]).set(bytes);
    }

    /// The exposition in Prometheus' text format.
    pub fn exposition(
        &self,
        report: &Report,
        observed: &Observed,
        clocks: Clocks,
        tenants: &Tenants,
    ) -> String {
        let mut families = self.registry.gather();
        families.extend(cpu::gather());
        families.extend(self.waits.gather());
        families.extend(scrape::gather(report, observed, clocks, tenants));
        families.sort_by(|a, b| a.name().cmp(b.name()));
        let mut text = Vec::new();
        // Encoding into a vector fails only for an empty family, and none is created.
        if let Err(why) = TextEncoder::new().encode(&families, &mut text) {
            error!(%why, "cannot encode metrics");
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}

impl flower_runtime::env::Probe for Metrics {
    fn log_flushed(&self, took: Duration) {
        self.log_flush(took.as_secs_f64());
    }
    fn checkpointed(&self, took: Duration) {
        self.checkpoint(took.as_secs_f64());
    }
    fn leader_changed(&self) {
        Self::leader_changed(self);
    }
    fn image_sent(&self, bytes: u64, took: Duration) {
        self.image(Direction::Sent, bytes, took.as_secs_f64());
    }
    fn image_received(&self, bytes: u64, took: Duration) {
        self.image(Direction::Received, bytes, took.as_secs_f64());
    }
}

fn opts(name: &'static str) -> Opts {
    Opts::new(name, table::find(name).help)
}

fn registered<C: prometheus::core::Collector + Clone + 'static>(
    registry: &Registry,
    made: prometheus::Result<C>,
) -> C {
    let made = made.expect("a constant name");
    registry
        .register(Box::new(made.clone()))
        .expect("registered once");
    made
}

fn counter(registry: &Registry, name: &'static str) -> IntCounter {
    registered(registry, IntCounter::with_opts(opts(name)))
}

fn counters(registry: &Registry, name: &'static str) -> IntCounterVec {
    registered(
        registry,
        IntCounterVec::new(opts(name), table::find(name).labels),
    )
}

fn histogram(registry: &Registry, name: &'static str, buckets: &[f64]) -> Histogram {
    let opts = HistogramOpts::from(opts(name)).buckets(buckets.to_vec());
    registered(registry, Histogram::with_opts(opts))
}

fn histograms(registry: &Registry, name: &'static str, buckets: &[f64]) -> HistogramVec {
    let opts = HistogramOpts::from(opts(name)).buckets(buckets.to_vec());
    registered(registry, HistogramVec::new(opts, table::find(name).labels))
}

fn doubling(first: f64, count: usize) -> Vec<f64> {
    std::iter::successors(Some(first), |x| Some(x * 2.0))
        .take(count)
        .collect()
}

/// Histogram buckets that double from `first` to some tens of seconds.
fn seconds(first: f64) -> Vec<f64> {
    std::iter::successors(Some(first), |x| Some(x * 2.0))
        .take_while(|x| *x < 20.0)
        .collect()
}

#[cfg(test)]
mod tests;
