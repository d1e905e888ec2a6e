//! A FlowerRestore rolls one tenant back while the others are written to.

use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    Test,
    loaded::{Load, ledger},
    operator_killed, tenants,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{Ended, step, wait_for};
use crate::s3::S3;
use crate::tenant;
use crate::workload::Caller;

/// The `tenant-restore` test.
pub const TEST: Test = Test {
    name: "tenant-restore",
    description: "a FlowerRestore rolls one tenant back under load and across kills of the operator and the leader, is undone, and runs once even if its object and its tenant are deleted",
    run: |fixture| Box::pin(run(fixture)),
};

const KIND: &str = "FlowerRestore";
/// A client number that no workload uses.
const MANUAL: u32 = 99;

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let spec = json!({"backup": {"store": server.store(&fixture).await?}});
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let neighbour = tenant::start(&flower, "neighbour", 0).await?;
    flower.shows("/conditions", "\"Archived\"").await?;
    let history = tenant::start(&flower, "acme", 0).await?.finish().await?;
    let acme = Caller::of(&flower).await?.within("acme");
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = Timestamp::now().to_string();
    tokio::time::sleep(Duration::from_secs(1)).await;
    add(&acme, 1).await?;

    declare(&flower, "early", json!({"time": "2020-01-01T00:00:00Z"})).await?;
    let failed = reaches(&fixture, "early", "Failed").await?;
    ensure!(
        failed.contains("outside the recoverable window"),
        "{failed}"
    );
    ensure!(rows(&acme).await? == [1]);

    let restore = json!({"time": before});
    declare(&flower, "oops", restore.clone()).await?;
    flower.kill(&flower.wait_leader().await?.0).await?;
    operator_killed::kill(&fixture.cluster).await?;
    step("restore", reaches(&fixture, "oops", "Completed")).await?;
    ensure!(rows(&acme).await?.is_empty(), "the mistake is still there");
    history.verify(&acme).await?;

    add(&acme, 2).await?;
    fixture.delete(KIND, "oops").await?;
    declare(&flower, "oops", restore).await?;
    reaches(&fixture, "oops", "Completed").await?;
    ensure!(rows(&acme).await? == [2], "the restore ran twice");
    let moved = declare(&flower, "oops", json!({"time": "2020-01-01T00:00:00Z"})).await;
    ensure!(moved.is_err(), "the API server accepted another time");

    declare(&flower, "oops", json!({"time": before, "undo": true})).await?;
    step("undo", reaches(&fixture, "oops", "Undone")).await?;
    ensure!(rows(&acme).await? == [1], "the replaced data is not back");
    history.verify(&acme).await?;
    step(
        "deletion of the tenant",
        delete_tenant(&flower, &acme, &before),
    )
    .await?;
    neighbour.wait_for_writes().await?;
    let writes = neighbour.finish().await?.acknowledged();
    Ok(format!(
        "{writes} writes of its neighbour stored exactly once; in partition _: {}",
        load.finish().await?
    ))
}

/// A completed restore is applied again after its tenant was deleted and recovered.
async fn delete_tenant(flower: &Flower, acme: &Caller, before: &str) -> Result<()> {
    let fixture = &flower.fixture;
    declare(flower, "old", json!({"time": before})).await?;
    reaches(fixture, "old", "Completed").await?;
    add(acme, 3).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let alive = Timestamp::now().to_string();
    tokio::time::sleep(Duration::from_secs(1)).await;
    tenants::declare(flower, "acme", json!({"deletionPolicy": "Delete"})).await?;
    tenants::reaches(flower, "acme", "AsDesired").await?;
    tenants::remove(flower, "acme").await?;
    tenants::declare(flower, "acme", json!({})).await?;
    tenants::reaches(flower, "acme", "AsDesired").await?;
    declare(flower, "recovery", json!({"time": alive})).await?;
    reaches(fixture, "recovery", "Completed").await?;
    ensure!(rows(acme).await? == [3], "the tenant was not recovered");

    fixture.delete(KIND, "old").await?;
    declare(flower, "old", json!({"time": before})).await?;
    reaches(fixture, "old", "Completed").await?;
    ensure!(rows(acme).await? == [3], "the restore ran twice");
    Ok(())
}

/// Applies a FlowerRestore of the partition `acme`.
pub async fn declare(flower: &Flower, name: &str, mut spec: Value) -> Result<Value> {
    (spec["clusterName"], spec["partitionName"]) = (json!(flower.name), json!("acme"));
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": KIND, "metadata": {"name": name}, "spec": spec,
    });
    flower.fixture.apply(&object).await
}

/// Waits until a FlowerRestore is in a phase, and returns its message.
pub async fn reaches(fixture: &Fixture, name: &str, phase: &str) -> Result<String> {
    wait_for(&format!("{KIND} {name} is {phase}"), || async {
        let status = fixture.get(KIND, name).await?["status"].take();
        let reached = status["phase"] == phase;
        ensure!(
            reached || status["phase"] != "Failed",
            Ended(status.to_string())
        );
        ensure!(reached, "{status}");
        Ok(status["message"].to_string())
    })
    .await
}

/// Adds a row with this number.
pub async fn add(caller: &Caller, seq: u32) -> Result<()> {
    let row = json!({"client": MANUAL, "seq": seq, "note": ""});
    wait_for("the row is added", || async {
        let response = caller.mutate("add", &format!("manual-{seq}"), &row).await?;
        ensure!(response.status == 200, "{}", response.body);
        Ok(())
    })
    .await
}

/// The numbers of the rows that [`add`] has left.
pub async fn rows(caller: &Caller) -> Result<Vec<u64>> {
    let page = json!({"client": MANUAL, "after": 0});
    let rows = caller.query_with_retries("page", "fresh", &page).await?;
    let rows = rows.as_array().into_iter().flatten();
    Ok(rows.filter_map(|row| row["seq"].as_u64()).collect())
}
