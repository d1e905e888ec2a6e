//! Scales 3 → 5 → 3 replicas under writes. No write is lost, and only the removed members' claims
//! are deleted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{seconds, wait_for};
use crate::workload::Workload;

/// The `scales` test.
pub const TEST: Test = Test {
    name: "scales",
    description: "scaling 3 → 5 → 3 under writes loses nothing, deletes the removed members' claims and keeps the others",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let before = claims(&fixture).await?;
    let work = Workload::start(&flower, 4, Duration::from_millis(10)).await?;
    let mut took = Vec::new();
    for size in [5, 3] {
        let start = Instant::now();
        flower.change(json!({"replicas": size})).await?;
        flower.ready().await?;
        wait_for(&format!("{size} voters"), || async {
            let (_, report) = flower.leader().await?;
            let configuration = report.configuration.context("no configuration")?;
            let voters = configuration.voters.first().map_or(0, Vec::len);
            ensure!(
                !configuration.is_joint() && voters == size,
                "the configuration has {voters}"
            );
            ensure!(
                configuration.members.len() == size,
                "it has {} members",
                configuration.members.len()
            );
            Ok(())
        })
        .await?;
        took.push(seconds(start.elapsed()));
        work.wait_for_writes().await?;
    }
    let after = wait_for("the removed claims are gone", || async {
        let after = claims(&fixture).await?;
        ensure!(after.len() == 3, "there are {:?}", after.keys());
        Ok(after)
    })
    .await?;
    ensure!(
        before == after,
        "the claims were {before:?} and are {after:?}"
    );
    let history = work.finish().await?;
    Ok(format!(
        "up in {}, down in {}; {} mutations, none lost; longest gap {}",
        took[0],
        took[1],
        history.acknowledged(),
        seconds(history.longest_gap())
    ))
}

/// The claims of the namespace, with their uids.
pub async fn claims(fixture: &Fixture) -> Result<BTreeMap<String, String>> {
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    let list = fixture.list("PersistentVolumeClaim", "").await?;
    Ok(list
        .iter()
        .map(|claim| {
            (
                text(&claim["metadata"]["name"]),
                text(&claim["metadata"]["uid"]),
            )
        })
        .collect())
}
