//! The parts that measure one server of either system.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::servers::{Servers, checkpoint};
use super::traffic::{drive, warm_up};
use crate::host::volume::Speed;
use crate::load::arrivals::Arrivals;
use crate::report::{Metric, Values};
use crate::systems;
use crate::systems::records::{Access, Client};

/// The longest warm-up. It can be short, because the volume has no delay meanwhile.
const WARM_UP: Duration = Duration::from_secs(5);
const SCANNERS: usize = 2;
const HOT_ROWS: u32 = 200;
const HOT_CALLS: Arrivals = Arrivals {
    rate: 100.0,
    reads: 0.7,
};

/// Connects to a node, and fills its caches with random rows and the pages that lead to them.
/// The volumes then have `speed`.
pub async fn connect_warm(
    servers: &Servers,
    node: usize,
    speed: Speed,
    duration: Duration,
) -> Result<Vec<Client>> {
    servers.set_speed(Speed::Unlimited)?;
    let mut clients = servers.connect(node).await?;
    let rows = servers.table.rows;
    warm_up(&mut clients, Access::Lookup, rows, duration.min(WARM_UP)).await?;
    checkpoint(&servers.group, node).await?;
    servers.set_speed(speed)?;
    Ok(clients)
}

/// Looks up random rows.
pub async fn lookups(servers: &Servers, speed: Speed, duration: Duration) -> Result<Values> {
    let mut clients = connect_warm(servers, 0, speed, duration).await?;
    let before = servers.volumes[0].traffic()?;
    let outcome = drive(&mut clients, Access::Lookup, servers.table.rows, duration).await?;
    Ok(outcome.values_with(servers.volumes[0].traffic()?.since(before)))
}

/// Updates random rows. Their I/O includes a final checkpoint, but their rate does not.
pub async fn updates(servers: &Servers, speed: Speed, duration: Duration) -> Result<Values> {
    let mut clients = connect_warm(servers, 0, speed, duration).await?;
    let before = servers.volumes[0].traffic()?;
    let outcome = drive(&mut clients, Access::Update, servers.table.rows, duration).await?;
    checkpoint(&servers.group, 0).await?;
    Ok(outcome.values_with(servers.volumes[0].traffic()?.since(before)))
}

/// The figures of two simultaneous loads.
pub struct Mixed {
    /// The scans of cold rows.
    pub scans: Values,
    /// The lookups and updates of cached rows.
    pub hot_calls: Values,
}

/// Calls on a few cached rows arrive at random, while other clients scan without a pause.
pub async fn beside_scans(servers: &Servers, duration: Duration) -> Result<Mixed> {
    let mut hot = connect_warm(servers, 0, Speed::Basic, duration).await?;
    let mut scanners = hot.split_off(hot.len() - SCANNERS);
    for access in [Access::Update, Access::Lookup] {
        warm_up(&mut hot, access, HOT_ROWS, duration / 10).await?;
    }
    let hot = hot.into_iter().map(systems::Client::Records).collect();
    // The arrivals have a warm-up of a tenth of their duration.
    let (scans, hot_calls) = tokio::try_join!(
        drive(
            &mut scanners,
            Access::Scan,
            servers.table.rows,
            duration * 11 / 10
        ),
        HOT_CALLS.measure_with(&servers.group, hot, HOT_ROWS, duration),
    )?;
    let mut mixed = Mixed {
        scans: scans.values(),
        hot_calls,
    };
    // Most of that time is the scans'.
    mixed.hot_calls.remove(&Metric::ServerMicrosPerCall);
    Ok(mixed)
}

/// Crashes the server after `duration` of updates, and times its next start until a write succeeds.
pub async fn restart(servers: &mut Servers, duration: Duration) -> Result<Values> {
    let table = servers.table;
    let mut clients = connect_warm(servers, 0, Speed::Basic, duration).await?;
    let outcome = drive(&mut clients, Access::Update, table.rows, duration).await?;
    servers.group.processes[0].stop();
    servers.volumes[0].evict(Speed::Basic)?;
    let start = Instant::now();
    servers.group.processes[0].restart()?;
    let group = &servers.group;
    let write = async || {
        let mut client = Client::connect(group, 0, table).await?;
        client.access(Access::Update, 0).await
    };
    group.wait_long("the first write", write).await?;
    let mut values = outcome.values();
    values.retain(|metric, _| matches!(metric, Metric::CallsPerSecond | Metric::Failed));
    values.insert(Metric::Seconds, start.elapsed().as_secs_f64());
    Ok(values)
}
