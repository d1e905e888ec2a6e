//! A node is drained under writes. Its pod waits for it, the disruption budget refuses a second
//! drain, and uncordoning brings the same member back.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;

use super::{Test, conditions::reported};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Workload;

/// The `drained` test.
pub const TEST: Test = Test {
    name: "drained",
    description: "a node is drained under writes: its pod waits, a second drain is refused, and the same member returns after uncordon",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 4, Duration::from_millis(20)).await?;
    let victim = flower.pod(1);
    let member = flower.member(&victim).await?;
    let node = node_of(&fixture, &victim).await?;
    let other = node_of(&fixture, &flower.pod(2)).await?;

    let result = drains(&fixture, &flower, &work, &victim, &node, &other).await;
    for node in [&node, &other] {
        fixture.cluster.kubectl(&["uncordon", node]).await?;
    }
    result?;
    flower.ready().await?;
    let back = flower.member(&victim).await?;
    ensure!(back == member, "{victim} was {member} and is {back}");
    let history = work.finish().await?;
    Ok(format!(
        "{victim} waited for {node} and came back as {back}; {} mutations, none lost",
        history.acknowledged()
    ))
}

async fn drains(
    fixture: &Fixture,
    flower: &Flower,
    work: &Workload,
    victim: &str,
    node: &str,
    other: &str,
) -> Result<()> {
    // Only this test's pods: the example and the operator stay where they are.
    drain(fixture, node, "10m").await?;
    wait_for(&format!("{victim} waits for its node"), || async {
        let pod = fixture.get("Pod", victim).await?;
        ensure!(
            pod["status"]["phase"] == "Pending" && pod["spec"]["nodeName"].is_null(),
            "it is {}",
            pod["status"]["phase"]
        );
        Ok(())
    })
    .await?;
    work.wait_for_writes().await?;
    let Err(error) = drain(fixture, other, "10s").await else {
        bail!("a second drain went through")
    };
    let message = format!("{error:#}");
    ensure!(
        message.contains("disruption budget"),
        "the second drain failed otherwise: {message}"
    );
    work.wait_for_writes().await?;
    let (_, report) = flower.leader().await?;
    let members = report
        .configuration
        .map_or(0, |configuration| configuration.members.len());
    ensure!(
        members == 3,
        "the configuration has {members} members while a node is drained"
    );
    Ok(())
}

async fn drain(fixture: &Fixture, node: &str, limit: &str) -> Result<()> {
    // `kubectl drain` covers all namespaces, so select a label that only our pods have.
    let set = format!(
        "--pod-selector=statefulset.kubernetes.io/pod-name in ({})",
        pods_of(fixture).await?
    );
    let limit = format!("--timeout={limit}");
    fixture
        .cluster
        .kubectl(&[
            "drain",
            node,
            &set,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            &limit,
        ])
        .await
        .map(drop)
}

async fn pods_of(fixture: &Fixture) -> Result<String> {
    let names = fixture.list("Pod", "").await?;
    let names: Vec<_> = names
        .iter()
        .filter_map(|pod| pod["metadata"]["name"].as_str().map(str::to_owned))
        .collect();
    Ok(names.join(","))
}

/// The node that a pod is on.
pub(super) async fn node_of(fixture: &Fixture, pod: &str) -> Result<String> {
    let pod = fixture.get("Pod", pod).await?;
    Ok(pod["spec"]["nodeName"]
        .as_str()
        .context("the pod has no node")?
        .to_owned())
}

/// Runs `work` while a pod's node is cordoned.
pub(super) async fn while_cordoned<T>(
    fixture: &Fixture,
    pod: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let node = node_of(fixture, pod).await?;
    fixture.cluster.kubectl(&["cordon", &node]).await?;
    let result = work.await;
    fixture.cluster.kubectl(&["uncordon", &node]).await?;
    result
}

/// Runs `work` while a pod waits for its drained node.
pub(super) async fn while_away<T>(
    flower: &Flower,
    pod: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    while_cordoned(&flower.fixture, pod, async {
        flower.fixture.delete("Pod", pod).await?;
        reported(flower, "Degraded", "MemberMissing", "uncordon").await?;
        work.await
    })
    .await
}
