//! The garden benchmark: an audited pizza application on many tenants and Raft groups.

mod actors;
mod audit;
mod client;
mod cluster;
mod key_value;
pub mod report;
pub mod results;
mod run;
mod servers;
pub mod settings;
mod tally;
mod tenant;
mod workload;

use anyhow::{Context, Result};

use crate::options::Options;
use crate::report::summary::{self, Comparison, Summary};
use crate::report::{
    Measurement, Metric, Samples, Values, find, number, targets::Check, wording::describe,
};
use crate::systems::System;
use results::Garden;
use settings::{Routing, Settings};

const PIZZA: &str = include_str!("../../../docs/examples/pizza.js");

const MAIN: &str = "main";
const DIRECT: &str = "direct";
const PROXIED: &str = "proxied";
const ONE_GROUP: &str = "one group";
const KEY_VALUE: &str = "key-value";
const RATIOS: &str = "direct / one group";
const ROUTING: &str = "proxied / direct";

/// Runs the main workload, then the comparisons, each on a new cluster.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<Garden> {
    let mut settings = options.garden.clone();
    let mut programs = vec![("Driver", std::env::current_exe()?)];
    if options.target.url.is_empty() {
        programs.push(("Server", options.flower()?));
    } else {
        settings = Settings {
            chaos: false,
            routing: Routing::Proxied,
            comparison_duration: 0,
            ..settings
        };
    }
    settings.validate()?;
    let with_etcd = settings.comparison_duration > 0 && options.systems.contains(&System::Etcd);
    if with_etcd {
        // Report a missing program now instead of after the other runs.
        System::Etcd.version(options)?;
    }
    let read = |path: &std::path::Path| {
        std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let application = match &options.target.application {
        Some(path) => String::from_utf8(read(path)?)?,
        None => PIZZA.into(),
    };
    let measure = async |samples: &mut Samples, name, settings| {
        let run = run::run(name, options, settings, &application).await?;
        samples.add(name, System::Flower.name(), run.values());
        anyhow::Ok(run)
    };
    let mut garden = Garden {
        main: measure(samples, MAIN, settings.clone()).await?,
        comparisons: Vec::new(),
        hashes: vec![[
            "Application".into(),
            cluster::sha256(application.as_bytes()),
        ]],
    };
    // The runs take turns, so that a change in the machine's speed affects both sides of a ratio.
    let comparisons = comparisons(&settings);
    for round in 0..options.rounds() {
        let mut previous = None;
        for (name, settings) in &comparisons {
            let run = measure(samples, name, settings.clone()).await?;
            if let Some(previous) = previous.replace(run.values()) {
                compare(samples, name, &previous, &run.values());
            }
            if round == 0 || !run.errors().is_empty() {
                garden.comparisons.push(run);
            }
        }
        if with_etcd && let Some((_, one_group)) = comparisons.last() {
            for system in [System::Etcd, System::Flower] {
                let values = key_value::run(system, options, one_group.clone()).await?;
                samples.add(KEY_VALUE, system.name(), values);
            }
        }
    }
    for (name, path) in programs {
        garden
            .hashes
            .push([name.into(), cluster::sha256(&read(&path)?)]);
    }
    Ok(garden)
}

/// Records the ratios between a comparison and the one before it.
fn compare(samples: &mut Samples, name: &str, previous: &Values, current: &Values) {
    let (case, values) = match name {
        DIRECT => {
            let ratio = ratios(current, previous).remove(&Metric::CoreSecondRatio);
            (
                ROUTING,
                ratio
                    .map(|ratio| (Metric::CpuRatio, ratio))
                    .into_iter()
                    .collect(),
            )
        }
        _ => (RATIOS, ratios(previous, current)),
    };
    samples.add(case, System::Flower.name(), values);
}

/// Compares consecutive runs. Two medians could come from rounds with different machine speeds.
fn ratios(all: &Values, one: &Values) -> Values {
    let pairs = [
        (Metric::GoodputRatio, Metric::CallsPerSecond),
        (Metric::CoreSecondRatio, Metric::CallsPerCoreSecond),
    ];
    let divide = |(ratio, metric)| Some((ratio, all.get(&metric)? / one.get(&metric)?));
    pairs.into_iter().filter_map(divide).collect()
}

/// The runs without leader kills, at the same rate of orders. The last puts all tenants,
/// customers and couriers on one group.
fn comparisons(main: &Settings) -> Vec<(&'static str, Settings)> {
    let orders = main.max_orders * main.comparison_duration as usize / main.duration as usize;
    let direct = Settings {
        max_orders: orders.clamp(main.tenants, main.max_orders),
        duration: main.comparison_duration,
        warmup: main.comparison_warmup,
        chaos: false,
        routing: Routing::Direct,
        ..main.clone()
    };
    let proxied = Settings {
        routing: Routing::Proxied,
        ..direct.clone()
    };
    let one_group = Settings {
        groups: 1,
        tenants: main.tenants * main.groups,
        concurrency: main.customers(),
        workers: main.workers * main.groups,
        max_orders: direct.max_orders * main.groups,
        ..direct.clone()
    };
    match (main.comparison_duration, main.groups) {
        (0, _) => Vec::new(),
        (_, 1) => vec![(ONE_GROUP, one_group)],
        _ => vec![(PROXIED, proxied), (DIRECT, direct), (ONE_GROUP, one_group)],
    }
}

/// The targets. Those of skipped comparisons are left out.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let get = |case, metric| find(all, case, System::Flower, metric);
    let total = |metric| {
        let runs = all.iter().filter(|run| run.is_of(System::Flower));
        runs.filter_map(|run| run.get(metric))
            .reduce(|sum, count| sum + count)
    };
    let mut checks = vec![
        Check::at_most("Failed customer calls", total(Metric::Failed), 0.0),
        Check::at_most("Audit violations", total(Metric::Violations), 0.0),
        Check::at_most(
            "Timer lateness p99 outside failovers",
            get(MAIN, Metric::LatenessP99Ms),
            2.0,
        )
        .times("mutation p99", get(MAIN, Metric::MutationP99Ms))
        .goal(),
    ];
    if let ratio @ Some(_) = get(ROUTING, Metric::CpuRatio) {
        let check = Check::at_most("CPU per call through any node", ratio, 1.75);
        checks.push(check.times("direct routing", Some(1.0)).goal());
    }
    if let etcd @ Some(_) = find(all, KEY_VALUE, System::Etcd, Metric::CallsPerCoreSecond) {
        for case in [ONE_GROUP, KEY_VALUE] {
            let flower = get(case, Metric::CallsPerCoreSecond);
            let title = format!("Calls per server core-second, {case}");
            checks.push(
                Check::at_least(&title, flower, 2.0)
                    .times("etcd", etcd)
                    .goal(),
            );
        }
    }
    for (title, metric) in [
        ("Goodput, all groups", Metric::GoodputRatio),
        (
            "Calls per server core-second, all groups",
            Metric::CoreSecondRatio,
        ),
    ] {
        if get(DIRECT, Metric::CallsPerSecond).is_some() {
            let ratio = Check::at_least(title, get(RATIOS, metric), 0.7);
            checks.push(ratio.times(ONE_GROUP, Some(1.0)).goal());
        }
    }
    checks
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let get = |case, metric| find(all, case, System::Flower, metric);
    let main = |metric| get(MAIN, metric).map(number);
    let ratio = |case, metric| describe(metric, get(case, metric));
    let violations = all
        .iter()
        .filter_map(|run| run.get(Metric::Violations))
        .reduce(|sum, count| sum + count);
    let text = summary::results([
        ("Calls/s", main(Metric::CallsPerSecond)),
        ("p50, ms", main(Metric::P50Ms)),
        ("p99, ms", main(Metric::P99Ms)),
        (
            "Timer lateness p99 outside failovers, ms",
            main(Metric::LatenessP99Ms),
        ),
        ("Failed calls", main(Metric::Failed)),
        ("Errors that the audits found", violations.map(number)),
        (
            "Calls/s, against a single group",
            ratio(RATIOS, Metric::GoodputRatio),
        ),
        (
            "Calls per second of CPU time, against a single group",
            ratio(RATIOS, Metric::CoreSecondRatio),
        ),
        (
            "CPU per call through any node, against calling the tenant's group",
            ratio(ROUTING, Metric::CpuRatio),
        ),
    ]);
    let names = [System::Flower, System::Etcd].map(System::name);
    let mut table = Comparison::new(&names[..1], &names[1..]);
    let metric = Metric::CallsPerCoreSecond;
    let etcd = find(all, KEY_VALUE, System::Etcd, metric);
    for (calls, case) in [("Pizza calls", ONE_GROUP), ("Puts and gets", KEY_VALUE)] {
        let title = format!("{calls} per second of CPU time, one group");
        table.push(&title, metric, &[get(case, metric), etcd]);
    }
    let mut summary = table.summary();
    summary.text.insert_str(0, &text);
    summary
}
