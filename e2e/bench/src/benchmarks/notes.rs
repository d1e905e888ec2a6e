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

const SYSTEMS: [System; 3] = [System::Flower, System::Node, System::Postgres];
const FLOWER: &str = System::Flower.name();
const NODE: &str = System::Node.name();
const POSTGRES: &str = System::Postgres.name();
const BALANCED: &str = "Flower, all nodes";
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
const BUSY: &str = "3,000 calls/s, 70% reads";
const MEMORY: &str = "Memory of the whole system";

const ROWS: [Row; 8] = [
    closed(READS, Read, 64, false),
    closed(WRITES, Write, 64, false),
    closed("Writes, 1 client", Write, 1, false),
    open("300 calls/s, 70% reads", 300.0, 0.7, false),
    open(BUSY, 3_000.0, 0.7, false),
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
            warm_up(&options, &notes, keys).await?;
            end_turn(&notes.group, true).await;
            systems.push(notes);
        }
        for row in rows {
            compare(&options, &systems, row, keys, samples).await?;
        }
    }
    Ok(())
}

/// Lets every server load its code and fill its pool, and lets Node compile its hot functions.
async fn warm_up(options: &Options, notes: &Notes, keys: u32) -> Result<()> {
    let passes = match notes.group.system {
        System::Node => options.size(6, 1),
        _ => 1,
    };
    for operation in [Write, Read].repeat(passes) {
        let workload = Workload::Closed(operation, 64);
        let values = measure(options, notes, Callers::BalancedUsers, workload, keys).await?;
        ensure!(
            values[&Metric::Failed] == 0.0,
            "calls failed in the warm-up"
        );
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
        if notes.group.system != System::Flower {
            turns.push((notes, Callers::BalancedUsers, notes.group.system.name()));
            continue;
        }
        turns.push((notes, Callers::Users, FLOWER));
        if !matches!(row.workload, Workload::Closed(_, 1)) {
            turns.push((notes, Callers::BalancedUsers, BALANCED));
        }
        if [READS, WRITES].contains(&row.case) {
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

/// Limits a figure of Flower to a multiple of a peer's.
fn relative(
    all: &[Measurement],
    title: &str,
    case: &str,
    metric: Metric,
    [flower, peer]: [&str; 2],
    limit: f64,
) -> Check {
    let figure = |label| find_labelled(all, case, label, metric);
    Check {
        at_least: metric.higher_is_better(),
        ..Check::at_most(title, figure(flower), limit).times(peer, figure(peer))
    }
}

/// The targets for end users' calls.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let mut checks = Vec::new();
    for (case, noun, of_postgres, of_node) in
        [(READS, "read", 0.95, 3.0), (WRITES, "write", 0.8, 2.5)]
    {
        let rate = |suffix, sides, limit| {
            let title = format!("End users' {noun}s per second{suffix}");
            relative(all, &title, case, Metric::CallsPerSecond, sides, limit)
        };
        let cpu = |label| find_labelled(all, case, label, Metric::ServerMicrosPerCall);
        checks.extend([
            rate("", [FLOWER, POSTGRES], 0.8),
            rate("", [FLOWER, POSTGRES], of_postgres).goal(),
            rate(" on the leader", [FLOWER, NODE], of_node).goal(),
            rate(" on all nodes", [BALANCED, NODE], of_node).goal(),
            Check::at_most(&format!("CPU of an end user's {noun}"), cpu(FLOWER), 1.5)
                .times("the client token", cpu(SERVICE)),
        ]);
    }
    let tail = format!("Write p99, {BUSY}");
    checks.extend([
        relative(
            all,
            MEMORY,
            WRITES,
            Metric::SystemMib,
            [BALANCED, NODE],
            0.5,
        )
        .goal(),
        relative(
            all,
            &tail,
            BUSY,
            Metric::WriteP99Ms,
            [FLOWER, POSTGRES],
            1.5,
        )
        .goal(),
    ]);
    checks
}

/// Compares the memory, and each row's rate or 99th percentile of write latency, with both peers'.
/// PostgreSQL is compared with both of Flower's columns.
pub fn parity(all: &[Measurement]) -> Vec<Check> {
    let mut checks = Vec::new();
    for Row { case, workload, .. } in &ROWS {
        let (unit, metric, beside_node) = match workload {
            Workload::Closed(_, 1) => ("calls/s", Metric::CallsPerSecond, FLOWER),
            Workload::Closed(..) => ("calls/s", Metric::CallsPerSecond, BALANCED),
            Workload::Open(_) => ("write p99", Metric::WriteP99Ms, BALANCED),
        };
        let mut pairs = vec![[FLOWER, POSTGRES], [beside_node, NODE]];
        if beside_node == BALANCED {
            pairs.push([BALANCED, POSTGRES]);
        }
        for sides in pairs {
            let column = match sides[0] {
                BALANCED => ", all nodes",
                _ => "",
            };
            let title = format!("{case}: {unit}{column}");
            checks.push(relative(all, &title, case, metric, sides, 1.0));
            if *case == WRITES {
                let title = format!("{MEMORY}{column}");
                checks.push(relative(all, &title, case, Metric::SystemMib, sides, 1.0));
            }
        }
    }
    checks
}

/// The headline table, with one column per system.
pub fn comparison(all: &[Measurement]) -> String {
    let mut table = Table::new(["Workload", BALANCED, NODE, "Flower, leader", POSTGRES], 1);
    let mut push = |title: String, case: &str, metrics: &[Metric]| {
        let cells = [BALANCED, NODE, FLOWER, POSTGRES].map(|label| {
            let figure = |metric: &Metric| find_labelled(all, case, label, *metric);
            Vec::from_iter(metrics.iter().filter_map(figure).map(number)).join(" / ")
        });
        if cells.iter().any(|cell| !cell.is_empty()) {
            table
                .rows
                .push(std::iter::once(title).chain(cells).collect());
        }
    };
    push(format!("{MEMORY}, MiB"), WRITES, &[Metric::SystemMib]);
    for Row { case, workload, .. } in &ROWS {
        match workload {
            Workload::Closed(..) => {
                push(format!("{case}: calls/s"), case, &[Metric::CallsPerSecond])
            }
            Workload::Open(_) => {
                let metrics = [Metric::AcknowledgedMs, Metric::WriteP99Ms];
                push(format!("{case}: write p50 / p99, ms"), case, &metrics);
            }
        }
        if *case == BUSY {
            let metrics = [Metric::ReadP50Ms, Metric::ReadP99Ms];
            push(format!("{case}: read p50 / p99, ms"), case, &metrics);
        }
    }
    table.text()
}
