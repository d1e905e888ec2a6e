//! Volumes expand by request and automatically, and members move to another class.

use anyhow::{Result, ensure};
use flower_api::limits::MIB;
use serde_json::json;

use super::{event, members, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::tests::Test;
use crate::tests::{conditions::reported, storage_full::fill};

/// The test.
pub const TEST: Test = Test {
    name: "volumes-grow",
    description: "full volumes expand by storage.size and by autoGrow; another class replaces members one at a time",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = start(
        &flower,
        json!({"storage": {"storageClassName": "flower-expandable"}}),
    )
    .await?;
    let pods = flower.incarnations().await?;
    for (change, size) in [
        (json!({"size": "600Mi"}), "600Mi"),
        (json!({"autoGrow": {"maxSize": "800Mi"}}), "800Mi"),
    ] {
        for ordinal in 0..3 {
            let ballast = fill(&flower, &flower.pod(ordinal)).await?;
            std::fs::rename(&ballast, ballast.with_extension(size))?;
        }
        reported(&flower, "Degraded", "StorageFull", "").await?;
        flower.change(json!({"storage": change})).await?;
        members(&flower, "the volumes have room", 3, |report| {
            report.disk.free_bytes > 200 * MIB
        })
        .await?;
        flower.ready().await?;
        load.wait_for_writes().await?;
        claims_are(&flower, "flower-expandable", size).await?;
    }
    event(&flower, "VolumeExpanded").await?;
    ensure!(
        flower.incarnations().await? == pods,
        "expansion restarted a pod"
    );

    let storage = json!({"storageClassName": "flower-local", "size": "400Mi", "autoGrow": null});
    flower.change(json!({"storage": storage})).await?;
    members(&flower, "the members are replaced", 3, |report| {
        report.disk.capacity_bytes <= 400 * MIB
    })
    .await?;
    flower.ready().await?;
    claims_are(&flower, "flower-local", "400Mi").await?;
    load.finish().await
}

async fn claims_are(flower: &Flower, class: &str, size: &str) -> Result<()> {
    for claim in flower.fixture.list("PersistentVolumeClaim", "").await? {
        let spec = &claim["spec"];
        ensure!(
            spec["storageClassName"] == class && spec["resources"]["requests"]["storage"] == size,
            "expected {size} of {class}: {spec}"
        );
    }
    Ok(())
}
