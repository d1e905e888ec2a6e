//! `spec.hibernated`.

use serde_json::json;

use super::support::world::{World, claim};

#[tokio::test(start_paused = true)]
async fn the_pods_stop_and_the_same_members_return() {
    let mut world = World::new(json!({}));
    world.add_group();
    world.settle().await;
    let claims = world.uids("persistentvolumeclaims");
    let members = world.nodes.0.lock().configuration();
    world.edit(|spec| spec["hibernated"] = json!(true));
    world.settle().await;
    assert!(world.uids("pods").is_empty());
    for type_ in [
        "Ready",
        "Available",
        "Progressing",
        "Degraded",
        "QuorumAtRisk",
    ] {
        assert!(
            world.condition(type_).starts_with("False Hibernated"),
            "{type_}"
        );
    }
    assert!(
        !world.ctx.metrics.text().contains("quorum_margin"),
        "an alert would fire"
    );
    world.edit(|spec| spec["hibernated"] = json!(false));
    world.settle().await;
    assert!(world.is("Ready"));
    assert_eq!(world.uids("persistentvolumeclaims"), claims);
    assert_eq!(world.nodes.0.lock().configuration(), members);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_keeps_the_only_volume_alive_is_not_stopped() {
    let mut world = World::formed(json!({ "replicas": 1 })).await;
    world.change(&claim(0), |claim| {
        claim["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z")
    });
    world.edit(|spec| spec["hibernated"] = json!(true));
    world.run(4).await;
    world.assert_holds("ClaimDeletedInUse");
    assert_eq!(world.uids("pods").len(), 1);
}
