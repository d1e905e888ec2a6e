//! Limits on counts and memory, which vary little between machines, for continuous integration.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::Deserialize;

use super::table::{self, Row};
use crate::host::usage;
use crate::http::Protocol;
use crate::options::{Options, spelling};
use crate::report::{Measurement, Metric, Samples, Values, find, targets::Check};
use crate::systems::{Group, System, flower};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/budgets.json");
const KEYS: u32 = 10_000;
const DURATION: Duration = Duration::from_secs(2);
/// A stalled machine can cause an election, which fails calls and distorts the counts. A regression
/// shows in every attempt.
const ATTEMPTS: u32 = 3;
/// A node would otherwise size its caches by the machine's memory.
const SETTINGS: [(&str, &str); 1] = [("FLOWER_MEMORY_LIMIT_BYTES", "512Mi")];

/// The metrics that may have a budget.
const COUNTS: [Metric; 5] = [
    Metric::OwnMib,
    Metric::FsyncsPerCall,
    Metric::AllocationsPerCall,
    Metric::MutationsPerEntry,
    Metric::WakeupsPerSecond,
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Budget {
    row: String,
    metric: Metric,
    min: Option<f64>,
    max: Option<f64>,
}

impl Budget {
    fn checks(&self, all: &[Measurement]) -> Vec<Check> {
        let value = find(all, &self.row, System::Flower, self.metric);
        let check = |limit, at_least| {
            let side = if at_least { "minimum" } else { "maximum" };
            let (initial, rest) = self.metric.label().split_at(1);
            let title = format!("{}: {side} {}{rest}", self.row, initial.to_lowercase());
            Check {
                at_least,
                ..Check::at_most(&title, value, limit)
            }
        };
        let minimum = self.min.map(|limit| check(limit, true));
        minimum
            .into_iter()
            .chain(self.max.map(|limit| check(limit, false)))
            .collect()
    }
}

fn parse(text: &str) -> Result<Vec<Budget>> {
    let budgets: Vec<Budget> = serde_json::from_str(text)?;
    for Budget {
        row,
        metric,
        min,
        max,
    } in &budgets
    {
        ensure!(Row::from_str(row, false).is_ok(), "unknown row {row}");
        ensure!(
            COUNTS.contains(metric),
            "{row}: {} is not a stable count",
            metric.label()
        );
        ensure!(min.is_some() || max.is_some(), "{row}: set min or max");
    }
    Ok(budgets)
}

fn read() -> Result<Vec<Budget>> {
    let text = std::fs::read_to_string(FILE).with_context(|| format!("cannot read {FILE}"))?;
    parse(&text).with_context(|| format!("{FILE} is invalid"))
}

/// Measures the rows that have a budget, and repeats that on new nodes if any of them fails.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let budgets = read()?;
    let mut rows = measure(options, &budgets).await;
    for _ in 1..ATTEMPTS {
        let reason = match &rows {
            Ok(rows) if failures(&budgets, rows).is_empty() => break,
            Ok(rows) => failures(&budgets, rows).join("; "),
            Err(error) => format!("{error:#}"),
        };
        eprintln!("warning: measuring again, after: {reason}");
        rows = measure(options, &budgets).await;
    }
    for row in rows? {
        samples.add(&row.case, &row.system, row.values);
    }
    Ok(())
}

fn failures(budgets: &[Budget], rows: &[Measurement]) -> Vec<String> {
    let checks = budgets.iter().flat_map(|budget| budget.checks(rows));
    let missed = checks.filter(|check| !check.met());
    let missed = missed.map(|check| check.to_string());
    missed
        .chain(rows.iter().filter_map(Measurement::failed_calls))
        .collect()
}

async fn measure(options: &Options, budgets: &[Budget]) -> Result<Vec<Measurement>> {
    let mut setup = flower::Setup::new(options, flower::KV)?;
    setup.settings = &SETTINGS;
    let group = setup.start().await?;
    if group.counters(0, &mut []).await?.allocations.is_none() {
        eprintln!("warning: only a debug build of flower counts its allocations");
    }
    let mut rows = Vec::new();
    let mut record = |row: &Row, mut values: Values| {
        values.retain(|metric, _| COUNTS.contains(metric) || *metric == Metric::Failed);
        rows.push(Measurement {
            case: spelling(row),
            system: System::Flower.name().into(),
            values,
        });
    };
    tokio::time::sleep(DURATION).await;
    record(&Row::Idle, idle(&group).await?);
    group.fill(KEYS).await?;
    for row in Row::value_variants() {
        if let Some(load) = row.load(KEYS)
            && budgets.iter().any(|budget| budget.row == spelling(row))
        {
            record(row, load.measure(&group, Protocol::Http1, DURATION).await?);
        }
    }
    Ok(rows)
}

/// The wake-ups of an empty group, and the own memory of its largest node.
async fn idle(group: &Group) -> Result<Values> {
    let mut values = table::idle(group, 2 * DURATION).await?;
    let mut largest = 0.0;
    for process in &group.processes {
        largest = usage::own_mib(process)?.max(largest);
    }
    values.insert(Metric::OwnMib, largest);
    Ok(values)
}

/// Compares the counts with the budgets. A count that was not measured fails.
pub fn checks(all: &[Measurement]) -> Result<Vec<Check>> {
    Ok(read()?
        .iter()
        .flat_map(|budget| budget.checks(all))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_counters_fail_every_committed_budget() {
        let checks = checks(&[]).unwrap();
        assert!(!checks.is_empty());
        assert!(checks.iter().all(|check| check.required && !check.met()));
    }

    #[test]
    fn both_limits_apply() {
        let budgets =
            parse(r#"[{"row": "write", "metric": "fsyncsPerCall", "min": 1, "max": 2}]"#).unwrap();
        let met = |count| {
            let all = [Measurement::single(
                "write",
                "Flower",
                Metric::FsyncsPerCall,
                count,
            )];
            budgets[0].checks(&all).iter().all(Check::met)
        };
        assert_eq!([0.5, 1.0, 2.0, 2.5].map(met), [false, true, true, false]);
    }

    #[test]
    fn a_failed_call_or_a_missed_budget_fails_an_attempt() {
        let budgets = parse(r#"[{"row": "idle", "metric": "ownMib", "max": 20}]"#).unwrap();
        let count = |mib, failed| {
            let rows = [
                Measurement::single("idle", "Flower", Metric::OwnMib, mib),
                Measurement::single("write", "Flower", Metric::Failed, failed),
            ];
            failures(&budgets, &rows).len()
        };
        assert_eq!(
            [count(10.0, 0.0), count(30.0, 0.0), count(10.0, 1.0)],
            [0, 1, 1]
        );
    }

    #[test]
    fn times_and_mistakes_are_rejected() {
        assert!(parse(r#"[{"row": "write", "metric": "p99Ms", "max": 1}]"#).is_err());
        assert!(parse(r#"[{"row": "wirte", "metric": "fsyncsPerCall", "max": 1}]"#).is_err());
        assert!(parse(r#"[{"row": "write", "metric": "fsyncsPerCall"}]"#).is_err());
    }
}
