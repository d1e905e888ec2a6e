//! The `garden` field of the JSON report.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::actors::Counters;
use super::audit::{Findings, Order};
use super::servers::{Failover, Resources};
use super::settings::Settings;
use super::tally::{Calls, Durations, Percentiles};
use crate::report::{Metric, Values};

/// All runs against Flower.
#[derive(Serialize, Deserialize)]
pub struct Garden {
    /// The SHA-256 hashes of the application and the programs.
    pub hashes: Vec<[String; 2]>,
    /// The main run.
    pub main: Run,
    /// The shorter runs without leader kills: the first round, and any later run with errors.
    pub comparisons: Vec<Run>,
}

impl Garden {
    /// The failed calls and audits of all runs.
    pub fn errors(&self) -> Vec<String> {
        let runs = self.comparisons.iter().chain([&self.main]);
        runs.flat_map(Run::errors).collect()
    }
}

impl Run {
    /// The failed calls and audits.
    pub fn errors(&self) -> Vec<String> {
        let mut errors = Vec::new();
        let mut add = |error: &str| errors.push(format!("{} run: {error}", self.name));
        if let Some(error) = &self.calls.error {
            add(&format!(
                "{} customer calls failed; the first: {error}",
                self.calls.failed
            ));
        } else if self.calls.completed == 0 {
            add("no customer call started in the window; raise --duration");
        }
        self.groups
            .iter()
            .filter_map(|group| group.counters.error.as_deref())
            .for_each(&mut add);
        for (audit, finding) in &self.audits.0 {
            if let Some(example) = &finding.example {
                add(&format!("the {audit:?} audit failed: {example}"));
            }
        }
        errors
    }
}

/// One run.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// Its name in the comparison.
    pub name: String,
    /// The start of its window.
    pub started: String,
    /// Its workload.
    pub settings: Settings,
    /// The customer calls of all groups.
    pub calls: Calls,
    /// Their latency, as upper bounds in milliseconds and counts.
    pub histogram: Vec<(f64, u64)>,
    /// Successful customer calls in each second.
    pub timeline: Vec<u64>,
    /// The orders of all groups.
    pub orders: Orders,
    /// The audits of all groups.
    pub audits: Findings,
    /// The driver's CPU time during the window.
    pub driver_cpu_seconds: f64,
    /// The driver's highest resident memory so far.
    pub driver_peak_mib: Option<f64>,
    /// Results by group.
    pub groups: Vec<GroupResult>,
    /// Requests by node or URL.
    pub nodes: Vec<NodeResult>,
}

impl Run {
    /// The length of the union window.
    pub fn seconds(&self) -> f64 {
        self.calls.interval.1 - self.calls.interval.0
    }

    /// The figures for the comparison.
    pub fn values(&self) -> Values {
        let cpu = |group: &GroupResult| Some(group.resources.as_ref()?.cpu_seconds);
        let mut values = values(&self.calls, self.groups.iter().map(cpu).sum());
        values.extend(
            self.orders
                .steady_lateness
                .p99
                .map(|ms| (Metric::LatenessP99Ms, ms)),
        );
        values.insert(Metric::Violations, self.audits.violations() as f64);
        values
    }
}

/// The figures that Flower and etcd have in common.
pub fn values(calls: &Calls, server_cpu_seconds: Option<f64>) -> Values {
    let values = [
        (Metric::CallsPerSecond, Some(calls.goodput)),
        (
            Metric::CallsPerCoreSecond,
            server_cpu_seconds.map(|cpu| calls.completed as f64 / cpu),
        ),
        (Metric::P50Ms, calls.all.p50),
        (Metric::P99Ms, calls.all.p99),
        (Metric::MutationP99Ms, calls.steady_mutations.p99),
        (Metric::Failed, Some(calls.failed as f64)),
    ];
    values
        .into_iter()
        .filter_map(|(metric, value)| Some((metric, value?)))
        .collect()
}

/// One group's part of a run.
#[derive(Serialize, Deserialize)]
pub struct GroupResult {
    /// Its partitions.
    pub tenants: Vec<String>,
    /// Its customer calls.
    pub calls: Calls,
    /// Its orders.
    pub orders: Orders,
    /// Its couriers' calls.
    pub counters: Counters,
    /// Its audits.
    pub audits: Findings,
    /// The leader kill, if any.
    pub failover: Option<Failover>,
    /// Absent for an existing cluster.
    pub resources: Option<Resources>,
}

/// All requests to one address, from setup to audit.
#[derive(Serialize, Deserialize)]
pub struct NodeResult {
    /// The host and port.
    pub address: String,
    /// Requests sent.
    pub attempts: u64,
    /// Requests that ended in a temporary error.
    pub failures: u64,
    /// Requests that the node passed to another group.
    pub proxied: u64,
}

/// A summary of stored orders.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Orders {
    /// Their number.
    pub count: u64,
    /// Their total size.
    pub pizzas: u64,
    /// Time from order to delivery.
    pub delivery: Percentiles,
    /// Time from a timer's due time to its handler's timestamp.
    pub lateness: Percentiles,
    /// The same, outside failovers.
    pub steady_lateness: Percentiles,
}

/// Collects [`Orders`].
#[derive(Default)]
pub struct Lifecycle {
    count: u64,
    pizzas: u64,
    delivery: Durations,
    lateness: Durations,
    steady_lateness: Durations,
}

impl Lifecycle {
    /// Adds the orders of one tenant.
    pub fn add(&mut self, orders: &[Order], bake_ms: u64, failover: Option<&Failover>) {
        let between = |from, to: u64| Duration::from_millis(to.saturating_sub(from));
        for order in orders {
            self.count += 1;
            self.pizzas += order.pizzas;
            if let Some(delivered) = order.delivered_at {
                self.delivery.record(between(order.placed_at, delivered));
            }
            if let Some(baked) = order.baked_at {
                let due = order.placed_at + bake_ms;
                self.lateness.record(between(due, baked));
                if !failover.is_some_and(|failover| failover.overlaps(due, baked)) {
                    self.steady_lateness.record(between(due, baked));
                }
            }
        }
    }

    /// Summarizes the orders.
    pub fn summary(&self) -> Orders {
        Orders {
            count: self.count,
            pizzas: self.pizzas,
            delivery: self.delivery.percentiles(),
            lateness: self.lateness.percentiles(),
            steady_lateness: self.steady_lateness.percentiles(),
        }
    }
}
