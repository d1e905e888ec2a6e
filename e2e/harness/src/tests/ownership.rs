//! One cluster is labelled, orphaned, adopted and finally deleted with its volume.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::Test;
use super::refusals::pod_restarts;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// Common labels, orphan adoption, STORAGE, and deletion right after whenDeleted: Delete.
pub const TEST: Test = Test {
    name: "ownership",
    description: "common labels, orphan adoption, STORAGE, and deletion right after whenDeleted: Delete",
    run: |fixture| Box::pin(run(fixture)),
};

/// Objects that outlive the FlowerCluster under `Retain`.
const DATA: [(&str, &str); 2] = [
    ("PersistentVolumeClaim", "data-db-g0-0"),
    ("Secret", "db-auth"),
];
const WORKLOAD: [(&str, &str); 6] = [
    ("StatefulSet", "db-g0"),
    ("Pod", "db-g0-0"),
    ("Service", "db"),
    ("ServiceAccount", "db"),
    ("PodDisruptionBudget", "db-g0"),
    ("PodMonitor", "db"),
];

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");

    flower.apply(json!({"replicas": 1})).await?;
    flower.ready().await?;
    let before = pod_restarts(&flower).await?;
    for team in [json!("shop"), Value::Null] {
        labelled(&flower, &team).await?;
    }

    delete(&fixture, "--cascade=orphan").await?;
    let mut spec = json!({"replicas": 1, "volumeClaims": {"whenDeleted": "Retain"}});
    flower.apply(spec.clone()).await?;
    flower.ready().await?;
    ensure!(
        pod_restarts(&flower).await? == before,
        "the pod was restarted"
    );
    for (kind, name) in DATA {
        let metadata = &fixture.get(kind, name).await?["metadata"];
        ensure!(
            metadata["ownerReferences"].is_null() && metadata["deletionTimestamp"].is_null(),
            "{metadata}"
        );
        let options = &metadata["annotations"]["argocd.argoproj.io/sync-options"];
        ensure!(options == "Prune=false,Delete=false", "{metadata}");
    }

    // The retained claim keeps its size, although the next spec requests less.
    delete(&fixture, "--cascade=background").await?;
    gone(&fixture, &WORKLOAD).await?;
    spec["storage"] = json!({"size": "300Mi"});
    flower.apply(spec).await?;
    flower.ready().await?;
    let table = fixture
        .cluster
        .kubectl(&["-n", &fixture.namespace, "get", "flower"])
        .await?;
    ensure!(table.contains(" 400Mi "), "{table}");

    flower
        .change(json!({"volumeClaims": {"whenDeleted": "Delete"}}))
        .await?;
    fixture.delete("FlowerCluster", "db").await?;
    gone(&fixture, &DATA).await?;
    Ok("labelled and adopted without a restart; the claim and the Secret were deleted".to_owned())
}

async fn labelled(flower: &Flower, team: &Value) -> Result<()> {
    flower
        .change(json!({"commonLabels": {"team": team}, "commonAnnotations": {"team": team}}))
        .await?;
    flower.ready().await?;
    for (kind, name) in DATA.into_iter().chain(WORKLOAD) {
        let metadata = &flower.fixture.get(kind, name).await?["metadata"];
        ensure!(
            metadata["labels"]["team"] == *team && metadata["annotations"]["team"] == *team,
            "{kind}: {metadata}"
        );
    }
    Ok(())
}

async fn gone(fixture: &Fixture, objects: &[(&str, &str)]) -> Result<()> {
    wait_for("the objects are deleted", || async {
        for (kind, name) in objects {
            ensure!(
                fixture.find(kind, name).await?.is_none(),
                "{kind} {name} still exists"
            );
        }
        Ok(())
    })
    .await
}

async fn delete(fixture: &Fixture, cascade: &str) -> Result<String> {
    fixture
        .cluster
        .kubectl(&[
            "-n",
            &fixture.namespace,
            "delete",
            "flower",
            "db",
            cascade,
            "--timeout=10m",
        ])
        .await
}
