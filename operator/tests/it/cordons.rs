//! Leadership leaves cordoned nodes.

use serde_json::json;

use super::support::world::{World, pod};

/// A ready cluster whose pod N runs on `node-N`. Pod 0 leads.
pub async fn placed() -> World {
    let world = World::formed(json!({})).await;
    for ordinal in 0..3 {
        world.change(&pod(ordinal), |pod| {
            pod["spec"]["nodeName"] = json!(format!("node-{ordinal}"));
        });
    }
    assert_eq!(world.leader(), Some(0));
    world
}

pub fn cordon(world: &World, ordinal: u32, cordoned: bool) {
    let name = format!("node-{ordinal}");
    let node = json!({ "metadata": { "name": name }, "spec": { "unschedulable": cordoned } });
    world.api.put(&format!("v1/nodes/{name}"), node);
}

#[tokio::test(start_paused = true)]
async fn the_leader_moves_once_to_a_schedulable_node() {
    let mut world = placed().await;
    world.request(0, "keep-leader");
    cordon(&world, 0, true);
    cordon(&world, 1, true);
    cordon(&world, 2, false);
    world.run(5).await;
    assert_eq!(world.leader(), Some(2));
    cordon(&world, 0, false);
    world.run(5).await;
    assert_eq!(world.calls("transfer").len(), 1);
    assert!(world.is("Ready") && world.published("LeadershipTransferred"));
}

#[tokio::test(start_paused = true)]
async fn the_leader_stays_without_a_healthy_successor() {
    let mut world = placed().await;
    cordon(&world, 0, true);
    cordon(&world, 1, true);
    world.node(2, |node| node.up = false);
    world.run(5).await;
    assert!(world.calls("transfer").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_paused_cluster_keeps_its_leader() {
    let mut world = placed().await;
    world.edit(|spec| spec["paused"] = json!(true));
    cordon(&world, 0, true);
    world.run(5).await;
    assert_eq!(world.leader(), Some(0));
}

#[tokio::test(start_paused = true)]
async fn unreadable_nodes_do_not_fail_a_reconciliation() {
    let world = placed().await;
    let forbidden = ("/nodes".to_owned(), "GET".to_owned(), 403);
    world.api.0.lock().failures.push_back(forbidden);
    world.pass().await;
    assert!(world.is("Ready") && world.api.0.lock().failures.is_empty());
}
