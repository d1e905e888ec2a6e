//! Leadership leaves cordoned nodes.

use serde_json::json;

use super::support::test_env::{TestEnv, pod};

/// A ready cluster whose pod N runs on `node-N`. Pod 0 leads.
pub async fn placed() -> TestEnv {
    let env = TestEnv::formed(json!({})).await;
    for ordinal in 0..3 {
        env.change(&pod(ordinal), |pod| {
            pod["spec"]["nodeName"] = json!(format!("node-{ordinal}"));
        });
    }
    assert_eq!(env.leader(), Some(0));
    env
}

pub fn cordon(env: &TestEnv, ordinal: u32, cordoned: bool) {
    let name = format!("node-{ordinal}");
    let node = json!({ "metadata": { "name": name }, "spec": { "unschedulable": cordoned } });
    env.api.put(&format!("v1/nodes/{name}"), node);
}

#[tokio::test(start_paused = true)]
async fn the_leader_moves_once_to_a_schedulable_node() {
    let mut env = placed().await;
    env.request(0, "keep-leader");
    cordon(&env, 0, true);
    cordon(&env, 1, true);
    cordon(&env, 2, false);
    env.run(5).await;
    assert_eq!(env.leader(), Some(2));
    cordon(&env, 0, false);
    env.run(5).await;
    assert_eq!(env.calls("transfer").len(), 1);
    assert!(env.is("Ready") && env.published("LeadershipTransferred"));
}

#[tokio::test(start_paused = true)]
async fn the_taint_of_an_autoscaler_counts_as_a_cordon() {
    let mut env = placed().await;
    for (ordinal, key) in [
        "karpenter.sh/disrupted",
        "ToBeDeletedByClusterAutoscaler",
        "gpu",
    ]
    .into_iter()
    .enumerate()
    {
        let (name, taint) = (
            format!("node-{ordinal}"),
            json!({ "key": key, "effect": "NoSchedule" }),
        );
        let node = json!({ "metadata": { "name": name }, "spec": { "taints": [taint] } });
        env.api.put(&format!("v1/nodes/{name}"), node);
    }
    env.run(5).await;
    assert_eq!((env.leader(), env.calls("transfer").len()), (Some(2), 1));
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_without_a_healthy_successor() {
    let mut env = placed().await;
    cordon(&env, 0, true);
    cordon(&env, 1, true);
    env.node(2, |node| node.up = false);
    env.run(5).await;
    assert!(env.calls("transfer").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_paused_cluster_keeps_its_leader() {
    let mut env = placed().await;
    env.edit(|spec| spec["paused"] = json!(true));
    cordon(&env, 0, true);
    env.run(5).await;
    assert_eq!(env.leader(), Some(0));
}

#[tokio::test(start_paused = true)]
async fn unreadable_nodes_do_not_fail_a_reconciliation() {
    let env = placed().await;
    let forbidden = ("/nodes".to_owned(), "GET".to_owned(), 403);
    env.api.0.lock().failures.push_back(forbidden);
    env.reconcile().await;
    assert!(env.is("Ready") && env.api.0.lock().failures.is_empty());
}
