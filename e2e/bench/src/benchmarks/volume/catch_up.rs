//! The leader's predictions for a returning and a new member, beside the times that they then take.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flower_api::report::catch_up::{CatchUpReport, Method};
use serde_json::json;

use super::servers::{Servers, checkpoint};
use super::traffic::drive;
use crate::host::{retry, volume::Speed};
use crate::options::Options;
use crate::report::{Metric, Values};
use crate::systems::flower::{self, admin};
use crate::systems::{Group, records::Access};

/// Measures each method twice: while the leader assumes its speed, and once it has seen it.
pub async fn run(
    options: &Options,
    servers: &mut Servers,
    absence: Duration,
    mut record: impl FnMut(&str, Values),
) -> Result<()> {
    servers.add_followers(options).await?;
    servers.set_speed(Speed::Basic)?;
    let leader = servers.group.leader().await?;
    let assumed = predict_rebuild(&servers.group, leader).await?;
    for speed in ["assumed", "measured"] {
        for (name, method) in [
            ("replay", Method::Replay),
            ("snapshot", Method::RequestedSnapshot),
        ] {
            let values = miss_writes(servers, leader, absence, method).await?;
            record(&format!("{name}, {speed} speed"), values);
        }
    }
    let measured = predict_rebuild(&servers.group, leader).await?;
    servers.add_volume(options, None).await?;
    servers.set_speed(Speed::Basic)?;
    let start = Instant::now();
    servers.start_flower(options).await?;
    flower::join(&servers.group).await?;
    wait_until_current(&servers.group).await?;
    let took = start.elapsed();
    record("rebuild, assumed speed", compare(assumed, took));
    record("rebuild, measured speed", compare(measured, took));
    Ok(())
}

/// Stops a follower during a full load of updates, and times its return with an empty file cache.
async fn miss_writes(
    servers: &mut Servers,
    leader: usize,
    absence: Duration,
    method: Method,
) -> Result<Values> {
    let follower = (leader + 1) % 3;
    let ports = servers.group.admin_ports.clone();
    let at_stop = admin::report(ports[follower]).await?;
    let member = at_stop.identity.member;
    checkpoint(&servers.group, follower).await?;
    servers.group.processes[follower].stop();
    let mut clients = servers.connect(leader).await?;
    let outcome = drive(&mut clients, Access::Update, servers.table.rows, absence).await?;
    // The disks of the others should be idle during the return.
    for node in [leader, (leader + 2) % 3] {
        checkpoint(&servers.group, node).await?;
    }
    let predicted_ms = retry("the leader's estimate", async || {
        let followers = estimates(&servers.group, leader).await?.followers;
        let absent = followers
            .iter()
            .find(|lagging| Some(lagging.member) == member);
        let absent = absent.context("the absent member is not listed")?;
        match method {
            Method::Replay => absent.replay_ms.context("its entries were purged"),
            _ => Ok(absent.snapshot_ms),
        }
    })
    .await?;
    let before = admin::report(ports[leader]).await?;
    if method != Method::Replay {
        let version = before.configuration.map(|known| known.version);
        let request = json!({ "fence": { "configuration": version }, "member": member });
        admin::post(ports[leader], "catch-up", &request).await?;
    }
    servers.evict(follower, Speed::Basic)?;
    let start = Instant::now();
    servers.group.processes[follower].restart()?;
    wait_until_current(&servers.group).await?;
    let mut values = outcome.values();
    values.retain(|metric, _| matches!(metric, Metric::CallsPerSecond | Metric::Failed));
    values.extend(compare(predicted_ms, start.elapsed()));
    let received = admin::report(ports[follower]).await?.images_received;
    ensure!(
        (received > at_stop.images_received) == (method != Method::Replay),
        "the member returned by the other method"
    );
    Ok(values)
}

async fn estimates(group: &Group, leader: usize) -> Result<CatchUpReport> {
    let report = admin::report(group.admin_ports[leader]).await?;
    report.catch_up.context("the node reports no estimates")
}

async fn predict_rebuild(group: &Group, leader: usize) -> Result<u64> {
    let rebuild = estimates(group, leader).await?.rebuild;
    Ok(rebuild.context("the leader predicts no rebuild")?.ms)
}

async fn wait_until_current(group: &Group) -> Result<usize> {
    let is_current = async || flower::leader(group).await;
    group.wait_long("the catch-up", is_current).await
}

fn compare(predicted_ms: u64, took: Duration) -> Values {
    Values::from([
        (Metric::PredictedSeconds, predicted_ms as f64 / 1e3),
        (Metric::Seconds, took.as_secs_f64()),
    ])
}
