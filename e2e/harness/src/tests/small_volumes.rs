//! Moves, restores and the archiver on volumes with little free space. The load writes to group 0,
//! which is the destination of every copy.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    Test, backup, capacity::BULK, loaded::Load, metrics, shrinks, storage_full, tenant_restore,
    tenants,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::workload::Caller;

/// The `small-volumes` test.
pub const TEST: Test = Test {
    name: "small-volumes",
    description: "a move and a group's removal wait for free space and leave no gap in the archive; a small tenant is restored beside a large one; a real gap is reported",
    run: |fixture| Box::pin(run(fixture)),
};

/// The large tenant has about 40 MB.
const BATCHES: u32 = 130;

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, mut server) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let spec = json!({
        "groups": 2, "replicas": 1, "backup": {"store": server.store(&fixture).await?},
        "volumeClaims": {"whenDeleted": "Delete"},
    });
    let load = Load::extended(&flower, 1, spec, BULK).await?;
    for (name, group) in [("large", 1), ("acme", 0)] {
        tenants::declare(&flower, name, json!({"group": group})).await?;
        tenants::reaches(&flower, name, "AsDesired").await?;
    }
    flower.shows("/conditions", "\"Archived\"").await?;
    step("a large tenant", fill(&flower, "large", 0..BATCHES)).await?;
    step("moves that do not fit", refusals(&flower, &load)).await?;
    step("the move", shrinks::has(&flower, 1, 1)).await?;
    ensure!(call(&flower, "large", "read", BATCHES - 1).await? == 200);
    step("no gap", has_no_gap(&flower)).await?;
    step("restore of a small tenant", restore(&flower)).await?;
    step("a gap", gap(&flower, &mut server)).await?;
    load.finish().await
}

async fn call(flower: &Flower, partition: &str, mutation: &str, n: u32) -> Result<Value> {
    let caller = Caller::of(flower).await?.within(partition);
    let key = uuid::Uuid::now_v7().to_string();
    wait_for("the mutation is applied", || async {
        let response = caller.mutate(mutation, &key, &json!({"n": n})).await?;
        ensure!(response.status == 200, "{}", response.body);
        Ok(response.body)
    })
    .await
}

async fn fill(flower: &Flower, partition: &str, batches: Range<u32>) -> Result<()> {
    for n in batches {
        call(flower, partition, "fill", n).await?;
    }
    Ok(())
}

/// Fills group 0's volume from the host. Copies may use what is free above 128 MiB.
async fn leave_free(flower: &Flower, mib: u64) -> Result<PathBuf> {
    storage_full::fill_until(flower, &flower.pod(0), mib << 20).await
}

/// Ends with a removal of group 1 that has just become possible.
async fn refusals(flower: &Flower, load: &Load) -> Result<()> {
    let ballast = leave_free(flower, 160).await?;
    // The node measures its volume once a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    tenants::declare(flower, "large", json!({"group": 0})).await?;
    let status = tenants::reaches(flower, "large", "InsufficientSpace").await?;
    ensure!(status["group"] == 1, "{status}");
    tenants::declare(flower, "large", json!({})).await?;
    flower.change(json!({"groups": 1})).await?;
    flower.shows("/plan/hold", "RemovalBlocked").await?;
    flower.shows("/plan/message", "run out of space").await?;
    load.wait_for_writes().await?;
    ensure!(call(flower, "large", "read", 0).await? == 200);
    Ok(std::fs::remove_file(ballast)?)
}

async fn has_no_gap(flower: &Flower) -> Result<()> {
    let moved = flower.wait_leader().await?.1.positions.revision;
    let status = wait_for("the move is archived", || async {
        let status = flower.leader().await?.1.backup.unwrap_or_default();
        let window = status.window.context("there is no window")?;
        ensure!(window.latest_revision >= moved, "{window:?}");
        Ok(status)
    })
    .await?;
    ensure!(status.gaps == Some(0), "{status:?}");
    Ok(())
}

/// The snapshot holds both tenants, and would not fit.
async fn restore(flower: &Flower) -> Result<()> {
    let fixture = &flower.fixture;
    backup::request(flower, "both").await?;
    backup::reaches(fixture, "both", &["Completed"]).await?;
    fill(flower, "acme", 0..1).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = Timestamp::now().to_string();
    tokio::time::sleep(Duration::from_secs(1)).await;
    fill(flower, "acme", 1..2).await?;
    let ballast = leave_free(flower, 155).await?;
    tenant_restore::declare(flower, "small", json!({"time": before})).await?;
    tenant_restore::reaches(fixture, "small", "Completed").await?;
    for (n, rows) in [(0, 200), (1, 0)] {
        let found = call(flower, "acme", "read", n).await?;
        ensure!(found == rows, "batch {n} has {found} rows");
    }
    Ok(std::fs::remove_file(ballast)?)
}

/// During an outage of the store, mutations write more than the volume lets the log keep.
async fn gap(flower: &Flower, server: &mut S3) -> Result<()> {
    server.stop().await?;
    let ballast = leave_free(flower, 135).await?;
    fill(flower, "large", 0..100).await?;
    std::fs::remove_file(ballast)?;
    server.start().await?;
    flower.shows("/backup/earlierWindows/0/to", "Z").await?;
    let namespace = &flower.fixture.namespace;
    let alert = format!(r#"ALERTS{{alertname="FlowerBackupGap", namespace="{namespace}"}}"#);
    wait_for("the gap has an event and an alert", || async {
        let events = flower.fixture.list("Event", "").await?;
        let has_event = events.iter().any(|event| event["reason"] == "BackupGap");
        let found = metrics::query("query", &[("query", &alert)]).await?;
        ensure!(has_event, "there is no event");
        ensure!(found["result"][0].is_object(), "there is no alert");
        Ok(())
    })
    .await
}
