//! New volumes for data that has outgrown `storage.size`.

use anyhow::{Result, ensure};
use flower_api::limits::MIB;
use serde_json::json;

use super::{ensure_one_expansion, fill_until, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::step;
use crate::s3::S3;
use crate::tests::{Test, backup};

/// The test.
pub const TEST: Test = Test {
    name: "outgrown",
    description: "the claims of new members and of a restore reach the size that the data needs in one expansion",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let store = server.store(&fixture).await?;
    let flower = Flower::new(&fixture, "db");
    let mut storage = json!({"size": "300Mi", "storageClassName": "flower-expandable"});
    let spec = json!({"replicas": 1, "storage": storage, "backup": {"store": store}});
    start(&flower, spec).await?.finish().await?;
    let larger = json!({"spec": {"resources": {"requests": {"storage": "2Gi"}}}});
    fixture
        .merge("PersistentVolumeClaim", "data-db-g0-0", &larger)
        .await?;
    flower.shows("/storage", "2Gi").await?;
    let filling = fill_until(&flower, |report| report.footprint.stored_bytes > 200 * MIB);
    step("filling", filling).await?;
    backup::request(&flower, "full").await?;
    backup::reaches(&fixture, "full", &["Completed"]).await?;

    flower.change(json!({"replicas": 3})).await?;
    step("new members", flower.ready()).await?;
    for ordinal in [1, 2] {
        let size = ensure_one_expansion(&flower, &flower.pod(ordinal)).await?;
        ensure!(size == "2Gi", "a new member has {size}");
    }

    let copy = Flower::new(&fixture, "copy");
    storage["autoGrow"] = json!({"maxSize": "4Gi"});
    let spec = json!({"replicas": 1, "storage": storage, "restore": {"store": store}});
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster",
        "metadata": {"name": copy.name}, "spec": spec,
    });
    fixture.apply(&object).await?;
    step("restore", copy.ready()).await?;
    let size = ensure_one_expansion(&copy, &copy.pod(0)).await?;
    Ok(format!(
        "new members went from 300Mi to 2Gi, and a restore to {size}"
    ))
}
