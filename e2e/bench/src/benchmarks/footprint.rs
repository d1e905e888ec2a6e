//! A database that outgrows its memory limit: memory, batch time, restart and catch-up.

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::host::{MIB, cgroup::Cgroup, usage};
use crate::http::metrics::Metrics;
use crate::load::Latencies;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, number, targets::Check};
use crate::systems::flower::{self, Session, Setup};
use crate::systems::{Group, System};

pub(super) const ORDERS: &str = include_str!("../../../../node/bench/src/workload.js");
pub(super) const LIMIT_MIB: u64 = 512;
pub(super) const BATCH: u32 = 500;
pub(super) const CATCH_UP: &str = "snapshot catch-up";
pub(super) const COPY_SNAPSHOT: &str = "copy of the snapshot's size";
pub(super) const COPY_FILE: &str = "copy of the state file";

/// Loads one node, restarts it, and adds a second. An OOM kill is an error.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let cgroups = [Cgroup::create(LIMIT_MIB)?, Cgroup::create(LIMIT_MIB)?];
    let mut setup = Setup::new(options, ORDERS)?;
    setup.nodes = 1;
    setup.cgroups = &cgroups;
    let result = measure(options, &setup, samples).await;
    cgroups.iter().try_for_each(Cgroup::check)?;
    result
}

async fn measure(options: &Options, setup: &Setup<'_>, samples: &mut Samples) -> Result<()> {
    let name = System::Flower.name();
    let mut group = setup.start().await?;
    let mut session = Session::open(&group).await?;
    let mut loaded = 0;
    let sizes: &[u32] = options.size(
        &[50_000, 100_000, 200_000, 350_000, 500_000],
        &[25_000, 50_000],
    );
    for &orders in sizes {
        let mut batches = Latencies::default();
        while loaded < orders {
            let start = Instant::now();
            session
                .mutate("seed", json!({ "from": loaded, "count": BATCH }))
                .await?;
            batches.record(start.elapsed());
            loaded += BATCH;
        }
        let mut values = batches.values();
        values.extend(super::memory(&group.processes[0])?);
        values.insert(Metric::DataMib, flower::file_mib(&group).await?);
        samples.add(&format!("{} orders", number(orders.into())), name, values);
    }
    samples.add(
        "restart after SIGKILL",
        name,
        restart(&mut group, loaded).await?,
    );
    usage::settle().await;
    let values = catch_up(setup, &mut group).await?;
    let snapshot_bytes = (values[&Metric::DataMib] * MIB) as u64;
    samples.add(CATCH_UP, name, values);
    group.processes.clear();
    let state = group.directory.path().join("0/state.redb");
    for _ in 0..options.rounds() {
        for (case, bytes) in [(COPY_SNAPSHOT, Some(snapshot_bytes)), (COPY_FILE, None)] {
            usage::settle().await;
            samples.add(case, "TCP and fsync", copy(&state, bytes)?);
        }
    }
    Ok(())
}

/// The time from process start to a linearizable read of the last order before the kill.
pub(super) async fn restart(group: &mut Group, orders: u32) -> Result<Values> {
    let order = Session::open(group)
        .await?
        .mutate("create", json!({ "n": orders }))
        .await?;
    let total = async |group: &Group| {
        Session::open(group)
            .await?
            .query("totalOf", json!({ "order": order }))
            .await
    };
    let (expected, records) = (total(group).await?, flower::records(group, 0).await?);
    group.processes[0].stop();
    let start = Instant::now();
    group.processes[0].restart()?;
    let found = total(group).await?;
    let mut values = Values::from([(Metric::Seconds, start.elapsed().as_secs_f64())]);
    ensure!(
        found == expected && flower::records(group, 0).await? == records,
        "the restart changed the data"
    );
    values.extend(super::memory(&group.processes[0])?);
    Ok(values)
}

/// The time from adding an empty node until it has applied everything.
pub(super) async fn catch_up(setup: &Setup<'_>, group: &mut Group) -> Result<Values> {
    setup.start_node(group).await?;
    let start = Instant::now();
    flower::join(group).await?;
    group.leader().await?;
    let mut values = Values::from([(Metric::Seconds, start.elapsed().as_secs_f64())]);
    let metrics = Metrics::scrape(group.admin_ports[1]).await?;
    ensure!(
        metrics.get("flower_images_received_total")? > 0.0,
        "the new node replayed the log instead of receiving a snapshot"
    );
    ensure!(
        flower::records(group, 1).await? == flower::records(group, 0).await?,
        "the new node's record count differs from the leader's"
    );
    values.insert(Metric::DataMib, metrics.get("flower_image_bytes")? / MIB);
    values.extend(super::memory(&group.processes[1])?);
    Ok(values)
}

/// Sends a file over loopback TCP into a new file, and flushes that. With `bytes`, the file is cut or
/// repeated to that size.
pub(super) fn copy(source: &Path, bytes: Option<u64>) -> Result<Values> {
    let input = File::open(source).with_context(|| format!("cannot open {}", source.display()))?;
    usage::evict(&input)?;
    let output = tempfile::tempfile_in(source.parent().context("the file has no directory")?)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut sender = TcpStream::connect(listener.local_addr()?)?;
    let mut receiver = listener.accept()?.0;
    let start = Instant::now();
    let mut left = bytes.unwrap_or(input.metadata()?.len());
    let mut input = BufReader::with_capacity(1 << 20, input);
    let sending = std::thread::spawn(move || {
        while left > 0 {
            input.rewind()?;
            left -= std::io::copy(&mut (&mut input).take(left), &mut sender)?;
        }
        std::io::Result::Ok(())
    });
    let mut output = BufWriter::with_capacity(1 << 20, output);
    let bytes = std::io::copy(&mut receiver, &mut output)?;
    let output = output.into_inner()?;
    output.sync_all()?;
    sending.join().expect("copying does not panic")?;
    Ok([
        (Metric::Seconds, start.elapsed().as_secs_f64()),
        (Metric::DataMib, bytes as f64 / MIB),
    ]
    .into())
}

/// Requires bounded memory. The times come from a single run, so they have only goals.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let series = |metric| all.iter().filter_map(move |measured| measured.get(metric));
    let seconds = |case| {
        all.iter()
            .find(|measured| measured.case == case)?
            .get(Metric::Seconds)
    };
    let goal = |title, value, limit| Check {
        required: false,
        ..Check::at_most(title, value, limit)
    };
    let peak = series(Metric::PeakMib).reduce(f64::max);
    let mut batches = series(Metric::P50Ms);
    vec![
        Check::at_most("Peak memory", peak, 0.8).times("the limit", Some(LIMIT_MIB as f64)),
        goal("Batch time at the largest size", batches.next_back(), 1.25)
            .times("the smallest", batches.next()),
        goal("Catch-up time", seconds(CATCH_UP), 3.0)
            .times("a copy of the same size", seconds(COPY_SNAPSHOT)),
        goal("Catch-up time, dense file", seconds(CATCH_UP), 5.0)
            .times("a copy of the state file", seconds(COPY_FILE)),
    ]
}
