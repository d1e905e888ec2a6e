//! The path that applications take: signed-in users, many tenants and a bundle with libraries.

use anyhow::{Context, Result, ensure};

use super::table::end_turn;
use crate::load::Load;
use crate::load::arrivals::{Arrivals, CLIENTS};
use crate::options::Options;
use crate::paired::Calls;
use crate::report::targets::Check;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, number, tables::Table};
use crate::systems::System;
use crate::systems::notes::{Callers, Notes};
use crate::workload::Operation::{self, Read, Write};

const SYSTEMS: [System; 2] = [System::Flower, System::Postgres];
const SERVICE: &str = "Flower, client token";
/// The time added to every fsync in the last rows, as on a network volume.
const FSYNC_DELAY_MICROS: u32 = 2_000;

#[derive(Clone, Copy)]
enum Workload {
    /// This many clients, each of which waits for its last call.
    Closed(Operation, usize),
    Open(Arrivals),
}

struct Row {
    case: &'static str,
    workload: Workload,
    slow_disk: bool,
}

const fn closed(case: &'static str, operation: Operation, clients: usize, slow_disk: bool) -> Row {
    Row {
        case,
        workload: Workload::Closed(operation, clients),
        slow_disk,
    }
}

const fn open(case: &'static str, rate: f64, reads: f64, slow_disk: bool) -> Row {
    Row {
        case,
        workload: Workload::Open(Arrivals { rate, reads }),
        slow_disk,
    }
}

const READS: &str = "Uncached reads, 64 clients";
const WRITES: &str = "Writes, 64 clients";

const ROWS: [Row; 8] = [
    closed(READS, Read, 64, false),
    closed(WRITES, Write, 64, false),
    closed("Writes, 1 client", Write, 1, false),
    open("300 calls/s, 70% reads", 300.0, 0.7, false),
    open("3,000 calls/s, 70% reads", 3_000.0, 0.7, false),
    open("3,000 calls/s, 70% reads, 2 ms fsync", 3_000.0, 0.7, true),
    closed("Writes, 64 clients, 2 ms fsync", Write, 64, true),
    closed("Writes, 1 client, 2 ms fsync", Write, 1, true),
];

/// Runs all rows. Those with a slow disk get new servers.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let keys = options.size(100_000, 10_000);
    let selected = Vec::from_iter(ROWS.into_iter().filter(|row| options.selects(row.case)));
    ensure!(!selected.is_empty(), "--only matches no workload");
    for rows in selected.chunk_by(|a, b| a.slow_disk == b.slow_disk) {
        let mut options = options.clone();
        options.fsync_delay_micros = rows[0].slow_disk.then_some(FSYNC_DELAY_MICROS);
        let mut systems = Vec::new();
        for system in SYSTEMS.iter().filter(|s| options.systems.contains(s)) {
            eprintln!("  starting {} with {keys} notes", system.name());
            let notes = Notes::start(*system, &options, keys).await?;
            end_turn(&notes.group, true).await;
            systems.push(notes);
        }
        for row in rows {
            compare(&options, &systems, row, keys, samples).await?;
        }
    }
    Ok(())
}

/// The rows on which two binaries are compared: those without a slow disk.
pub fn paired(keys: u32) -> Vec<(String, Calls)> {
    let calls = |row: &Row| match row.workload {
        Workload::Closed(operation, clients) => Calls::Closed(Load {
            clients,
            ..Load::new(operation, keys)
        }),
        Workload::Open(arrivals) => Calls::Open(arrivals),
    };
    let rows = ROWS.iter().filter(|row| !row.slow_disk);
    rows.map(|row| (row.case.into(), calls(row))).collect()
}

async fn compare(
    options: &Options,
    systems: &[Notes],
    row: &Row,
    keys: u32,
    samples: &mut Samples,
) -> Result<()> {
    let mut turns = Vec::new();
    for notes in systems {
        turns.push((notes, Callers::Users, notes.group.system.name()));
        if notes.group.system == System::Flower && [READS, WRITES].contains(&row.case) {
            turns.push((notes, Callers::Service, SERVICE));
        }
    }
    for _ in 0..options.rounds() {
        for &(notes, callers, label) in &turns {
            let values = measure(options, notes, callers, row.workload, keys).await;
            let values = values.with_context(|| format!("{} on {label}", row.case))?;
            samples.add(row.case, label, values);
            end_turn(&notes.group, row.case != READS).await;
        }
        turns.reverse();
    }
    Ok(())
}

async fn measure(
    options: &Options,
    notes: &Notes,
    callers: Callers,
    workload: Workload,
    keys: u32,
) -> Result<Values> {
    let (group, duration) = (&notes.group, options.duration());
    match workload {
        Workload::Closed(operation, count) => {
            let (leader, clients) = notes.connect(callers, count).await?;
            let load = Load::new(operation, keys);
            load.measure_with(group, leader, clients, duration).await
        }
        Workload::Open(arrivals) => {
            let (_, clients) = notes.connect(callers, CLIENTS).await?;
            arrivals.measure_with(group, clients, keys, duration).await
        }
    }
}

/// The targets for end users' calls.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let [flower, postgres] = SYSTEMS.map(System::name);
    let mut checks = Vec::new();
    for (case, noun) in [(READS, "read"), (WRITES, "write")] {
        let rate = |label| find_labelled(all, case, label, Metric::CallsPerSecond);
        let cpu = |label| find_labelled(all, case, label, Metric::ServerMicrosPerCall);
        checks.extend([
            Check::at_least(&format!("End users' {noun}s per second"), rate(flower), 0.8)
                .times(postgres, rate(postgres)),
            Check::at_most(&format!("CPU of an end user's {noun}"), cpu(flower), 1.5)
                .times("the client token", cpu(SERVICE)),
        ]);
    }
    checks
}

/// Compares each row's rate, or its 99th percentile of write latency, with PostgreSQL's.
pub fn parity(all: &[Measurement]) -> Vec<Check> {
    let compare = |Row { case, workload, .. }: &Row| {
        let figures =
            |metric| SYSTEMS.map(|system| find_labelled(all, case, system.name(), metric));
        let (check, peer) = match workload {
            Workload::Closed(..) => {
                let [flower, peer] = figures(Metric::CallsPerSecond);
                (
                    Check::at_least(&format!("{case}: calls/s"), flower, 1.0),
                    peer,
                )
            }
            Workload::Open(_) => {
                let [flower, peer] = figures(Metric::WriteP99Ms);
                (
                    Check::at_most(&format!("{case}: write p99"), flower, 1.0),
                    peer,
                )
            }
        };
        check.times(System::Postgres.name(), peer)
    };
    ROWS.iter().map(compare).collect()
}

/// The headline table, with one column per system.
pub fn comparison(all: &[Measurement]) -> String {
    let [flower, postgres] = SYSTEMS.map(System::name);
    let mut table = Table::new(["Workload", flower, postgres], 1);
    for Row { case, workload, .. } in ROWS.iter().filter(|_| !all.is_empty()) {
        let (unit, metrics): (_, &[_]) = match workload {
            Workload::Closed(..) => ("calls/s", &[Metric::CallsPerSecond]),
            Workload::Open(_) => (
                "write p50 / p99, ms",
                &[Metric::AcknowledgedMs, Metric::WriteP99Ms],
            ),
        };
        let cell = |system: System| {
            let figure = |metric: &Metric| find_labelled(all, case, system.name(), *metric);
            Vec::from_iter(metrics.iter().filter_map(figure).map(number)).join(" / ")
        };
        let [flower, postgres] = SYSTEMS.map(cell);
        table.push(&[&format!("{case}: {unit}"), &flower, &postgres], &[]);
    }
    table.text()
}
