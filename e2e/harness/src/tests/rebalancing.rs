//! Rebalancing fills an empty group while its tenants are written to.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    Test,
    loaded::{Load, ledger},
    tenants::{add_row, declare, reaches},
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::tenant;

/// The `rebalancing` test.
pub const TEST: Test = Test {
    name: "rebalancing",
    description: "rebalancing moves tenants to an empty group under load, each with an event, and spares one that names its group",
    run: |fixture| Box::pin(run(fixture)),
};

/// Tenants and their rows of 90 kB. Moving the first would even out the most, but it names its group.
const TENANTS: [(&str, u32); 4] = [("pinned", 35), ("a", 22), ("b", 22), ("c", 22)];

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"groups": 2, "replicas": 1});
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let mut workloads = Vec::new();
    for (name, rows) in TENANTS {
        workloads.push(tenant::start(&flower, name, 0).await?);
        for seq in 0..rows {
            let response = add_row(&flower, name, seq).await?;
            ensure!(response.status == 200, "{}", response.body);
        }
        let group = (name == "pinned").then_some(0);
        declare(&flower, name, json!({"group": group})).await?;
        reaches(&flower, name, "AsDesired").await?;
    }
    let rebalancing = json!({"rebalancing": {"cooldownSeconds": 60}});
    flower.change(rebalancing).await?;
    let moves = wait_for("two tenants moved", || two_moves(&fixture));
    let notes = step("two moves", moves).await?;
    ensure!(!notes.contains("'pinned'"), "{notes}");
    let mut writes = 0;
    for work in workloads {
        work.wait_for_writes().await?;
        writes += work.finish().await?.acknowledged();
    }
    let load = load.finish().await?;
    Ok(format!(
        "{notes}; {writes} writes of four tenants stored exactly once; in partition _: {load}"
    ))
}

/// The notes of the events, once two tenants are in group 1 and each has one.
async fn two_moves(fixture: &Fixture) -> Result<String> {
    let mut moved = fixture.list("FlowerPartition", "").await?;
    moved.retain(|one| one["status"]["group"] == 1);
    ensure!(moved.len() >= 2, "{} have moved", moved.len());
    let events = fixture.list("Event", "").await?;
    let notes = events.iter().filter(|one| one["reason"] == "Rebalancing");
    let notes = Vec::from_iter(notes.filter_map(|one| one["message"].as_str())).join("; ");
    for tenant in moved {
        let name = tenant["metadata"]["name"].as_str().unwrap_or_default();
        ensure!(notes.contains(&format!("'{name}'")), "{name}: {notes}");
    }
    Ok(notes)
}
