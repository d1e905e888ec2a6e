//! An unready pod is protected from a drain only where a quorum may need it.

use serde_json::json;

use super::support::test_env::{TestEnv, pod};

#[tokio::test(start_paused = true)]
async fn a_crash_loop_blocks_no_drain_of_a_single_replica_or_a_cluster_that_never_started() {
    for (replicas, is_formed, expected) in [
        (1, true, "AlwaysAllow"),
        (3, false, "AlwaysAllow"),
        (3, true, "IfHealthyBudget"),
    ] {
        let mut env = TestEnv::new(json!({ "replicas": replicas }));
        match is_formed {
            true => drop(env.settle().await),
            false => env.run(1).await,
        }
        for ordinal in 0..replicas {
            env.node(ordinal, |node| node.up = false);
            env.change(&pod(ordinal), |pod| {
                pod["status"]["containerStatuses"][0]["restartCount"] = json!(3);
            });
        }
        env.reconcile().await;
        let budget = env
            .api
            .get("policy/v1/namespaces/shop/poddisruptionbudgets/orders-g0");
        assert_eq!(
            budget.unwrap()["spec"]["unhealthyPodEvictionPolicy"],
            expected
        );
    }
}
