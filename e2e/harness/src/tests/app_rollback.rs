//! A bad application reaches only its canary and is rolled back; a good one reaches all tenants.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    Test,
    loaded::{self, Load, ledger},
    operator_killed,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{WAIT_LIMIT, step, wait_for};
use crate::tenant;
use crate::workload::Caller;

/// The `app-rollback` test.
pub const TEST: Test = Test {
    name: "app-rollback",
    description: "a bundle whose query throws is rolled back from its canary and reaches no other tenant; its successor reaches all, under load and across an operator kill",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let rollout = json!({"app": {"partitions": ["canary"], "durationSeconds": 120}});
    let spec = json!({"groups": 2, "replicas": 1, "rollout": rollout});
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let tenants = [
        tenant::start(&flower, "canary", 1).await?,
        tenant::start(&flower, "other", 1).await?,
    ];
    let caller = Caller::of(&flower).await?;
    let version = async |result: &str| loaded::app(&ledger().replace("\"pong\"", result)).await;

    flower.bundle(&version("undefined.field").await?).await?;
    let rolled_back = async {
        let started = std::time::Instant::now();
        while flower.object().await?["status"]["appRollout"]["phase"] != "RolledBack" {
            ensure!(
                started.elapsed() < WAIT_LIMIT,
                "the bundle was not rolled back"
            );
            for _ in 0..20 {
                ping(&caller, "canary").await;
            }
            ensure!(
                ping(&caller, "other").await == "pong",
                "another tenant got the bundle"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    };
    step("rollback", rolled_back).await?;
    let failure = flower
        .shows(
            "/appRollout/failure",
            "the error rate of partition 'canary' rose",
        )
        .await?;
    flower.shows("/conditions", "Stalled").await?;
    responds(&caller, "canary", json!("pong")).await?;

    flower.bundle(&version("2").await?).await?;
    step("canary", responds(&caller, "canary", json!(2))).await?;
    operator_killed::kill(&fixture.cluster).await?;
    ensure!(
        ping(&caller, "other").await == "pong",
        "another tenant got the bundle early"
    );
    step("all tenants", responds(&caller, "other", json!(2))).await?;
    flower.ready().await?;
    let mut writes = 0;
    for work in tenants {
        writes += work.finish().await?.acknowledged();
    }
    Ok(format!(
        "{failure}; {writes} writes of two tenants stored exactly once; in partition _: {}",
        load.finish().await?
    ))
}

/// The result of the query, or null if it fails.
async fn ping(caller: &Caller, partition: &str) -> Value {
    let caller = caller.clone().within(partition);
    caller
        .query("ping", "local", &json!({}))
        .await
        .unwrap_or_default()
}

async fn responds(caller: &Caller, partition: &str, expected: Value) -> Result<()> {
    wait_for(&format!("{partition} responds with {expected}"), || async {
        let found = ping(caller, partition).await;
        ensure!(found == expected, "it responds with {found}");
        Ok(())
    })
    .await
}
