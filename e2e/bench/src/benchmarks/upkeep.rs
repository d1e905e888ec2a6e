//! Costs that must not grow with the database: receipts, deployments and metrics scrapes.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use serde_json::json;

use super::partitions::Database;
use crate::host::{MIB, usage};
use crate::http::{Protocol, metrics::Metrics};
use crate::load::Latencies;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find, number, targets::Check};
use crate::systems::flower::{self, Session, Setup};
use crate::systems::{Client, Group, System};
use crate::workload::{Call, Operation};

const APPLICATION: &str = include_str!("../../apps/versioned.js");
const RECEIPTS: &str = "receipts";
const DEPLOYMENT: &str = "deployment";
const SCRAPE: &str = "scrape";
const BATCH: u32 = 1_000;

/// Measures each cost on single nodes.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut setup = Setup::new(options, APPLICATION)?;
    setup.nodes = 1;
    let receipts = receipts(&setup.start().await?, options.size(4_000, 300)).await?;
    samples.add(RECEIPTS, System::Flower.name(), receipts);
    deployments(options, &setup, samples).await?;
    scrapes(options, samples).await
}

async fn checkpointed_mib(group: &Group) -> Result<f64> {
    flower::admin::checkpoint(group.admin_ports[0]).await?;
    Ok(flower::state_mib(group))
}

/// The growth of the state file under mutations that write nothing else.
async fn receipts(group: &Group, calls: u32) -> Result<Values> {
    let before = checkpointed_mib(group).await?;
    let repeat = async |mut client: Client| {
        for index in 0..calls {
            client.call(&Call::new(Operation::Write, index)).await?;
        }
        anyhow::Ok(calls)
    };
    let clients = group.connect(0, Protocol::H2c, 64).await?;
    let sent: u32 = try_join_all(clients.into_iter().map(repeat))
        .await?
        .into_iter()
        .sum();
    let growth = checkpointed_mib(group).await? - before;
    let kept = Metrics::scrape(group.admin_ports[0])
        .await?
        .get("flower_receipts")?;
    ensure!(
        kept == f64::from(sent),
        "{kept} of {sent} receipts are kept"
    );
    Ok(Values::from([
        (Metric::DataMib, growth),
        (Metric::DiskBytesPerCall, growth * MIB / kept),
    ]))
}

/// Deploys bundles that differ only in a comment.
async fn deployments(options: &Options, setup: &Setup<'_>, samples: &mut Samples) -> Result<()> {
    let mut databases = Vec::new();
    for rows in [BATCH, options.size(300_000, 10_000)] {
        let group = setup.start().await?;
        let mut session = Session::open(&group).await?;
        for _ in 0..rows / BATCH {
            session.mutate("fill", json!({ "count": BATCH })).await?;
        }
        checkpointed_mib(&group).await?;
        databases.push((format!("{DEPLOYMENT}, {} rows", number(rows.into())), group));
    }
    for round in 0..options.rounds_or(9) {
        for (case, group) in &databases {
            usage::settle().await;
            let start = Instant::now();
            flower::deploy(group, &format!("{APPLICATION}// {round}\n")).await?;
            let elapsed = start.elapsed().as_secs_f64();
            let last = Session::open(group).await?.query("last", json!({})).await?;
            ensure!(last == BATCH + 19, "the last row's value is {last}");
            let values = [
                (Metric::P50Ms, elapsed * 1e3),
                (Metric::DataMib, checkpointed_mib(group).await?),
            ];
            samples.add(case, System::Flower.name(), Values::from(values));
        }
    }
    Ok(())
}

/// Scrapes nodes whose partitions have all had calls in the last minute, and again once they are idle.
async fn scrapes(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut databases = Vec::new();
    for partitions in [100, options.size(10_000, 1_000)] {
        let (database, _) = Database::load(options, SCRAPE, &[], partitions, partitions).await?;
        databases.push((number(partitions as f64), database.group));
    }
    for state in ["active", "idle"] {
        for _ in 0..options.rounds() {
            for (partitions, group) in &databases {
                let mut times = Latencies::default();
                for _ in 0..30 {
                    let start = Instant::now();
                    Metrics::scrape(group.admin_ports[0]).await?;
                    times.record(start.elapsed());
                }
                let case = format!("{SCRAPE}, {state}, {partitions} partitions");
                samples.add(&case, System::Flower.name(), times.values());
            }
        }
        for (_, group) in &mut databases {
            group.processes[0].restart()?;
            group.leader().await?;
        }
    }
    Ok(())
}

/// Limits the size of a receipt, and the other costs relative to the small database's.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let growth = |title, prefix: &str| {
        let cases = all
            .iter()
            .filter(|measured| measured.case.starts_with(prefix));
        let mut times = cases.filter_map(|measured| measured.get(Metric::P50Ms));
        Check::at_most(title, times.next_back(), 2.0).times("the small database", times.next())
    };
    let receipt = find(all, RECEIPTS, System::Flower, Metric::DiskBytesPerCall);
    vec![
        Check::at_most("Disk bytes per receipt", receipt, 80.0),
        growth("Deployment time", DEPLOYMENT),
        growth("Scrape time, active partitions", "scrape, active"),
        growth("Scrape time, idle partitions", "scrape, idle"),
    ]
}
