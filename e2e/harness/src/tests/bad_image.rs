//! An image that cannot be pulled stops a rollout at its first pod while the others serve, and
//! correcting the spec repairs it. The PodMonitor is then deleted when the spec disables it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Workload;

/// The `bad-image` test.
pub const TEST: Test = Test {
    name: "bad-image",
    description: "a missing image stops the rollout at one pod, and a corrected spec resumes it without losing an acknowledged write",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(50)).await?;
    flower
        .change(json!({"image": "localhost/flower:there-is-none"}))
        .await?;
    let stuck = wait_for("a pod that waits for its image", || async {
        let waiting = waiting(&flower).await?;
        waiting.first().cloned().context("none waits")
    })
    .await?;
    // Long enough for the operator to take a second step, if it were going to.
    tokio::time::sleep(Duration::from_secs(8)).await;
    let waiting = waiting(&flower).await?;
    ensure!(
        waiting == [stuck.clone()],
        "the rollout went on: {waiting:?} wait for their image"
    );
    flower.change(json!({"image": null})).await?;
    flower.ready().await?;
    let history = work.finish().await?;

    fixture.get("PodMonitor", &flower.name).await?;
    flower
        .change(json!({"monitoring": {"podMonitor": false}}))
        .await?;
    wait_for("the PodMonitor to go", || async {
        let there = fixture.get("PodMonitor", &flower.name).await.is_ok();
        ensure!(!there, "it is still there");
        Ok(())
    })
    .await?;
    Ok(format!(
        "{stuck} waited alone; {} mutations meanwhile",
        history.acknowledged()
    ))
}

/// Pods whose container waits for its image.
async fn waiting(flower: &Flower) -> Result<Vec<String>> {
    let reason = |pod: &Value| {
        let waiting = &pod["status"]["containerStatuses"][0]["state"]["waiting"];
        waiting["reason"].as_str().map(str::to_owned)
    };
    let image = |pod: &&Value| reason(pod).is_some_and(|why| why.contains("Image"));
    let pods = flower.pods().await?;
    let name = |pod: &Value| pod["metadata"]["name"].as_str().map(str::to_owned);
    Ok(pods.iter().filter(image).filter_map(name).collect())
}
