//! Status reporting for disks, nodes and memory.

use serde_json::json;

use super::support::test_env::{TestEnv, address, claim, pod};

#[tokio::test(start_paused = true)]
async fn a_full_volume_degrades_and_refused_writes_are_not_ready() {
    let env = TestEnv::formed(json!({})).await;
    assert_eq!(env.leader(), Some(0));
    for (full, ready) in [
        (&[1][..], true),
        (&[0], false),
        (&[1, 2], false),
        (&[], true),
    ] {
        for ordinal in 0..3 {
            env.nodes
                .0
                .lock()
                .nodes
                .get_mut(&address(ordinal))
                .expect("a node")
                .free_bytes = if full.contains(&ordinal) {
                1 << 20
            } else {
                1 << 29
            };
        }
        env.reconcile().await;
        assert_eq!(
            (env.is("Ready"), env.is("Available")),
            (ready, ready),
            "{full:?}"
        );
        assert_eq!(
            env.condition("Degraded").starts_with("True StorageFull"),
            !full.is_empty()
        );
        assert!(!env.condition("StorageAtRisk").contains("delete rows"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_holds_the_quorum_is_a_risk() {
    for (hosts, reason) in [
        ("aaa", "True VotersColocated"),
        ("aab", "True VotersColocated"),
        ("abc", "False QuorumSafe"),
        ("aabbc", "False QuorumSafe"),
        ("a", "False SingleReplica"),
    ] {
        let env = TestEnv::formed(json!({ "replicas": hosts.len() })).await;
        for (ordinal, host) in (0..).zip(hosts.chars()) {
            env.change(&pod(ordinal), |pod| pod["spec"]["nodeName"] = json!(host));
        }
        env.reconcile().await;
        assert!(env.condition("QuorumAtRisk").starts_with(reason), "{hosts}");
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn each_oom_kill_counts_once_across_operator_restarts() {
    let mut env = TestEnv::formed(json!({})).await;
    for (ordinal, reason, second, total) in [
        (0, "Error", 1, 0),
        (0, "OOMKilled", 2, 1),
        (1, "OOMKilled", 2, 2),
        (0, "OOMKilled", 3, 3),
    ] {
        let at = format!("2026-01-03T00:00:0{second}Z");
        env.change(&pod(ordinal), |pod| {
            pod["status"]["containerStatuses"][0]["lastState"] =
                json!({ "terminated": { "reason": reason, "exitCode": 137, "finishedAt": at } });
        });
        env.reconcile().await;
        env.restart_operator();
        env.reconcile().await;
        let series =
            format!(r#"oom_kills_total{{flower_cluster="orders",namespace="shop"}} {total}"#);
        assert!(env.ctx.metrics.text().contains(&series), "{series}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_on_a_dead_node_is_not_ready() {
    let env = TestEnv::formed(json!({})).await;
    env.change(&pod(2), |pod| {
        pod["status"]["conditions"] = json!([{ "type": "Ready", "status": "False" }])
    });
    env.reconcile().await;
    assert_eq!(env.status().ready_replicas, 2);
}

#[tokio::test(start_paused = true)]
async fn storage_is_the_smallest_actual_capacity() {
    let env = TestEnv::formed(json!({})).await;
    for (ordinal, size) in (0..).zip(["1Gi", "900Mi", "20Gi"]) {
        env.change(&claim(ordinal), |claim| {
            claim["status"]["capacity"] = json!({ "storage": size })
        });
    }
    env.reconcile().await;
    assert_eq!(env.status().storage.as_deref(), Some("900Mi"));
}
