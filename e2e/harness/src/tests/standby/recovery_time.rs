//! Measures the time to the first write after a loss, with `autoRestore` and with a standby.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::following;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{step, wait_within};
use crate::s3::S3;
use crate::tests::{
    Test,
    backup::{reaches, request},
    conditions::reported,
};
use crate::workload::Caller;

/// The test. It reports the times, and checks only the data.
pub const TEST: Test = Test {
    name: "standby-recovery-time",
    description: "a cluster with 500,000 orders is lost; the time to the first write on three replicas, with autoRestore and with a forced promotion",
    run: |fixture| Box::pin(run(fixture)),
};

const APP: &str = include_str!("../../../../../node/bench/src/workload.js");
const ORDERS: u32 = 500_000;
const BATCH: u32 = 500;
const LIMIT: Duration = Duration::from_secs(900);
/// After this, `autoRestore` takes a silent source for stopped.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(95);

async fn run(fixture: Fixture) -> Result<String> {
    let server = S3::seaweedfs().await?;
    let store = server.store(&fixture).await?;
    let storage = json!({"size": "2Gi"});
    let source = Flower::new(&fixture, "source");
    source
        .apply_app(APP, json!({"replicas": 1, "storage": storage}))
        .await?;
    source.ready_within(LIMIT).await?;
    let last = step("loading the orders", load(&source)).await?;
    source.change(json!({"backup": {"store": store}})).await?;
    source.ready_within(LIMIT).await?;
    request(&source, "loaded").await?;
    reaches(&fixture, "loaded", &["Completed"]).await?;
    source.change(json!({"hibernated": true})).await?;
    source.shows("/plan/hold", "Hibernated").await?;
    tokio::time::sleep(SOURCE_TIMEOUT).await;

    let (restored, began) = (Flower::new(&fixture, "restored"), Instant::now());
    let backup = json!({"store": store, "autoRestore": true});
    restored
        .apply_app(APP, json!({"storage": storage, "backup": backup}))
        .await?;
    let restoring = step("autoRestore", first_write(&restored, &last)).await? - began;

    reported(&restored, "Archiving", "Archived", "").await?;
    let id = restored.shows("/clusterId", "").await?;
    let standby = Flower::new(&fixture, "standby");
    let restore = json!({"store": store, "clusterId": id, "standby": "Follow"});
    standby
        .apply_app(APP, json!({"storage": storage, "restore": restore}))
        .await?;
    step("following", following(&standby)).await?;
    restored.change(json!({"hibernated": true})).await?;
    restored.shows("/plan/hold", "Hibernated").await?;

    let began = Instant::now();
    standby
        .change(json!({"restore": {"standby": "ForcePromote"}}))
        .await?;
    let promoting = step("the promotion", first_write(&standby, &last)).await? - began;
    Ok(format!(
        "first write after {promoting:.1?} with a promotion and {restoring:.1?} with autoRestore: a ratio of {:.2}",
        promoting.div_duration_f64(restoring)
    ))
}

/// Returns the id of the last order.
async fn load(flower: &Flower) -> Result<serde_json::Value> {
    let caller = Caller::of(flower).await?;
    for from in (0..ORDERS).step_by(BATCH as usize) {
        let args = json!({"from": from, "count": BATCH});
        let response = caller.mutate("seed", &from.to_string(), &args).await?;
        ensure!(response.status == 200, "{}", response.body);
    }
    Ok(caller
        .mutate("create", "last", &json!({"n": ORDERS}))
        .await?
        .body)
}

/// Returns when the first write through the Service was acknowledged.
async fn first_write(flower: &Flower, last: &serde_json::Value) -> Result<Instant> {
    let (caller, at) = wait_within("a write is acknowledged", LIMIT, || async {
        let (caller, args) = (Caller::of(flower).await?, json!({"n": 0}));
        let write = caller.mutate("create", &flower.name, &args);
        let response = tokio::time::timeout(Duration::from_secs(2), write).await??;
        ensure!(response.status == 200, "{}", response.body);
        Ok((caller, Instant::now()))
    })
    .await?;
    let total = caller
        .query_with_retries("totalOf", "fresh", &json!({"order": last}))
        .await?;
    ensure!(total.is_u64(), "the last order has the total {total}");
    Ok(at)
}
