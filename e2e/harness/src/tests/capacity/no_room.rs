//! A drained member returns to a volume that cannot hold a snapshot beside its state.

use anyhow::{Result, bail, ensure};
use flower_api::report::catch_up::Method;
use serde_json::json;

use super::{batches, ensure_one_expansion, event, fill_until, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::step;
use crate::tests::{Test, conditions::reported, drained::while_away};

/// The test.
pub const TEST: Test = Test {
    name: "no-room",
    description: "volumes that are 62% full cause a warning; a member that then needs a snapshot is replaced, or with autoGrow its volume grows once",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let storage = json!({"size": "600Mi", "storageClassName": "flower-expandable"});
    let load = start(&flower, json!({"storage": storage})).await?;
    let filling = fill_until(&flower, |report| {
        report.disk.free_bytes < report.disk.capacity_bytes / 100 * 38
    });
    step("filling", filling).await?;
    reported(&flower, "StorageAtRisk", "NoRoomForSnapshot", "").await?;

    let pod = flower.follower().await?;
    let member = flower.member(&pod).await?;
    while_away(&flower, &pod, outrun_log(&flower)).await?;
    step("replacement", flower.replaced(&pod, member)).await?;
    let why = event(&flower, "MemberRemoved").await?;
    ensure!(why.contains("no room for the snapshot"), "{why}");
    flower.ready().await?;

    let member = flower.member(&pod).await?;
    while_away(&flower, &pod, async {
        outrun_log(&flower).await?;
        flower
            .change(json!({"storage": {"autoGrow": {"maxSize": "2Gi"}}}))
            .await
    })
    .await?;
    step("growth", flower.ready()).await?;
    ensure!(flower.member(&pod).await? == member, "{pod} was replaced");
    let size = ensure_one_expansion(&flower, &pod).await?;
    Ok(format!(
        "{pod} was replaced, then grew to {size}; {}",
        load.finish().await?
    ))
}

/// Rewrites rows until the leader has given up the absent member's log.
async fn outrun_log(flower: &Flower) -> Result<()> {
    for _ in 0..50 {
        batches(flower, "fill", 20).await?;
        let catch_up = flower.wait_leader().await?.1.catch_up.unwrap_or_default();
        if catch_up
            .followers
            .iter()
            .any(|follower| follower.method == Method::Snapshot)
        {
            return Ok(());
        }
    }
    bail!("the log was not purged past the absent member")
}
