//! Results, their targets and their presentation.

mod chart;
pub mod html;
mod metric;
pub mod page;
pub mod summary;
pub mod tables;
pub mod targets;
pub mod wording;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::benchmarks::Name;
use crate::systems::System;
pub use metric::{Metric, number};
use targets::Check;

/// The figures of one run.
pub type Values = BTreeMap<Metric, f64>;

/// The JSON output, and the contents of `performance.json`.
pub type Results = BTreeMap<Name, Report>;

/// The results of one benchmark.
#[derive(Default, Serialize, Deserialize)]
pub struct Report {
    /// The command that repeats it.
    pub command: String,
    /// The day of the run, in UTC.
    pub date: String,
    /// The hardware and kernel.
    pub machine: String,
    /// The start of the SHA-256 hash of the `flower` binary; empty for an existing cluster.
    #[serde(default)]
    pub build: String,
    /// The measured programs.
    pub versions: Vec<String>,
    /// The figures.
    pub measurements: Vec<Measurement>,
    /// The figures compared with their targets.
    pub checks: Vec<Check>,
    /// The details of the garden benchmark.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub garden: Option<crate::garden::results::Garden>,
}

impl Report {
    /// The reasons for `--gate` to fail.
    pub fn failures(&self) -> Vec<String> {
        let missed = self
            .checks
            .iter()
            .filter(|check| check.required && !check.met());
        missed
            .map(Check::to_string)
            .chain(self.failed_calls())
            .collect()
    }

    /// A line for each measurement in which calls failed.
    pub fn failed_calls(&self) -> impl Iterator<Item = String> {
        self.measurements
            .iter()
            .filter_map(Measurement::failed_calls)
    }
}

/// The figures of one workload on one system.
#[derive(Serialize, Deserialize)]
pub struct Measurement {
    /// The workload.
    pub case: String,
    /// The system, followed by its protocol or configuration.
    pub system: String,
    /// Medians over the rounds, except that failures and violations are summed.
    pub values: Values,
}

impl Measurement {
    /// A measurement with one figure.
    #[cfg(test)]
    pub fn single(case: &str, system: &str, metric: Metric, value: f64) -> Self {
        Self {
            case: case.into(),
            system: system.into(),
            values: [(metric, value)].into(),
        }
    }

    /// One figure.
    pub fn get(&self, metric: Metric) -> Option<f64> {
        self.values.get(&metric).copied()
    }

    /// A line about its failed calls, if it has any.
    pub fn failed_calls(&self) -> Option<String> {
        let count = self.get(Metric::Failed).filter(|count| *count > 0.0)?;
        Some(format!(
            "{} ({}): {count} calls failed",
            self.case, self.system
        ))
    }

    /// Whether it was measured on `system`.
    pub fn is_of(&self, system: System) -> bool {
        self.system.starts_with(system.name())
    }
}

/// One figure of a workload on a system.
pub fn find(all: &[Measurement], case: &str, system: System, metric: Metric) -> Option<f64> {
    all.iter()
        .find(|measured| measured.case == case && measured.is_of(system))?
        .get(metric)
}

/// One figure of a workload on one configuration of a system.
pub fn find_labelled(all: &[Measurement], case: &str, label: &str, metric: Metric) -> Option<f64> {
    all.iter()
        .find(|measured| measured.case == case && measured.system == label)?
        .get(metric)
}

/// Collects the rounds of each workload and system, in order of first appearance.
#[derive(Default)]
pub struct Samples(Vec<(String, String, Vec<Values>)>);

impl Samples {
    /// Records a round and prints it as progress.
    pub fn add(&mut self, case: &str, system: &str, values: Values) {
        let figures = values
            .iter()
            .enumerate()
            .filter(|&(at, (metric, value))| at < 4 || (*metric == Metric::Failed && *value > 0.0))
            .map(|(_, (metric, value))| format!("{} {}", metric.label(), number(*value)));
        let figures = figures.collect::<Vec<_>>().join("; ");
        let known = |entry: &(String, String, _)| entry.0 == case && entry.1 == system;
        let at = self.0.iter().position(known).unwrap_or_else(|| {
            self.0.push((case.into(), system.into(), Vec::new()));
            self.0.len() - 1
        });
        let rounds = &mut self.0[at].2;
        rounds.push(values);
        eprintln!("  {case:<16} {system:<18} #{} {figures}", rounds.len());
    }

    /// Reduces the rounds to one measurement each, and removes them.
    pub fn summarize(&mut self) -> Vec<Measurement> {
        let measurement = |(case, system, rounds)| Measurement {
            case,
            system,
            values: summarize(rounds),
        };
        self.0.drain(..).map(measurement).collect()
    }
}

/// Prints the figures of a benchmark that failed or was interrupted.
impl Drop for Samples {
    fn drop(&mut self) {
        if !self.0.is_empty() {
            let figures = tables::details(&self.summarize());
            eprint!("\nThe benchmark did not finish. Its figures so far:\n\n{figures}");
        }
    }
}

fn summarize(rounds: Vec<Values>) -> Values {
    let mut series = BTreeMap::<Metric, Vec<f64>>::new();
    for (metric, value) in rounds.into_iter().flatten() {
        series.entry(metric).or_default().push(value);
    }
    let headline = [
        Metric::Seconds,
        Metric::CallsPerSecond,
        Metric::AcknowledgedMs,
    ];
    let headline = headline.into_iter().find(|m| series.contains_key(m));
    let mut values = Values::new();
    for (metric, mut all) in series {
        all.sort_by(f64::total_cmp);
        let last = all.len() - 1;
        let median = f64::midpoint(all[last / 2], all[all.len() / 2]);
        if last > 0 && Some(metric) == headline {
            values.insert(
                Metric::SpreadPercent,
                ((all[last] - all[0]) / median * 100.0).round(),
            );
        }
        let value = if matches!(metric, Metric::Failed | Metric::Violations) {
            all.iter().sum()
        } else {
            median
        };
        values.insert(metric, (value * 1e4).round() / 1e4);
    }
    // JSON has no form for an undefined quotient.
    values.retain(|_, value| value.is_finite());
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undefined_figures_are_left_out() {
        let round = Values::from([(Metric::Seconds, 0.0), (Metric::CpuRatio, f64::INFINITY)]);
        let values = summarize(vec![round.clone(), round]);
        assert!(values == [(Metric::Seconds, 0.0)].into());
    }

    #[test]
    fn a_median_does_not_hide_failed_calls() {
        let mut samples = Samples::default();
        for (rate, failed) in [(300.0, 0.0), (100.0, 2.0), (200.0, 0.0)] {
            samples.add(
                "write",
                "etcd",
                [(Metric::CallsPerSecond, rate), (Metric::Failed, failed)].into(),
            );
        }
        let report = Report {
            measurements: samples.summarize(),
            ..Report::default()
        };
        assert_eq!(
            report.measurements[0].get(Metric::CallsPerSecond),
            Some(200.0)
        );
        assert_eq!(
            report.measurements[0].get(Metric::SpreadPercent),
            Some(100.0)
        );
        assert_eq!(report.failures(), ["write (etcd): 2 calls failed"]);
    }
}
