//! A hibernated cluster has no pods, and wakes with its members and data.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::workload::{Caller, Workload};

/// The test.
pub const TEST: Test = Test {
    name: "hibernation",
    description: "spec.hibernated stops the pods of all groups; the same members return with every write",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"groups": 2})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    let tenant = crate::tenant::start(&flower, "acme", 1).await?;
    work.wait_for_writes().await?;
    let (history, tenant) = (work.finish().await?, tenant.finish().await?);
    let members = flower.wait_leader().await?.1.configuration;

    flower.change(json!({"hibernated": true})).await?;
    flower.shows("/plan/hold", "Hibernated").await?;
    ensure!(fixture.list("Pod", "").await?.is_empty(), "pods are left");
    let claims = fixture.list("PersistentVolumeClaim", "").await?.len();
    ensure!(claims == 6, "{claims} claims are left");

    flower.change(json!({"hibernated": false})).await?;
    flower.ready().await?;
    ensure!(
        flower.wait_leader().await?.1.configuration == members,
        "the membership changed"
    );
    let caller = Caller::of(&flower).await?;
    history.verify(&caller).await?;
    tenant.verify(&caller.within("acme")).await?;
    Ok(format!(
        "{} writes kept",
        history.acknowledged() + tenant.acknowledged()
    ))
}
