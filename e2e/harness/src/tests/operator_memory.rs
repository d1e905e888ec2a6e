//! The operator starts within its memory limit beside many large objects that no cluster names.

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};
use crate::flower::Flower;

/// The test.
pub const TEST: Test = Test {
    name: "operator-memory",
    description: "a restarted operator stays within its limit beside 800 ConfigMaps with 200 kB annotations",
    run: |fixture| Box::pin(run(fixture)),
};

const MAPS: usize = 800;

async fn run(fixture: Fixture) -> Result<String> {
    // `kubectl apply` stores a copy of the object in an annotation, which metadata lists include.
    let annotations = json!({"example.com/last-applied": "x".repeat(200_000)});
    let maps = fixture.api("ConfigMap");
    for n in 0..MAPS {
        let metadata = json!({"name": format!("unrelated-{n}"), "annotations": annotations});
        let map = serde_json::from_value(
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}),
        )?;
        maps.create(&kube::api::PostParams::default(), &map).await?;
    }
    let deployment = format!("deployment/{OPERATOR}");
    for verb in ["restart", "status"] {
        fixture
            .cluster
            .kubectl(&["-n", OPERATOR_NAMESPACE, "rollout", verb, &deployment])
            .await?;
    }
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 1})).await?;
    flower.ready().await?;
    let restarts = "jsonpath={.items[*].status.containerStatuses[*].restartCount}";
    let counts = fixture
        .cluster
        .kubectl(&["-n", OPERATOR_NAMESPACE, "get", "pods", "-o", restarts])
        .await?;
    ensure!(
        counts.split_whitespace().all(|count| count == "0"),
        "the operator's containers restarted: {counts}"
    );
    Ok(format!(
        "a new cluster became Ready beside {MAPS} ConfigMaps, without a restart"
    ))
}
