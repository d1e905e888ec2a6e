//! Moves into groups with little free space, with both controllers in simulated time.

use serde_json::json;

use super::support::tenants::{Fleet, wait};

const GIB: u64 = 1 << 30;

/// A GiB of it must stay free, and a copy of one GiB takes more than one and a half.
fn set_free(fleet: &Fleet, group: u32, gib: u64) {
    fleet.catalog.lock().free_bytes.insert(group, gib * GIB);
}

#[tokio::test(start_paused = true)]
async fn a_declared_move_stalls_until_its_destination_has_room() {
    let fleet = Fleet::with_groups(2).await;
    fleet.create("acme", 0, GIB);
    set_free(&fleet, 1, 2);
    fleet.declare("acme", json!({ "group": 1 }));
    wait(600).await;
    assert_eq!(fleet.summary("acme"), "Active InsufficientSpace");
    assert_eq!(fleet.calls(), [""; 0]);
    let event = &fleet.events()[0];
    assert!(
        event.starts_with("InsufficientSpace: partition 'acme' does not fit in group 1: pod ")
            && event.contains("has 2048 MiB free, but the copy needs about 1600 MiB"),
        "{event}"
    );

    set_free(&fleet, 1, 3);
    fleet.catalog.lock().refuses_moves = true;
    wait(330).await;
    assert_eq!(fleet.summary("acme"), "Active InsufficientSpace");
    assert_eq!(fleet.calls(), ["move acme"]);

    fleet.catalog.lock().refuses_moves = false;
    wait(330).await;
    assert_eq!(fleet.summary("acme"), "Active AsDesired");
    assert_eq!(fleet.partition("acme").unwrap().group, 1);
}

#[tokio::test(start_paused = true)]
async fn a_move_under_way_counts_against_the_space_of_its_destination() {
    let fleet = Fleet::with_groups(3).await;
    fleet.catalog.lock().slow_moves = true;
    set_free(&fleet, 2, 3);
    for (name, group) in [("a", 0), ("b", 1)] {
        fleet.create(name, group, GIB);
        fleet.declare(name, json!({ "group": 2 }));
    }
    wait(60).await;
    assert_eq!(fleet.calls(), ["move a"]);
    assert_eq!(fleet.summary("b"), "Active InsufficientSpace");
}

#[tokio::test(start_paused = true)]
async fn a_removal_is_blocked_by_the_free_space_of_the_groups_that_stay() {
    let mut fleet = Fleet::operated(3, json!({})).await;
    fleet.create("resident", 1, GIB);
    fleet.create("a", 2, GIB);
    fleet.create("b", 2, GIB);
    set_free(&fleet, 0, 2);
    set_free(&fleet, 1, 3);
    fleet.env.edit(|spec| spec["groups"] = json!(2));
    fleet.run(30).await;
    fleet.env.assert_holds(
        "RemovalBlocked: cannot remove group 2: with partition 'b' (1.0 GiB), group 0 would run out of space",
    );
    assert_eq!(fleet.calls(), [""; 0]);

    set_free(&fleet, 1, 5);
    fleet.catalog.lock().refuses_moves = true;
    fleet.run(50).await;
    fleet.env.assert_holds("RemovalBlocked");
    fleet.env.assert_holds("not enough disk space");
    assert_eq!(fleet.calls(), ["move a"]);

    fleet.catalog.lock().refuses_moves = false;
    fleet.run(120).await;
    let groups = ["a", "b"].map(|name| fleet.partition(name).unwrap().group);
    assert_eq!((groups, fleet.env.status().groups.len()), ([1, 1], 2));
}

#[tokio::test(start_paused = true)]
async fn rebalancing_passes_over_a_group_without_room() {
    let mut fleet = Fleet::operated(3, json!({ "rebalancing": { "cooldownSeconds": 60 } })).await;
    set_free(&fleet, 1, 2);
    set_free(&fleet, 2, 2);
    for name in ["a", "b", "c"] {
        fleet.create(name, 0, GIB);
    }
    fleet.run(200).await;
    assert_eq!(fleet.calls(), [""; 0]);
    set_free(&fleet, 1, 3);
    fleet.run(200).await;
    let groups = ["a", "b", "c"].map(|name| fleet.partition(name).unwrap().group);
    assert!(groups.contains(&1) && !groups.contains(&2), "{groups:?}");
}

#[tokio::test(start_paused = true)]
async fn autoscaling_removes_no_group_whose_partitions_do_not_fit() {
    let policy = json!({ "max": 2, "scaleDownSeconds": 60 });
    let spec = json!({ "rebalancing": {}, "autoscaling": { "groups": policy } });
    let mut fleet = Fleet::operated(2, json!({})).await;
    fleet.create("a", 1, GIB);
    set_free(&fleet, 0, 2);
    fleet.env.edit(|live| {
        for field in ["rebalancing", "autoscaling"] {
            live[field] = spec[field].clone();
        }
    });
    fleet.run(200).await;
    assert_eq!(fleet.notes("Autoscaled"), [""; 0]);
    set_free(&fleet, 0, 3);
    fleet.run(200).await;
    assert_eq!(fleet.calls(), ["move a"]);
    assert_eq!(fleet.env.status().groups.len(), 1);
}
