//! A cluster grows to two groups, serves and moves tenants, and runs a small garden.

use std::time::Duration;

use anyhow::{Result, ensure};
use flower_api::ports;
use serde_json::json;

use super::{
    Test,
    loaded::{Load, ledger},
    shrinks,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::target;
use crate::progress::step;
use crate::run::run_in;
use crate::tenant;

/// The test.
pub const TEST: Test = Test {
    name: "groups",
    in_ci: true,
    description: "a second group is added and removed under load without a restart; tenants are served and moved; a small garden passes its audits",
    run: |fixture| Box::pin(run(fixture)),
};

const LIMIT: Duration = Duration::from_secs(300);

async fn run(fixture: Fixture) -> Result<String> {
    // The garden deploys its own application, so it gets a cluster of its own.
    let garden = Flower::new(&fixture, "garden");
    garden
        .apply(json!({"groups": 2, "replicas": 1, "app": null}))
        .await?;
    let flower = Flower::new(&fixture, "db");
    let load = Load::extended(&flower, 2, json!({}), ledger()).await?;
    let tenants = step("second group", grow(&flower)).await?;
    flower.change(json!({"groups": 1})).await?;
    step("removal", shrinks::has(&flower, 1, 3)).await?;
    let load = load.finish().await?;
    fixture.delete("FlowerCluster", &flower.name).await?;
    step("garden", run_garden(&garden)).await?;
    Ok(format!(
        "{tenants}; the garden's audits pass; in partition _: {load}"
    ))
}

/// Adds a second group, starts a tenant in each, and moves one while it writes.
pub async fn grow(flower: &Flower) -> Result<String> {
    let pods = flower.incarnations().await?;
    flower.change(json!({"groups": 2})).await?;
    flower.ready(LIMIT).await?;
    // Both write the same keys, so a leak between them would show as a duplicate.
    let moving = tenant::start(flower, "acme", 0).await?;
    let staying = tenant::start(flower, "acme-eu", 1).await?;
    tenant::relocate(flower, "acme", 1).await?;
    moving.wait_for_writes(LIMIT).await?;
    // Triggers a reconciliation, because nothing in Kubernetes changes when a partition moves.
    flower
        .change(json!({"commonLabels": {"tenants": "2"}}))
        .await?;
    flower.shows("/groups/1/partitions", "2").await?;
    let writes = moving.finish().await?.acknowledged() + staying.finish().await?.acknowledged();
    ensure!(
        flower.incarnations().await? == pods,
        "a pod of group 0 was restarted"
    );
    Ok(format!(
        "{writes} writes of two tenants stored exactly once across a move"
    ))
}

async fn run_garden(flower: &Flower) -> Result<()> {
    flower.ready(LIMIT).await?;
    let (client, admin) = (flower.token("client").await?, flower.token("admin").await?);
    let (service, admin_url) = (flower.service().await?, tenant::admin_url(flower).await?);
    let line = format!(
        "garden --quick --groups 2 --url http://{service}:{} --admin-url {admin_url} \
         --retry-budget-ms 60000 --json garden-kubernetes.json --html garden-kubernetes.html",
        ports::CLIENT
    );
    let args: Vec<&str> = line.split(' ').collect();
    let env = [("FLOWER_TOKEN", &*client), ("FLOWER_ADMIN_TOKEN", &*admin)];
    run_in(
        &target(),
        &env,
        target().join("debug/flower-compare"),
        &args,
    )
    .await
    .map(drop)
}
