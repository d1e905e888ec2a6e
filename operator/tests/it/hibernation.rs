//! `spec.hibernated`.

use serde_json::json;

use super::support::test_env::{TestEnv, claim};

#[tokio::test(start_paused = true)]
async fn the_pods_stop_and_the_same_members_return() {
    let mut env = TestEnv::new(json!({}));
    env.add_group();
    env.settle().await;
    let claims = env.uids("persistentvolumeclaims");
    let members = env.nodes.0.lock().configuration();
    env.edit(|spec| spec["hibernated"] = json!(true));
    env.settle().await;
    assert!(env.uids("pods").is_empty());
    for type_ in [
        "Ready",
        "Available",
        "Progressing",
        "Degraded",
        "QuorumAtRisk",
    ] {
        assert!(
            env.condition(type_).starts_with("False Hibernated"),
            "{type_}"
        );
    }
    assert!(
        !env.ctx.metrics.text().contains("quorum_margin"),
        "an alert would fire"
    );
    env.edit(|spec| spec["hibernated"] = json!(false));
    env.settle().await;
    assert!(env.is("Ready"));
    assert_eq!(env.uids("persistentvolumeclaims"), claims);
    assert_eq!(env.nodes.0.lock().configuration(), members);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_keeps_the_only_volume_alive_is_not_stopped() {
    let mut env = TestEnv::formed(json!({ "replicas": 1 })).await;
    env.change(&claim(0), |claim| {
        claim["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z")
    });
    env.edit(|spec| spec["hibernated"] = json!(true));
    env.run(4).await;
    env.assert_holds("ClaimDeletedInUse");
    assert_eq!(env.uids("pods").len(), 1);
}
