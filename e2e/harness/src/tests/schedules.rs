//! Backup schedules change, and are suspended, in running pods.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::backup::BackupStatus;
use serde_json::json;

use super::{Test, conditions::reported};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::s3::S3;
use crate::workload::Workload;

/// The `backup-schedules` test.
pub const TEST: Test = Test {
    name: "backup-schedules",
    description: "a suspension and a new schedule restart no pod and outlast a failover, while the log is archived",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let backup = json!({"store": server.store(&fixture).await?, "schedule": "0 0 1 1 *"});
    flower.apply(json!({"backup": backup})).await?;
    flower.ready().await?;
    reported(&flower, "Archiving", "Archived", "").await?;
    let work = Workload::start(&flower, 1, Duration::from_millis(100)).await?;
    let (pods, first) = (flower.incarnations().await?, last_snapshot(&flower).await?);

    let change = json!({"backup": {"schedule": "* * * * *", "suspend": true}});
    flower.change(change).await?;
    reported(&flower, "BackupsSuspended", "Suspended", "").await?;
    flower.ready().await?;
    ensure!(flower.incarnations().await? == pods, "a pod restarted");

    flower.kill(&flower.wait_leader().await?.0).await?;
    wait_for("the log is archived past a skipped run", || async {
        let window = status(&flower)
            .await?
            .window
            .context("there is no window")?;
        ensure!(window.latest_ms > first + 70_000, "it ends too early");
        Ok(())
    })
    .await?;
    ensure!(
        last_snapshot(&flower).await? == first,
        "a snapshot was taken"
    );

    flower.ready().await?;
    let pods = flower.incarnations().await?;
    flower.change(json!({"backup": {"suspend": false}})).await?;
    wait_for("the new schedule takes a snapshot", || async {
        ensure!(
            last_snapshot(&flower).await? > first,
            "no new snapshot exists"
        );
        Ok(())
    })
    .await?;
    ensure!(flower.incarnations().await? == pods, "a pod restarted");
    Ok(format!(
        "{} mutations meanwhile",
        work.finish().await?.acknowledged()
    ))
}

async fn status(flower: &Flower) -> Result<BackupStatus> {
    let (_, report) = flower.wait_leader().await?;
    report.backup.context("the leader reports no backups")
}

/// When the last snapshot was taken, in Unix milliseconds.
async fn last_snapshot(flower: &Flower) -> Result<u64> {
    wait_for("the leader reports a snapshot", || async {
        Ok(status(flower)
            .await?
            .last_snapshot
            .context("no new snapshot exists")?
            .at_ms)
    })
    .await
}
