//! A burst of twice the calls that a group can serve, and the recovery from it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::table::end_turn;
use crate::host::cgroup::Cgroup;
use crate::host::usage::{self, Usage};
use crate::http::metrics::Metrics;
use crate::load::{arrivals::Arrivals, proxy::Proxy};
use crate::options::Options;
use crate::report::summary::{Summary, by_case};
use crate::report::{Measurement, Metric, Samples, Values, find, targets::Check};
use crate::systems::{Group, System, notes::Notes};

/// The default bound on the connections to each node, which is twice the node's own.
pub const CONNECTIONS: u32 = 4_096;
const LIMIT_MIB: u64 = 512;
/// The calls in flight while the capacity is measured.
pub const CLIENTS: usize = 192;

/// The name of each workload, and its share of reads.
const MIXES: [(&str, f64); 2] = [("70% reads", 0.7), ("writes", 0.0)];

const WARM_UP: &str = "warm-up";
const CAPACITY: &str = "capacity";
const BEFORE: &str = "before";
const BURST: &str = "burst";
const AFTER: &str = "2 s later";
const WHOLE: &str = "whole run";

#[derive(Clone, Copy)]
enum Pace {
    /// As many calls as the group serves, which gives its capacity.
    Saturated,
    /// This multiple of the capacity.
    Times(f64),
}

fn phases(unit: Duration) -> [(&'static str, Pace, Duration); 6] {
    let usual = Pace::Times(0.25);
    [
        (WARM_UP, Pace::Saturated, unit),
        (CAPACITY, Pace::Saturated, unit * 3),
        (BEFORE, usual, unit * 2),
        (BURST, Pace::Times(2.0), unit * 10),
        ("recovery", usual, Duration::from_secs(2)),
        (AFTER, usual, unit * 2),
    ]
}

/// Runs each workload once, on a new group. An OOM kill is an error.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut mixes = MIXES.to_vec();
    mixes.retain(|(mix, _)| options.selects(mix));
    ensure!(!mixes.is_empty(), "--only must match reads or writes");
    for mix in mixes {
        let cgroups: Vec<_> = (0..3)
            .map(|_| Cgroup::create(LIMIT_MIB))
            .collect::<Result<_>>()?;
        let result = measure(options, &cgroups, mix, samples).await;
        cgroups.iter().try_for_each(Cgroup::check)?;
        result?;
    }
    Ok(())
}

async fn measure(
    options: &Options,
    cgroups: &[Cgroup],
    (mix, reads): (&str, f64),
    samples: &mut Samples,
) -> Result<()> {
    let keys = options.size(100_000, 10_000);
    let mut notes = Notes::start_in(System::Flower, options, keys, cgroups).await?;
    notes.group.keep_data(options);
    let group = &notes.group;
    let leader = group.leader().await?;
    eprintln!(
        "  node {leader} leads, with process id {}",
        group.processes[leader].id()
    );
    let first_term = term(group).await?;
    let mut proxy = Proxy::new(notes.entrances(), keys, options.overload_connections);
    let mut capacity = 0.0;
    let mut resources = Vec::new();
    for (phase, pace, duration) in phases(options.duration()) {
        if phase == BEFORE {
            end_turn(group, true).await;
        }
        eprintln!("  {mix}, {phase} starts at {:.3}", jiff::Timestamp::now());
        let before = Usage::now(&group.processes, group.directory.path())?;
        let start = Instant::now();
        match pace {
            Pace::Saturated => capacity = proxy.saturate(reads, CLIENTS, duration).await?,
            Pace::Times(factor) => {
                ensure!(capacity > 0.0, "no call succeeded");
                let rate = capacity * factor;
                proxy.offer(Arrivals { rate, reads }, duration).await?;
            }
        }
        resources.push((phase, resources_since(group, &before, start)?));
    }
    let periods = proxy.finish().await?;
    let mut record = |phase: &str, values| {
        samples.add(&format!("{mix}, {phase}"), System::Flower.name(), values);
    };
    for (period, (phase, used)) in periods.iter().zip(&resources) {
        let mut values = period.values();
        values.extend(used);
        record(phase, values);
    }
    for (period, (phase, _)) in periods.iter().zip(&resources) {
        for (code, count) in &period.errors {
            record(
                &format!("{phase}: {code}"),
                [(Metric::Errors, f64::from(*count))].into(),
            );
        }
    }
    group.leader().await?;
    record(
        WHOLE,
        [(Metric::Elections, term(group).await? - first_term)].into(),
    );
    Ok(())
}

/// The highest Raft term. It rises with every election, even one that the same node wins.
async fn term(group: &Group) -> Result<f64> {
    let mut highest = 0.0;
    for port in &group.admin_ports {
        highest = Metrics::scrape(*port)
            .await?
            .get("flower_term")?
            .max(highest);
    }
    Ok(highest)
}

/// The CPU use since `start`, and the highest peak memory of any node.
fn resources_since(group: &Group, before: &Usage, start: Instant) -> Result<Values> {
    let after = Usage::now(&group.processes, group.directory.path())?;
    let seconds = start.elapsed().as_secs_f64();
    let mut peak = 0.0;
    for process in &group.processes {
        peak = usage::status_mib(process, "VmHWM:")?.max(peak);
    }
    Ok(Values::from([
        (
            Metric::ServerCores,
            (after.server - before.server) / seconds,
        ),
        (
            Metric::DriverCores,
            (after.driver - before.driver) / seconds,
        ),
        (Metric::PeakMib, peak),
    ]))
}

/// The group must keep its leader and its throughput, and recover at once.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let mut checks = Vec::new();
    for (mix, _) in MIXES {
        let get = |phase, metric| find(all, &format!("{mix}, {phase}"), System::Flower, metric);
        let capacity = get(CAPACITY, Metric::CallsPerSecond);
        if capacity.is_none() {
            continue;
        }
        let title = |figure| format!("{figure}, {mix}");
        let in_burst = |figure, metric, limit| {
            Check::at_least(&title(figure), get(BURST, metric), limit).times(CAPACITY, capacity)
        };
        let recovered = |figure, metric, limit| {
            Check::at_most(&title(figure), get(AFTER, metric), limit)
                .times("before it", get(BEFORE, metric))
        };
        checks.extend([
            Check::at_most(&title("Elections"), get(WHOLE, Metric::Elections), 0.0),
            in_burst("Offered load", Metric::OfferedPerSecond, 1.9),
            in_burst("Goodput", Metric::CallsPerSecond, 0.9),
            recovered("p50 after the burst", Metric::P50Ms, 1.5),
            recovered("p99 after the burst", Metric::P99Ms, 2.0).goal(),
            Check::at_most(
                &title("Refusals after the burst"),
                get(AFTER, Metric::Refused),
                0.0,
            ),
        ]);
    }
    checks
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let columns = [
        ("Offered/s", Metric::OfferedPerSecond),
        ("Served/s", Metric::CallsPerSecond),
        ("p50, ms", Metric::P50Ms),
        ("p99, ms", Metric::P99Ms),
        ("Peak memory, MiB", Metric::PeakMib),
        ("Generator, cores", Metric::DriverCores),
        ("Refused", Metric::Refused),
        ("Failed", Metric::Failed),
    ];
    let phases = all.iter().filter(|measured| {
        measured.get(Metric::CallsPerSecond).is_some() && !measured.case.ends_with(WARM_UP)
    });
    let mut text = by_case("Phase", phases, &columns);
    for (mix, _) in MIXES {
        let rate = |phase| {
            find(
                all,
                &format!("{mix}, {phase}"),
                System::Flower,
                Metric::CallsPerSecond,
            )
        };
        if let Some((burst, capacity)) = rate(BURST).zip(rate(CAPACITY)) {
            let percent = burst / capacity * 100.0;
            text += &format!(
                "In the burst of {mix}, the nodes served {percent:.0}% of their capacity. "
            );
        }
    }
    let elections: f64 = all
        .iter()
        .filter_map(|measured| measured.get(Metric::Elections))
        .sum();
    format!("{text}Leader elections: {elections}.\n\n").into()
}
