//! What GitOps tools and kubectl read from the real API server: the status of a new object,
//! `Stalled`, the columns and the scale subresource.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{Test, conditions::reported, loaded::Load};
use crate::cluster::{Fixture, condition};
use crate::flower::Flower;

/// The `gitops` test.
pub const TEST: Test = Test {
    name: "gitops",
    description: "new objects are unobserved, a refused spec is Stalled and shown by kubectl, and /scale counts per group, under load",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    new_objects(&fixture).await?;
    let flower = Flower::new(&fixture, "db");
    let load = Load::with(&flower, 2, json!({"groups": 2, "replicas": 1})).await?;

    let memory = |size| json!({"resources": {"limits": {"memory": size}}});
    flower.change(memory(json!("1Mi"))).await?;
    reported(&flower, "Stalled", "MemoryTooSmall", "").await?;
    let table = kubectl(&fixture, "get flower db").await?;
    for text in ["WAITS", "BACKUP", "MemoryTooSmall"] {
        ensure!(table.contains(text), "{table}");
    }
    flower.change(memory(json!("512Mi"))).await?;

    kubectl(&fixture, "scale flower/db --replicas=3").await?;
    flower.shows("/conditions", "Reconciling").await?;
    let object = flower.ready().await?;
    for kind in ["Reconciling", "Stalled"] {
        let found = condition(&object, kind);
        ensure!(found.is_none(), "{found:?}");
    }
    let scale = kubectl(&fixture, "get flower db --subresource=scale -ojson").await?;
    let scale: Value = serde_json::from_str(&scale)?;
    let counts = [&scale["spec"], &scale["status"], &object["status"]].map(|one| &one["replicas"]);
    ensure!(json!(counts) == json!([3, 3, 6]), "{counts:?}");
    load.finish().await
}

/// The response to a creation precedes anything that the operator does.
async fn new_objects(fixture: &Fixture) -> Result<()> {
    for (kind, spec) in [
        ("FlowerCluster", json!({"paused": true})),
        ("FlowerPartition", json!({"clusterName": "none"})),
        ("FlowerBackup", json!({"clusterName": "none"})),
    ] {
        let object = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": kind,
            "metadata": {"name": "new"}, "spec": spec,
        });
        let status = &fixture.apply(&object).await?["status"];
        ensure!(status["observedGeneration"] == -1, "{kind}: {status}");
        fixture.delete(kind, "new").await?;
    }
    Ok(())
}

async fn kubectl(fixture: &Fixture, line: &str) -> Result<String> {
    let args = ["-n", &fixture.namespace]
        .into_iter()
        .chain(line.split(' '));
    fixture.cluster.kubectl(&Vec::from_iter(args)).await
}
