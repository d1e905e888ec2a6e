//! The StatefulSet is scaled to 1 and then deleted by hand. The operator restores it, and nothing
//! is lost.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use super::scales::claims;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Workload;

/// The `set-deleted` test.
pub const TEST: Test = Test {
    name: "set-deleted",
    description: "the StatefulSet is manually scaled to 1 and then deleted; it is repaired without data loss",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let before = claims(&fixture).await?;
    let work = Workload::start(&flower, 4, Duration::from_millis(20)).await?;
    work.wait_for_writes().await?;

    fixture
        .merge(
            "StatefulSet",
            &flower.set(),
            &json!({"spec": {"replicas": 1}}),
        )
        .await?;
    healed(&flower).await?;
    work.wait_for_writes().await?;

    let uid = fixture.get("StatefulSet", &flower.set()).await?["metadata"]["uid"].clone();
    fixture.delete("StatefulSet", &flower.set()).await?;
    wait_for("there is another StatefulSet", || async {
        let now = fixture.get("StatefulSet", &flower.set()).await?["metadata"]["uid"].clone();
        ensure!(now != uid, "it is still the old one");
        Ok(())
    })
    .await?;
    healed(&flower).await?;
    work.wait_for_writes().await?;
    let history = work.finish().await?;
    let after = claims(&fixture).await?;
    ensure!(
        before == after,
        "the claims were {before:?} and are {after:?}"
    );
    Ok(format!(
        "healed twice with the same claims; {} mutations, none lost",
        history.acknowledged()
    ))
}

/// Waits for three ready pods and a Ready FlowerCluster.
async fn healed(flower: &Flower) -> Result<()> {
    wait_for("three pods are ready again", || async {
        let set = flower.fixture.get("StatefulSet", &flower.set()).await?;
        ensure!(
            set["spec"]["replicas"] == 3,
            "the StatefulSet requests {}",
            set["spec"]["replicas"]
        );
        ensure!(
            set["status"]["readyReplicas"] == 3,
            "{} are ready",
            set["status"]["readyReplicas"]
        );
        Ok(())
    })
    .await?;
    flower.ready().await.map(drop)
}
