//! With default settings, a follower catches up in the cheaper way.

use anyhow::{Result, ensure};
use flower_api::report::Report;
use serde_json::json;

use super::{batches, event, fill_until, members, plugin_status, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::run::run as command;
use crate::tests::{Test, drained::while_away};

/// A backlog that is larger than the data.
pub const TEST: Test = Test {
    name: "catch-up",
    description: "a follower stalls while the same rows are rewritten; the operator requests a snapshot, and its event gives both costs",
    run: |fixture| Box::pin(snapshot(fixture)),
};

/// A backlog that is a small part of the data.
pub const REPLAY: Test = Test {
    name: "absent-replays",
    description: "a follower that misses 40 MB of writes to a 200 MB database replays them, and the others then free that log",
    run: |fixture| Box::pin(replay(fixture)),
};

async fn snapshot(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = start(&flower, json!({"storage": {"size": "2Gi"}})).await?;
    let follower = flower.follower().await?;
    let volume = flower.volume_folder(&follower).await?.display().to_string();
    command("fsfreeze", &["--freeze", &volume]).await?;
    let requested = async {
        for _ in 0..9 {
            batches(&flower, "fill", 20).await?;
        }
        event(&flower, "SnapshotRequested").await
    }
    .await;
    command("fsfreeze", &["--unfreeze", &volume]).await?;
    let costs = requested?;
    ensure!(
        costs.contains("sending") && costs.contains("replaying"),
        "{costs}"
    );
    let received = members(&flower, "one member has a snapshot", 1, |report| {
        report.images_received > 0
    })
    .await?;
    ensure!(
        received[0].identity.name == follower,
        "a healthy follower got the snapshot"
    );
    flower.ready().await?;
    Ok(format!("{costs}; {}", load.finish().await?))
}

fn retains_log(report: &Report) -> bool {
    let catch_up = report.catch_up.as_ref();
    catch_up.is_some_and(|catch_up| catch_up.retained_log_bytes > 0)
}

async fn replay(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = start(&flower, json!({"storage": {"size": "2Gi"}})).await?;
    fill_until(&flower, |report| {
        report.footprint.stored_bytes >= 200_000_000
    })
    .await?;
    let follower = flower.follower().await?;
    while_away(&flower, &follower, async {
        batches(&flower, "fill", 130).await?;
        members(&flower, "the others retain log", 2, retains_log).await?;
        plugin_status(&flower, &["catches up by replay", "waiting for it"]).await
    })
    .await?;
    let reports = members(&flower, "the log is freed", 3, |report| {
        !retains_log(report)
    })
    .await?;
    ensure!(
        reports.iter().all(|report| report.images_received == 0),
        "a snapshot was sent"
    );
    flower.ready().await?;
    load.finish().await
}
