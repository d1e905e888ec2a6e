//! A Kubernetes node is lost. If it returns, nothing is removed. If it is deleted, its member is
//! automatically replaced on another node.

use std::time::Duration;

use anyhow::{Result, ensure};
use flower_api::ids::MemberId;
use serde_json::{Value, json};

use super::Test;
use super::drained::node_of;
use super::loaded::Load;
use crate::cluster::{Fixture, ensure_condition};
use crate::flower::Flower;
use crate::kube::failure;
use crate::net::Node;
use crate::progress::wait_for;

/// It comes back.
pub const TEMPORARY: Test = Test {
    name: "node-lost-a-while",
    description: "a node fails, its pod is evicted and the node returns; writes continue, the cluster is Degraded, and the member keeps its id",
    run: |fixture| Box::pin(run(fixture, false)),
};

/// Its object is deleted.
pub const PERMANENT: Test = Test {
    name: "node-lost-for-good",
    description: "a failed node is deleted, and a new member replaces its claim and pod as soon as another node has room",
    run: |fixture| Box::pin(run(fixture, true)),
};

async fn run(fixture: Fixture, for_good: bool) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"replicas": 3, "pod": {"tolerations": tolerations()}});
    let load = Load::with(&flower, 8, spec).await?;
    load.wait_for_writes().await?;
    let (leader, _) = flower.wait_leader().await?;
    let mut pods = (0..3).map(|ordinal| flower.pod(ordinal));
    let victim = pods.find(|pod| *pod != leader).unwrap_or(leader);
    let member = flower.member(&victim).await?;
    let node = failure::named(&node_of(&fixture, &victim).await?)?;

    let paths = &fixture.cluster.paths;
    failure::fail(paths, node).await?;
    let result = if for_good {
        replaced(&fixture, &flower, &load, &victim, member, node).await
    } else {
        waited_for(&fixture, &flower, &load, &victim, member, node).await
    };
    failure::back(paths, node).await?;
    let summary = result?;
    flower.ready().await?;
    if !for_good {
        let back = flower.member(&victim).await?;
        ensure!(back == member, "{victim} was {member} and is {back}");
    }
    let verdict = load.finish().await?;
    Ok(format!("{victim} on {}: {summary}; {verdict}", node.name()))
}

/// Tolerations that evict pods from a lost node sooner than the default of five minutes.
fn tolerations() -> Value {
    let until = |key: &str| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 15});
    json!([
        until("node.kubernetes.io/unreachable"),
        until("node.kubernetes.io/not-ready")
    ])
}

async fn waited_for(
    fixture: &Fixture,
    flower: &Flower,
    load: &Load,
    victim: &str,
    member: MemberId,
    node: Node,
) -> Result<String> {
    load.wait_for_writes().await?;
    degraded(flower).await?;
    failure::wait_until_not_ready(&fixture.cluster.paths, node).await?;
    wait_for("it is evicted", || async {
        let pod = fixture.get("Pod", victim).await?;
        let leaves = pod["metadata"]["deletionTimestamp"].is_string();
        ensure!(leaves, "{victim} is not");
        Ok(())
    })
    .await?;
    // Long enough for a faulty operator to react to that, or to the silence.
    tokio::time::sleep(Duration::from_secs(45)).await;
    load.wait_for_writes().await?;
    let (_, report) = flower.leader().await?;
    let voters = report.configuration.map(|known| known.is_voter(member));
    ensure!(voters == Some(true), "{member} was removed");
    degraded(flower).await?;
    Ok(format!("{member} was waited for and is back"))
}

async fn degraded(flower: &Flower) -> Result<()> {
    wait_for("Degraded", || async {
        ensure_condition(&flower.object().await?, "Degraded")
    })
    .await
}

async fn replaced(
    fixture: &Fixture,
    flower: &Flower,
    load: &Load,
    victim: &str,
    member: MemberId,
    node: Node,
) -> Result<String> {
    let cluster = &fixture.cluster;
    failure::wait_until_not_ready(&cluster.paths, node).await?;
    let others: Vec<String> = Node::ALL.into_iter().map(Node::name).collect();
    let others = others.iter().filter(|other| **other != node.name());
    for other in others.clone() {
        cluster.kubectl(&["cordon", other]).await?;
    }
    cluster.kubectl(&["delete", "node", &node.name()]).await?;
    let waits = wait_for("its pod has no room", || async {
        let pod = fixture.get("Pod", victim).await?;
        let nowhere = pod["spec"]["nodeName"].is_null() && pod["status"]["phase"] == "Pending";
        ensure!(nowhere, "it is {}", pod["status"]["phase"]);
        Ok(())
    });
    let waits = waits.await;
    for other in others {
        cluster.kubectl(&["uncordon", other]).await?;
    }
    waits?;
    let newcomer = flower.replaced(victim, member).await?;
    let on = node_of(fixture, victim).await?;
    ensure!(on != node.name(), "{victim} is on {on}");
    flower.ready().await?;
    load.wait_for_writes().await?;
    Ok(format!(
        "{member} is gone with it, {} votes on {on}",
        newcomer
            .identity
            .member
            .map(|id| id.to_string())
            .unwrap_or_default()
    ))
}
