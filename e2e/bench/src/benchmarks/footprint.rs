//! A database far larger than its memory limit, measured at three sizes as it grows.

pub(super) mod orders;

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::Name;
use crate::host::{MIB, cgroup::Cgroup, usage};
use crate::http::metrics::Metrics;
use crate::options::Options;
use crate::report::summary::{Summary, by_size};
use crate::report::{Measurement, Metric, Samples, Values, number, targets::Check};
use crate::systems::flower::{self, Setup};
use crate::systems::{Group, System};
use orders::{APPLICATION, Orders};

const LIMIT_MIB: u64 = 128;

/// The step that loads orders. A case is a step, followed by a comma and the size.
const LOAD: &str = "load";
/// The step that updates random orders.
const UPDATES: &str = "cold updates";
/// The step that kills the node and starts it again.
const RESTART: &str = "restart after SIGKILL";
/// The step that reads random orders.
const LOOKUPS: &str = "cold lookups";
/// The step that adds an empty node.
const CATCH_UP: &str = "snapshot catch-up";
const COPY_SNAPSHOT: &str = "copy of the snapshot's size";
const COPY_FILE: &str = "copy of the state file";

/// Loads, updates and restarts one node, backs it up, and adds a second. An OOM kill is an error.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let cgroups = [Cgroup::create(LIMIT_MIB)?, Cgroup::create(LIMIT_MIB)?];
    let mut setup = Setup::new(options, APPLICATION)?;
    setup.settings = &[("FLOWER_PROFILE", "small")];
    setup.nodes = 1;
    setup.cgroups = &cgroups;
    let result = measure(options, &setup, samples).await;
    cgroups.iter().try_for_each(Cgroup::check)?;
    result
}

async fn measure(options: &Options, setup: &Setup<'_>, samples: &mut Samples) -> Result<()> {
    let mut record = |step: &str, size: u32, values| {
        let case = format!("{step}, {} orders", number(size.into()));
        samples.add(&case, System::Flower.name(), values);
    };
    let (_archive, archive_url) = super::backup::archive(options)?;
    let mut group = setup.start().await?;
    group.keep_data(options);
    let state = group.directory.path().join("0/state.redb");
    let mut orders = Orders::default();
    let largest = options
        .orders(Name::Footprint)
        .unwrap_or(options.size(5_000_000, 50_000));
    for size in [largest / 100, largest / 10, largest] {
        let mut values = orders.grow(&group, size as usize).await?;
        values.extend(super::memory(&group.processes[0])?);
        flower::admin::checkpoint(group.admin_ports[0]).await?;
        let mib = flower::state_mib(&group);
        values.insert(Metric::DataMib, mib);
        values.insert(Metric::BytesPerOrder, mib * MIB / f64::from(size));
        record(LOAD, size, values);

        usage::evict(&File::open(&state)?)?;
        let mut values = orders.update(&group).await?;
        values.extend(super::memory(&group.processes[0])?);
        values.insert(Metric::DataMib, flower::state_mib(&group));
        record(UPDATES, size, values);
        record(RESTART, size, restart(&mut group, &orders).await?);
        usage::evict(&File::open(&state)?)?;
        record(LOOKUPS, size, orders.look_up(group.ports[0]).await?);
    }
    record("backup", largest, back_up(&mut group, &archive_url).await?);
    usage::settle().await;
    let values = catch_up(setup, &mut group).await?;
    orders.look_up(group.ports[1]).await?;
    let snapshot_bytes = (values[&Metric::DataMib] * MIB) as u64;
    record(CATCH_UP, largest, values);
    record(
        "snapshot sender",
        largest,
        super::memory(&group.processes[0])?,
    );
    group.processes.clear();
    for _ in 0..options.rounds() {
        for (case, bytes) in [(COPY_SNAPSHOT, Some(snapshot_bytes)), (COPY_FILE, None)] {
            usage::settle().await;
            samples.add(case, "TCP and fsync", copy(&state, bytes)?);
        }
    }
    Ok(())
}

/// The time from process start to a linearizable read of the last update before the kill.
async fn restart(group: &mut Group, orders: &Orders) -> Result<Values> {
    let records = flower::records(group, 0).await?;
    group.processes[0].stop();
    let start = Instant::now();
    group.processes[0].restart()?;
    orders
        .check_last(group.ports[group.leader().await?])
        .await?;
    let mut values = Values::from([(Metric::Seconds, start.elapsed().as_secs_f64())]);
    ensure!(
        flower::records(group, 0).await? == records,
        "the restart changed the data"
    );
    values.extend(super::memory(&group.processes[0])?);
    Ok(values)
}

/// The time from a restart that turns on archiving until its first snapshot is complete.
async fn back_up(group: &mut Group, url: &str) -> Result<Values> {
    let start = Instant::now();
    group.processes[0].restart_with(&[("FLOWER_BACKUP_URL", url)])?;
    let snapshot = async || {
        let backup = flower::admin::report(group.admin_ports[0]).await?.backup;
        let last = backup.and_then(|backup| backup.last_snapshot);
        last.context("the backup is still running")
    };
    group.wait_long("the backup", snapshot).await?;
    let mut values = super::memory(&group.processes[0])?;
    values.insert(Metric::Seconds, start.elapsed().as_secs_f64());
    Ok(values)
}

/// The time from adding an empty node until it has applied everything.
async fn catch_up(setup: &Setup<'_>, group: &mut Group) -> Result<Values> {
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
fn copy(source: &Path, bytes: Option<u64>) -> Result<Values> {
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
    let largest_first = |step: &'static str, metric| {
        let cases = all
            .iter()
            .rev()
            .filter(move |measured| measured.case.starts_with(step));
        cases.filter_map(move |measured| measured.get(metric))
    };
    let growth = |title, step, metric, limit| {
        let mut values = largest_first(step, metric);
        Check::at_most(title, values.next(), limit).times("a tenth of the orders", values.next())
    };
    let seconds = |step| largest_first(step, Metric::Seconds).next();
    let peaks = all
        .iter()
        .filter_map(|measured| measured.get(Metric::PeakMib));
    vec![
        Check::at_most("Peak memory", peaks.reduce(f64::max), 0.8)
            .times("the limit", Some(LIMIT_MIB as f64)),
        growth("Resident memory", LOAD, Metric::ResidentMib, 1.1),
        growth("Batch time", LOAD, Metric::P50Ms, 1.25).goal(),
        growth("Restart time", RESTART, Metric::Seconds, 2.0).goal(),
        Check::at_most("Catch-up time", seconds(CATCH_UP), 3.0)
            .times("a copy of the same size", seconds(COPY_SNAPSHOT))
            .goal(),
        Check::at_most("Catch-up time, dense file", seconds(CATCH_UP), 5.0)
            .times("a copy of the state file", seconds(COPY_FILE))
            .goal(),
    ]
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let rows = [
        ("Memory after loading, MiB", LOAD, Metric::ResidentMib),
        ("Peak memory after updates, MiB", UPDATES, Metric::PeakMib),
        ("File after loading, MiB", LOAD, Metric::DataMib),
        ("Bytes on disk per order", LOAD, Metric::BytesPerOrder),
        ("Cold updates/s", UPDATES, Metric::CallsPerSecond),
        ("Cold update p99, ms", UPDATES, Metric::P99Ms),
        ("Cold lookup p50, ms", LOOKUPS, Metric::P50Ms),
        ("Restart after SIGKILL, s", RESTART, Metric::Seconds),
        ("Catch-up of a new member, s", CATCH_UP, Metric::Seconds),
        ("Its peak memory, MiB", CATCH_UP, Metric::PeakMib),
    ];
    by_size(all, &rows).into()
}
