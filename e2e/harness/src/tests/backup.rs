//! Backups survive a failover and a store outage, and restore a deleted namespace.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    Test,
    loaded::{self, Load, ledger},
    metrics,
};
use crate::cluster::Fixture;
use crate::flower::{Flower, JOBS};
use crate::progress::{Ended, step, wait_for};
use crate::s3::S3;
use crate::tenant;
use crate::workload::{Caller, Workload};

/// Against s3s-fs.
pub const S3S: Test = Test {
    name: "backup-s3s",
    description: "two groups archive through a failover and a store outage; the namespace is deleted and restored, also to a point in time",
    run: |fixture| Box::pin(async { run(fixture, S3::s3s().await?).await }),
};

/// Against SeaweedFS.
pub const SEAWEEDFS: Test = Test {
    name: "backup-seaweedfs",
    description: "the same backups and restores against SeaweedFS",
    run: |fixture| Box::pin(async { run(fixture, S3::seaweedfs().await?).await }),
};

/// The shortest path from a backup to a restored cluster.
pub const RESTORE: Test = Test {
    name: "backup-restored",
    description: "a cluster is backed up and its namespace deleted; a new cluster restores every write and its receipt from the snapshot and the log",
    run: |fixture| Box::pin(restore(fixture)),
};

/// A client number that no workload uses.
const MISTAKE: u32 = 99;

async fn restore(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let flower = Flower::new(&fixture, "db");
    let store = server.store(&fixture).await?;
    flower
        .apply(json!({"replicas": 1, "backup": {"store": store}}))
        .await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(100)).await?;
    work.wait_for_writes().await?;
    request(&flower, "manual").await?;
    reaches(&fixture, "manual", &["Completed"]).await?;
    // Only the archived log has the writes from here on.
    work.wait_for_writes().await?;
    let history = work.finish().await?;
    ensure!(!mistake(&flower).await?, "the first call was a replay");
    step("archiving", archived(&flower, Timestamp::now())).await?;

    let emptied = Fixture::open(&fixture.cluster, &fixture.namespace);
    let fixture = step("deleting the namespace", emptied).await?;
    let store = server.store(&fixture).await?;
    flower
        .apply(json!({"replicas": 3, "restore": {"store": store}}))
        .await?;
    step("restore", flower.ready()).await?;
    history.verify(&Caller::of(&flower).await?).await?;
    ensure!(mistake(&flower).await?, "the last receipt was not restored");
    Ok(format!("{} writes restored", history.acknowledged()))
}

async fn run(fixture: Fixture, mut server: S3) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let backup = json!({"store": server.store(&fixture).await?, "drillSchedule": "0 4 * * *"});
    let source = format!("{}{JOBS}", ledger());
    let load = Load::extended(&flower, 2, json!({"groups": 2, "backup": backup}), &source).await?;
    let work = Workload::start(&flower, 1, Duration::from_millis(100)).await?;
    let acme = tenant::start(&flower, "acme", 1).await?;
    step("restore drill", flower.shows("/conditions", "DrillPassed")).await?;
    step("failover during a backup", failover(&flower, &server)).await?;
    step("store outage", outage(&flower, &load, &mut server)).await?;
    let (history, acme, load) = (
        work.finish().await?,
        acme.finish().await?,
        load.finish().await?,
    );

    let before = Timestamp::now();
    tokio::time::sleep(Duration::from_secs(1)).await;
    ensure!(!mistake(&flower).await?, "the first call was a replay");
    step("archiving", archived(&flower, Timestamp::now())).await?;
    let id = flower.shows("/clusterId", "").await?;
    let fixture = step(
        "deleting the namespace",
        Fixture::open(&fixture.cluster, &fixture.namespace),
    )
    .await?;

    let store = server.store(&fixture).await?;
    let spec = json!({"groups": 2, "restore": {"store": store}, "backup": backup});
    flower.apply_app(&loaded::app(&source).await?, spec).await?;
    step("restore", flower.ready()).await?;
    ensure!(
        flower.shows("/clusterId", "").await? != id,
        "the cluster id was reused"
    );
    let earlier = Flower::new(&fixture, "earlier");
    step(
        "point-in-time restore",
        restore_to(&earlier, &server, &id, before),
    )
    .await?;
    for (restored, has_mistake) in [(&flower, true), (&earlier, false)] {
        let caller = Caller::of(restored).await?;
        history.verify(&caller).await?;
        acme.verify(&caller.clone().within("acme")).await?;
        let rows = caller
            .query("page", "fresh", &json!({"client": MISTAKE, "after": 0}))
            .await?;
        ensure!(
            rows[0].is_object() == has_mistake,
            "{} has {rows}",
            restored.name
        );
        ensure!(
            mistake(restored).await? == has_mistake,
            "{} has the wrong receipts",
            restored.name
        );
    }
    flower.shows("/conditions", "DrillPassed").await?;
    Ok(format!(
        "{} writes in two groups restored twice; before: {load}",
        history.acknowledged() + acme.acknowledged()
    ))
}

/// Sends the mutation that the point-in-time restore undoes, and returns whether it was replayed.
async fn mistake(flower: &Flower) -> Result<bool> {
    let args = json!({"client": MISTAKE, "seq": 1, "note": "mistake"});
    let response = Caller::of(flower)
        .await?
        .mutate("add", "mistake", &args)
        .await?;
    ensure!(response.status == 200, "{}", response.body);
    Ok(response.replayed)
}

/// Creates a FlowerBackup.
pub async fn request(flower: &Flower, name: &str) -> Result<Value> {
    let backup = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerBackup",
        "metadata": {"name": name}, "spec": {"clusterName": flower.name},
    });
    flower.fixture.apply(&backup).await
}

/// Waits until a FlowerBackup is in one of `phases`.
pub async fn reaches(fixture: &Fixture, name: &str, phases: &[&str]) -> Result<()> {
    wait_for(&format!("FlowerBackup {name} is {phases:?}"), || async {
        let status = fixture.get("FlowerBackup", name).await?["status"].take();
        let reached = phases.iter().any(|phase| status["phase"] == *phase);
        ensure!(
            reached || status["completedAt"].is_null(),
            Ended(status.to_string())
        );
        ensure!(reached, "{status}");
        Ok(())
    })
    .await
}

async fn failover(flower: &Flower, server: &S3) -> Result<()> {
    let (leader, _) = flower.wait_leader().await?;
    server.stall(true);
    request(flower, "manual").await?;
    reaches(&flower.fixture, "manual", &["Running", "Completed"]).await?;
    server.stalled().await?;
    flower.kill(&leader).await?;
    server.stall(false);
    reaches(&flower.fixture, "manual", &["Completed"]).await
}

async fn outage(flower: &Flower, load: &Load, server: &mut S3) -> Result<()> {
    server.stop().await?;
    flower.shows("/conditions", "ArchivingFailed").await?;
    load.wait_for_writes().await?;
    let alert = format!(
        r#"ALERTS{{alertname="FlowerBackupFailing", namespace="{}"}}"#,
        flower.fixture.namespace
    );
    wait_for("the alert is active", || async {
        let found = metrics::query("query", &[("query", &alert)]).await?;
        ensure!(found["result"][0].is_object(), "it is not");
        Ok(())
    })
    .await?;
    server.start().await?;
    flower.shows("/conditions", "\"Archived\"").await.map(drop)
}

async fn archived(flower: &Flower, time: Timestamp) -> Result<()> {
    wait_for("the window includes the last write", || async {
        let end: Timestamp = flower.shows("/backup/recoverableTo", "").await?.parse()?;
        ensure!(end >= time, "it ends at {end}");
        Ok(())
    })
    .await
}

/// Starts with wrong credentials and a time outside the window, and corrects them in turn.
async fn restore_to(flower: &Flower, server: &S3, source: &str, time: Timestamp) -> Result<()> {
    let store = server
        .store_with(&flower.fixture, "wrong", "not-the-secret-key")
        .await?;
    let restore = json!({"store": store, "clusterId": source, "time": "2020-01-01T00:00:00Z"});
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster", "metadata": {"name": flower.name},
        "spec": {"groups": 2, "replicas": 1, "storage": {"size": "400Mi"}, "restore": restore},
    });
    flower.fixture.apply(&object).await?;
    for (error, correction) in [
        ("credentials", json!({"store": {"secretName": "s3"}})),
        ("window", json!({"time": time.to_string()})),
    ] {
        flower.shows("/plan/message", error).await?;
        let reports = flower.reports().await?;
        ensure!(
            reports.values().all(|one| one.identity.cluster.is_none()),
            "a failed restore left a database"
        );
        flower.change(json!({"restore": correction})).await?;
    }
    flower.ready().await.map(drop)
}
