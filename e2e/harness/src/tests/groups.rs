//! A cluster grows to two groups, serves and moves tenants, and shrinks again.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    Test,
    loaded::{Load, ledger},
    shrinks,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::step;
use crate::tenant;

/// The test.
pub const TEST: Test = Test {
    name: "groups",
    description: "a second group is added and removed under load without a restart; tenants are served and moved",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::extended(&flower, 2, json!({}), ledger()).await?;
    let tenants = step("second group", grow(&flower)).await?;
    flower.change(json!({"groups": 1})).await?;
    step("removal", shrinks::has(&flower, 1, 3)).await?;
    let load = load.finish().await?;
    Ok(format!("{tenants}; in partition _: {load}"))
}

/// Adds a second group, starts a tenant in each, and moves one while it writes.
pub async fn grow(flower: &Flower) -> Result<String> {
    let pods = flower.incarnations().await?;
    flower.change(json!({"groups": 2})).await?;
    flower.ready().await?;
    // Both write the same keys, so a leak between them would show as a duplicate.
    let moving = tenant::start(flower, "acme", 0).await?;
    let staying = tenant::start(flower, "acme-eu", 1).await?;
    tenant::relocate(flower, "acme", 1).await?;
    moving.wait_for_writes().await?;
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
