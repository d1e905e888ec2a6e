//! The return of a member that missed the same writes, in a small and a large database.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::Name;
use super::footprint::orders::{APPLICATION, Orders};
use crate::host::{MIB, usage};
use crate::options::Options;
use crate::report::summary::{Summary, by_size};
use crate::report::{Measurement, Metric, Samples, Values, number, targets::Check};
use crate::systems::flower::{self, Session, Setup};
use crate::systems::{Group, System};

const JOIN: &str = "new member";
const RETURN: &str = "return";
/// Each call updates this many orders, so that a minute's log exceeds its usual size.
const ORDERS_PER_CALL: usize = 10;
const CALLS_PER_SECOND: u32 = 100;

/// At each size, loads one node, adds two, and stops one of them while orders are updated.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut setup = Setup::new(options, APPLICATION)?;
    setup.nodes = 1;
    let largest = options
        .orders(Name::Absence)
        .unwrap_or(options.size(5_000_000, 50_000));
    for size in [largest, largest / 10] {
        let mut record = |step: &str, values| {
            let case = format!("{step}, {} orders", number(size.into()));
            samples.add(&case, System::Flower.name(), values);
        };
        let mut group = setup.start().await?;
        group.keep_data(options);
        let mut orders = Orders::default();
        orders.grow(&group, size as usize).await?;
        for _ in 0..2 {
            setup.start_node(&mut group).await?;
            record(JOIN, catch_up(&group, flower::join(&group)).await?);
        }
        for _ in 0..options.rounds_or(1) {
            let mut session = Session::open(&group).await?;
            let follower = (group.leader().await? + 1) % 3;
            flower::admin::checkpoint(group.admin_ports[follower]).await?;
            group.processes[follower].stop();
            let calls = (CALLS_PER_SECOND * options.size(60, 3)) as usize;
            let interval = Duration::from_secs(1) / CALLS_PER_SECOND;
            orders
                .update_steadily(&mut session, calls, ORDERS_PER_CALL, interval)
                .await?;
            usage::settle().await;
            group.processes[follower].restart()?;
            record(RETURN, catch_up(&group, async { Ok(()) }).await?);
            orders.check_last(group.ports[follower]).await?;
        }
    }
    Ok(())
}

/// The time and the traffic of `start`, and from then until all members have applied everything.
async fn catch_up(group: &Group, start: impl Future<Output = Result<()>>) -> Result<Values> {
    let before = loopback_bytes()?;
    let begun = Instant::now();
    start.await?;
    group
        .wait_long("the catch-up", async || flower::leader(group).await)
        .await?;
    Ok(Values::from([
        (Metric::Seconds, begun.elapsed().as_secs_f64()),
        (Metric::DataMib, (loopback_bytes()? - before) / MIB),
    ]))
}

fn loopback_bytes() -> Result<f64> {
    let devices = std::fs::read_to_string("/proc/net/dev")?;
    let counters = devices
        .lines()
        .find_map(|line| line.trim_start().strip_prefix("lo:"));
    let bytes = counters.and_then(|counters| counters.split_whitespace().next());
    Ok(bytes
        .context("/proc/net/dev lists no loopback device")?
        .parse()?)
}

/// A return must cost what was missed, whatever the size of the database.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let growth = |title, metric, limit| {
        let returns = all
            .iter()
            .filter(|measured| measured.case.starts_with(RETURN));
        let mut values = returns.filter_map(|measured| measured.get(metric));
        Check::at_most(title, values.next(), limit).times("a tenth of the orders", values.next())
    };
    vec![
        growth("Bytes of a return", Metric::DataMib, 1.5),
        growth("Time of a return", Metric::Seconds, 2.0).goal(),
    ]
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    let rows = [
        ("Returning member: time, s", RETURN, Metric::Seconds),
        ("Returning member: traffic, MiB", RETURN, Metric::DataMib),
        ("New member: time, s", JOIN, Metric::Seconds),
        ("New member: traffic, MiB", JOIN, Metric::DataMib),
    ];
    by_size(all, &rows).into()
}
