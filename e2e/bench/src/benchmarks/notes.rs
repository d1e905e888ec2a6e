//! The path that applications take: signed-in users, many tenants and a bundle with libraries.

use anyhow::{Context, Result, ensure};

use super::table::end_turn;
use crate::load::Load;
use crate::load::arrivals::{Arrivals, CLIENTS};
use crate::options::Options;
use crate::paired::Calls;
use crate::report::summary::{Comparison, Headline, Summary};
use crate::report::targets::Check;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, number};
use crate::systems::System;
use crate::systems::notes::{Callers, Notes, add_service_copy};
use crate::workload::Operation::{self, Document, FreshRead, List, Read, Write};
use Setup::{ExpiringReceipts, SlowDisk, Usual};

const SYSTEMS: [System; 3] = [System::Flower, System::Node, System::Postgres];
const FLOWER: &str = System::Flower.name();
const NODE: &str = System::Node.name();
const POSTGRES: &str = System::Postgres.name();
const BALANCED: &str = "Flower, all nodes";
const SERVICE: &str = "Flower, client token";
/// The time added to every fsync in the last rows, as on a network volume.
const FSYNC_DELAY_MICROS: u32 = 2_000;

/// The calls of a row.
#[derive(Clone, Copy)]
pub(super) enum Workload {
    /// This many clients, each of which waits for its last call.
    Closed(Operation, usize),
    Open(Arrivals),
}

/// How the servers of a row differ from the first ones.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    Usual,
    ExpiringReceipts,
    SlowDisk,
}

struct Row {
    case: &'static str,
    workload: Workload,
    setup: Setup,
}

const fn closed(case: &'static str, operation: Operation, clients: usize, setup: Setup) -> Row {
    Row {
        case,
        workload: Workload::Closed(operation, clients),
        setup,
    }
}

const fn open(case: &'static str, rate: f64, reads: f64, setup: Setup) -> Row {
    Row {
        case,
        workload: Workload::Open(Arrivals { rate, reads }),
        setup,
    }
}

/// The row of concurrent reads.
pub const READS: &str = "Uncached reads, 64 clients";
/// The row of concurrent writes.
pub const WRITES: &str = "Writes, 64 clients";
const LIGHT: &str = "300 calls/s, 70% reads";
const MODERATE: &str = "1,500 calls/s, 70% reads";
const BUSY: &str = "3,000 calls/s, 70% reads";
const MEMORY: &str = "Memory of the whole system";

const ROWS: [Row; 14] = [
    closed(READS, Read, 64, Usual),
    closed("Fresh reads, 64 clients", FreshRead, 64, Usual),
    closed("Lists of 50 rows, 64 clients", List, 64, Usual),
    closed("Documents of 4 KB, 64 clients", Document, 64, Usual),
    closed(WRITES, Write, 64, Usual),
    closed("Writes, 1 client", Write, 1, Usual),
    open(LIGHT, 300.0, 0.7, Usual),
    open(MODERATE, 1_500.0, 0.7, Usual),
    open(BUSY, 3_000.0, 0.7, Usual),
    closed(
        "Writes, 64 clients, expiring receipts",
        Write,
        64,
        ExpiringReceipts,
    ),
    open(
        "1,500 calls/s, 70% reads, expiring receipts",
        1_500.0,
        0.7,
        ExpiringReceipts,
    ),
    open(
        "3,000 calls/s, 70% reads, 2 ms fsync",
        3_000.0,
        0.7,
        SlowDisk,
    ),
    closed("Writes, 64 clients, 2 ms fsync", Write, 64, SlowDisk),
    closed("Writes, 1 client, 2 ms fsync", Write, 1, SlowDisk),
];

/// Runs all rows. Each setup gets new servers.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let keys = options.size(100_000, 10_000);
    let selected = Vec::from_iter(ROWS.into_iter().filter(|row| options.selects(row.case)));
    ensure!(!selected.is_empty(), "--only matches no workload");
    for rows in selected.chunk_by(|a, b| a.setup == b.setup) {
        let mut options = options.clone();
        options.fsync_delay_micros = (rows[0].setup == SlowDisk).then_some(FSYNC_DELAY_MICROS);
        let mut systems = Vec::new();
        for system in SYSTEMS.iter().filter(|s| options.systems.contains(s)) {
            eprintln!("  starting {} with {keys} notes", system.name());
            let notes = match rows[0].setup {
                ExpiringReceipts => Notes::start_expiring(*system, &options, keys).await?,
                Usual | SlowDisk => Notes::start(*system, &options, keys).await?,
            };
            warm_up(&options, &notes, keys).await?;
            end_turn(&notes.group, true).await;
            systems.push(notes);
        }
        for row in rows {
            compare(&options, &systems, row, keys, samples).await?;
        }
        if let Some(flower) = systems
            .iter()
            .find(|notes| notes.group.system == System::Flower)
        {
            compare_tokens(&options, flower, rows, keys, samples).await?;
        }
    }
    Ok(())
}

/// Lets every server load its code and fill its pool, and lets V8 compile its hot functions.
pub(super) async fn warm_up(options: &Options, notes: &Notes, keys: u32) -> Result<()> {
    let passes = match notes.group.system {
        System::Node => options.size(6, 1),
        // One process gets all calls, where three of Node share them.
        System::Workerd => options.size(3, 1),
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

/// The rows on which two binaries are compared: those of the usual setup.
pub fn paired(keys: u32) -> Vec<(String, Calls)> {
    let calls = |row: &Row| match row.workload {
        Workload::Closed(operation, clients) => Calls::Closed(Load {
            clients,
            ..Load::new(operation, keys)
        }),
        Workload::Open(arrivals) => Calls::Open(arrivals),
    };
    let rows = ROWS.iter().filter(|row| row.setup == Usual);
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
    }
    take_turns(options, turns, row.case, row.workload, keys, samples).await
}

/// Compares end users with the client token. That needs a second copy of the notes, so it follows
/// all comparisons with other systems.
async fn compare_tokens(
    options: &Options,
    flower: &Notes,
    rows: &[Row],
    keys: u32,
    samples: &mut Samples,
) -> Result<()> {
    let rows = Vec::from_iter(
        rows.iter()
            .filter(|row| [READS, WRITES].contains(&row.case)),
    );
    if !rows.is_empty() {
        add_service_copy(&flower.group, keys).await?;
        end_turn(&flower.group, true).await;
    }
    for row in rows {
        let turns = vec![
            (flower, Callers::Users, FLOWER),
            (flower, Callers::Service, SERVICE),
        ];
        take_turns(
            options,
            turns,
            &token_case(row.case),
            row.workload,
            keys,
            samples,
        )
        .await?;
    }
    Ok(())
}

fn token_case(case: &str) -> String {
    format!("{case}, two copies")
}

/// Measures a workload on each system in turn, and reverses their order every round.
pub(super) async fn take_turns(
    options: &Options,
    mut turns: Vec<(&Notes, Callers, &str)>,
    case: &str,
    workload: Workload,
    keys: u32,
    samples: &mut Samples,
) -> Result<()> {
    for _ in 0..options.rounds() {
        for &(notes, callers, label) in &turns {
            let values = measure(options, notes, callers, workload, keys).await;
            let values = values.with_context(|| format!("{case} on {label}"))?;
            samples.add(case, label, values);
            let writes = matches!(workload, Workload::Closed(Write, _) | Workload::Open(_));
            end_turn(&notes.group, writes).await;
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
    for (case, noun, of_postgres, on_leader, on_all_nodes) in [
        (READS, "read", 0.95, 3.0, 2.4),
        (WRITES, "write", 0.8, 2.5, 2.0),
    ] {
        let rate = |suffix, sides, limit| {
            let title = format!("End users' {noun}s per second{suffix}");
            relative(all, &title, case, Metric::CallsPerSecond, sides, limit)
        };
        let cpu = |label| find_labelled(all, &token_case(case), label, Metric::ServerMicrosPerCall);
        checks.extend([
            rate("", [FLOWER, POSTGRES], 0.8),
            rate("", [FLOWER, POSTGRES], of_postgres).goal(),
            rate(" on the leader", [FLOWER, NODE], on_leader).goal(),
            rate(" on all nodes", [BALANCED, NODE], on_all_nodes).goal(),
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
            0.55,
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

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let mut table = Comparison::new(&[BALANCED, "Flower, leader"], &[NODE, POSTGRES]);
    let mut push = |title: String, case, metric| {
        let values =
            [BALANCED, FLOWER, NODE, POSTGRES].map(|label| find_labelled(all, case, label, metric));
        table.push(&title, metric, &values);
    };
    push(format!("{MEMORY}, MiB"), WRITES, Metric::SystemMib);
    for row in &ROWS {
        let setup = match row.setup {
            Usual => "",
            ExpiringReceipts => ", expiring receipts",
            SlowDisk => ", slow disk",
        };
        match row.workload {
            Workload::Closed(operation, clients) => {
                let calls = match operation {
                    Write => "Writes",
                    FreshRead => "Fresh reads",
                    List => "Lists of 50 rows",
                    Document => "Documents of 4 KB",
                    _ => "Reads",
                };
                let plural = if clients == 1 { "" } else { "s" };
                let title = format!("{calls}/s, {clients} client{plural}{setup}");
                push(title, row.case, Metric::CallsPerSecond);
            }
            Workload::Open(arrivals) => {
                for (figure, metric) in [
                    ("Read p50", Metric::ReadP50Ms),
                    ("Read p99", Metric::ReadP99Ms),
                    ("Write p50", Metric::AcknowledgedMs),
                    ("Write p99", Metric::WriteP99Ms),
                ] {
                    let title = format!("{figure} at {} calls/s{setup}, ms", number(arrivals.rate));
                    push(title, row.case, metric);
                }
            }
        }
    }
    Summary {
        headlines: headlines(all),
        ..table.summary()
    }
}

fn headlines(all: &[Measurement]) -> Vec<Headline> {
    let headline = |title: &str, case, metric| Headline {
        title: title.into(),
        flower: find_labelled(all, case, BALANCED, metric),
        node: find_labelled(all, case, NODE, metric),
        postgres: find_labelled(all, case, POSTGRES, metric),
    };
    let rate = Metric::CallsPerSecond;
    let tail = Metric::WriteP99Ms;
    vec![
        headline(&format!("{MEMORY}, MiB"), WRITES, Metric::SystemMib),
        headline("Uncached reads/s, 64 clients", READS, rate),
        headline("Durable writes/s, 64 clients", WRITES, rate),
        headline("Write p99 at 300 calls/s with 70% reads, ms", LIGHT, tail),
        headline("The same at 1,500 calls/s", MODERATE, tail),
        headline("The same at 3,000 calls/s", BUSY, tail),
    ]
}
