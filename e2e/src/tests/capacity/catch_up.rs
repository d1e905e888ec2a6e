//! The operator triggers a snapshot for a follower that the log would still reach.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{batches, event, members, start, status};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::run::run as command;
use crate::tests::Test;

/// The test.
pub const TEST: Test = Test {
    name: "catch-up",
    description: "a follower with a stalled disk gets a snapshot beyond the thresholds, with progress in the status",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let snapshot =
        json!({"afterLogBytes": "256Mi", "bandwidth": "1Mi", "catchUp": {"lagBytes": "8Mi"}});
    let load = start(
        &flower,
        json!({"snapshot": snapshot, "storage": {"size": "2Gi"}}),
    )
    .await?;
    let follower = flower.follower().await?;
    let volume = flower.volume_folder(&follower).await?.display().to_string();
    command("fsfreeze", &["--freeze", &volume]).await?;
    // Rewriting the same rows makes the log larger than a snapshot.
    for _ in 0..3 {
        batches(&flower, "fill", 60).await?;
    }
    event(&flower, "SnapshotRequested").await?;
    command("fsfreeze", &["--unfreeze", &volume]).await?;
    let left = status(&flower, "/snapshot/secondsLeft").await?;
    let received = members(&flower, "one member has a snapshot", 1, |report| {
        report.images_received > 0
    })
    .await?;
    ensure!(
        received[0].identity.name == follower,
        "a healthy follower got the snapshot"
    );
    flower.ready().await?;
    Ok(format!(
        "the status showed {left} s left; {}",
        load.finish().await?
    ))
}
