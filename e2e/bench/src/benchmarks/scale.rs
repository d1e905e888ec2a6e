//! The same workload at two sizes under one memory limit, to find costs that outgrow the data.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::footprint::{self, BATCH, CATCH_UP, LIMIT_MIB, ORDERS};
use crate::host::{MIB, cgroup::Cgroup, usage};
use crate::load::Latencies;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, number, targets::Check};
use crate::systems::flower::{self, Session, Setup};
use crate::systems::{Group, System};

const BATCHES: &str = "last 100 batches";
const LOOKUPS: &str = "lookups";
const RESTART: &str = "restart after SIGKILL";
/// The orders that are looked up, spread evenly over the database.
const SAMPLE: u32 = 1_000;

/// Runs each size on a new node. An OOM kill is an error.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    for orders in options.size([500_000, 5_000_000], [50_000, 100_000]) {
        let cgroups = [Cgroup::create(LIMIT_MIB)?, Cgroup::create(LIMIT_MIB)?];
        let mut record = |case: &str, values| {
            let case = format!("{case}, {} orders", number(orders.into()));
            samples.add(&case, System::Flower.name(), values);
        };
        let result = measure(options, &cgroups, orders, &mut record).await;
        cgroups.iter().try_for_each(Cgroup::check)?;
        result?;
    }
    Ok(())
}

async fn measure(
    options: &Options,
    cgroups: &[Cgroup],
    orders: u32,
    record: &mut impl FnMut(&str, Values),
) -> Result<()> {
    let (_directory, url) = super::backup::archive(options)?;
    let settings = [("FLOWER_BACKUP_URL", url.as_str())];
    let mut setup = Setup::new(options, ORDERS)?;
    (setup.nodes, setup.cgroups) = (1, cgroups);
    let mut group = setup.start().await?;
    let (mut values, sample) = load(&group, orders).await?;
    values.extend(super::memory(&group.processes[0])?);
    values.insert(Metric::DataMib, flower::state_mib(&group));
    record(BATCHES, values);
    for _ in 0..options.rounds() {
        record(RESTART, footprint::restart(&mut group, orders).await?);
    }
    let (mut session, mut lookups) = (Session::open(&group).await?, Latencies::default());
    for order in sample {
        let start = Instant::now();
        let total = session.query("totalOf", json!({ "order": order })).await?;
        lookups.record(start.elapsed());
        ensure!(
            total.as_u64() > Some(490),
            "order {order} has the total {total}"
        );
    }
    record(LOOKUPS, lookups.values());

    // Archiving starts with a snapshot, which is the backup that is timed.
    let start = Instant::now();
    group.processes[0].restart_with(&settings)?;
    group.leader().await?;
    let snapshot = async || {
        let backup = flower::admin::report(group.admin_ports[0]).await?.backup;
        let last = backup.and_then(|backup| backup.last_snapshot);
        last.context("the backup is still running")
    };
    group.wait_long("the backup", snapshot).await?;
    let mut values = super::memory(&group.processes[0])?;
    values.insert(Metric::Seconds, start.elapsed().as_secs_f64());
    record("backup", values);

    usage::settle().await;
    let values = footprint::catch_up(&setup, &mut group).await?;
    let bytes = (values[&Metric::DataMib] * MIB) as u64;
    record(CATCH_UP, values);
    group.processes.clear();
    let state = group.directory.path().join("0/state.redb");
    record(
        footprint::COPY_SNAPSHOT,
        footprint::copy(&state, Some(bytes))?,
    );
    record(footprint::COPY_FILE, footprint::copy(&state, None)?);
    Ok(())
}

/// Returns the latencies of the last batches, and a sample of the orders' ids.
async fn load(group: &Group, orders: u32) -> Result<(Values, Vec<Value>)> {
    let (mut session, mut batches, mut sample) = (
        Session::open(group).await?,
        Latencies::default(),
        Vec::new(),
    );
    for from in (0..orders).step_by(BATCH as usize) {
        if from % 500_000 == 0 {
            eprintln!(
                "  loaded {} of {} orders",
                number(from.into()),
                number(orders.into())
            );
        }
        let start = Instant::now();
        session
            .mutate("seed", json!({ "from": from, "count": BATCH }))
            .await?;
        if from + 100 * BATCH >= orders {
            batches.record(start.elapsed());
        }
        if from % (orders / SAMPLE) == 0 {
            sample.push(session.mutate("create", json!({ "n": from })).await?);
        }
    }
    Ok((batches.values(), sample))
}

/// Limits the large database's memory and restart time, relative to the small one's.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let growth = |title, prefix: &str, metric, limit| {
        let cases = all
            .iter()
            .filter(|measured| measured.case.starts_with(prefix));
        let mut values = cases.filter_map(|measured| measured.get(metric));
        Check::at_most(title, values.next_back(), limit).times("the small database", values.next())
    };
    vec![
        growth("Resident memory", BATCHES, Metric::ResidentMib, 1.1),
        growth("Restart time", RESTART, Metric::Seconds, 2.0),
    ]
}
