//! The latency that independent users see, at fixed arrival rates.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::table::end_turn;
use crate::host::cgroup::CpuQuota;
use crate::host::process::{self, Process};
use crate::http::Protocol;
use crate::load::arrivals::Arrivals;
use crate::options::Options;
use crate::paired::Calls;
use crate::report::summary::{Comparison, Summary};
use crate::report::targets::Check;
use crate::report::{Measurement, Metric, Samples, find};
use crate::systems::{Group, System};

const SYSTEMS: [System; 3] = [System::Flower, System::Postgres, System::Etcd];

/// A further limit on the servers' CPU time.
#[derive(Clone, Copy, PartialEq)]
enum Contention {
    None,
    /// Two processes that never sleep.
    Busy,
    /// A cgroup quota of half a core for each replica.
    Quota,
    /// Half a core for all replicas together. Flower is called over HTTP/2, as etcd is.
    Starved,
}

impl Contention {
    fn quota(self) -> Option<CpuQuota> {
        match self {
            Self::None | Self::Busy => None,
            Self::Quota => Some(CpuQuota::Each(0.5)),
            Self::Starved => Some(CpuQuota::Shared(0.5)),
        }
    }
}

const STARVED: &str = "1,500 calls/s, 70% reads, half a core in total";

struct Row(&'static str, Arrivals, Contention);

const fn row(name: &'static str, rate: f64, reads: f64, contention: Contention) -> Row {
    Row(name, Arrivals { rate, reads }, contention)
}

#[rustfmt::skip]
const ROWS: [Row; 6] = [
    row("300 calls/s, 70% reads", 300.0, 0.7, Contention::None),
    row("3,000 calls/s, 70% reads", 3_000.0, 0.7, Contention::None),
    row("2,000 writes/s", 2_000.0, 0.0, Contention::None),
    row("1,500 calls/s, 70% reads, beside two busy processes", 1_500.0, 0.7, Contention::Busy),
    row("1,500 calls/s, 70% reads, half a core per replica", 1_500.0, 0.7, Contention::Quota),
    row(STARVED, 1_500.0, 0.7, Contention::Starved),
];

/// Runs all rows. Servers size themselves at startup, so each quota gets new ones.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let keys = options.size(100_000, 10_000);
    let selected = Vec::from_iter(ROWS.into_iter().filter(|row| options.selects(row.0)));
    ensure!(!selected.is_empty(), "--only matches no workload");
    for rows in selected.chunk_by(|a, b| a.2.quota() == b.2.quota()) {
        let mut options = options.clone();
        options.cpu_quota = rows[0].2.quota();
        let mut groups = Vec::new();
        for system in SYSTEMS.iter().filter(|s| options.systems.contains(s)) {
            eprintln!("  starting {} with {keys} keys", system.name());
            let group = Group::start(*system, &options).await?;
            group.fill(keys).await?;
            end_turn(&group, true).await;
            groups.push(group);
        }
        for row in rows {
            compare(&options, &groups, row, keys, samples).await?;
        }
    }
    Ok(())
}

/// The rows on which two binaries are compared: those without contention.
pub fn paired() -> Vec<(String, Calls)> {
    ROWS.iter()
        .filter(|Row(.., contention)| *contention == Contention::None)
        .map(|&Row(case, arrivals, _)| (case.into(), Calls::Open(arrivals)))
        .collect()
}

async fn compare(
    options: &Options,
    groups: &[Group],
    Row(case, arrivals, contention): &Row,
    keys: u32,
    samples: &mut Samples,
) -> Result<()> {
    let protocol = match contention {
        Contention::Starved => Protocol::H2c,
        _ => options.protocols[0],
    };
    let mut order: Vec<_> = groups.iter().collect();
    for _ in 0..options.rounds() {
        for group in &order {
            group.set_paused(false);
            let count = if *contention == Contention::Busy {
                2
            } else {
                0
            };
            let busy = (0..count)
                .map(|_| spin(group))
                .collect::<Result<Vec<_>>>()?;
            let values = arrivals.measure(group, protocol, keys, options.duration());
            let label = group.system.label(protocol);
            let values = values.await.with_context(|| format!("{case} on {label}"))?;
            drop(busy);
            samples.add(case, &label, values);
            end_turn(group, true).await;
        }
        order.reverse();
    }
    Ok(())
}

/// Starts a process that uses a whole core until it is dropped.
fn spin(group: &Group) -> Result<Process> {
    let mut command = process::command(Path::new("sh"));
    command.args(["-c", "while :; do :; done"]);
    let log = group.directory.path().join("busy.log");
    Process::start(command, log, libc::SIGKILL)
}

/// Limits Flower's median write latency in each row to a multiple of a peer's.
fn compare_medians(all: &[Measurement], peer: System, limit: f64, required: bool) -> Vec<Check> {
    let check = |Row(case, ..): &Row| {
        let p50 = |system| find(all, case, system, Metric::AcknowledgedMs);
        let check = Check::at_most(&format!("Write p50, {case}"), p50(System::Flower), limit);
        Check {
            required,
            ..check.times(peer.name(), p50(peer))
        }
    };
    ROWS.iter().map(check).collect()
}

/// The requirement and the goal of each row.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let etcd = |limit, required| compare_medians(all, System::Etcd, limit, required);
    let cpu = |system| find(all, STARVED, system, Metric::ServerMicrosPerCall);
    let starved = Check::at_most(
        "CPU per call, half a core in total",
        cpu(System::Flower),
        0.8,
    )
    .times(System::Etcd.name(), cpu(System::Etcd));
    [etcd(1.25, true), etcd(0.5, false), vec![starved.goal()]].concat()
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let names = SYSTEMS.map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    for Row(case, ..) in &ROWS {
        for (figure, metric) in [("p50", Metric::AcknowledgedMs), ("p99", Metric::WriteP99Ms)] {
            let values = SYSTEMS.map(|system| find(all, case, system, metric));
            table.push(&format!("Write {figure} at {case}, ms"), metric, &values);
        }
    }
    table.summary()
}
