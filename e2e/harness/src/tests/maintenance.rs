//! Restarts under `spec.maintenance` wait for their approval and their window; repairs do not.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Test, plugin::plugin};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::step;
use crate::workload::{Caller, Workload};

/// The `maintenance` test.
pub const TEST: Test = Test {
    name: "maintenance",
    description: "a change of the pod template waits for `kubectl flower approve` and then for the window, while a lost volume is repaired",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, folder) = (Flower::new(&fixture, "db"), tempfile::tempdir()?);
    let never = json!({"schedule": "7 3 29 2 *", "duration": "1m", "timeZone": "Asia/Tokyo"});
    let policy = json!({"window": never, "requireApproval": true});
    flower.apply(json!({"maintenance": policy})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(50)).await?;
    let pods = flower.incarnations().await?;

    flower
        .change(json!({"pod": {"labels": {"team": "shop"}}}))
        .await?;
    flower
        .shows("/plan/message", "restarts wait for approval")
        .await?;
    flower
        .shows("/maintenance/windowStart", "02-28T18:07:00Z")
        .await?;
    let object = flower.ready().await?;
    let file = json!({
        "apiVersion": object["apiVersion"], "kind": "FlowerCluster", "metadata": {"name": "db"}, "spec": object["spec"],
    });
    std::fs::write(folder.path().join("db.json"), file.to_string())?;
    let shown = plugin(&fixture, folder.path(), "plan -f db.json").await?;
    ensure!(
        shown.contains("restarts 3 pods") && shown.contains("wait for approval"),
        "{shown}"
    );
    let mistaken = plugin(&fixture, folder.path(), "approve db 0000").await;
    ensure!(mistaken.is_err(), "another id was approved");
    plugin(&fixture, folder.path(), "approve db").await?;
    let hold = flower
        .shows("/plan/message", "restarts wait for the maintenance window")
        .await?;
    ensure!(flower.incarnations().await? == pods, "a pod was restarted");

    let follower = flower.follower().await?;
    let lost = flower.lose_volume(&follower).await?;
    step("repair", flower.replaced(&follower, lost)).await?;
    let kept = flower.incarnations().await?;
    let kept = kept.iter().filter(|pod| pods.contains(pod)).count();
    ensure!(kept == 2, "{kept} pods were left alone");

    let always = json!({"schedule": "* * * * *", "duration": "2m"});
    flower
        .change(json!({"maintenance": {"window": always}}))
        .await?;
    flower
        .shows("/conditions", "the cluster matches the spec")
        .await?;
    let object = flower.ready().await?;
    ensure!(
        object["status"]["maintenance"].is_null(),
        "{}",
        object["status"]
    );
    let is_new = |pod: &serde_json::Value| pod["metadata"]["labels"]["team"] == "shop";
    ensure!(
        flower.pods().await?.iter().all(is_new),
        "a pod has not restarted"
    );
    work.finish()
        .await?
        .verify(&Caller::of(&flower).await?)
        .await?;
    Ok(hold)
}
