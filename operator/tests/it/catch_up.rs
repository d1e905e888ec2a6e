//! Snapshot catch-up, its bandwidth limit and its progress.

use flower_api::report::ImageProgress;
use serde_json::json;

use super::support::world::{World, pod};

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_requested_once_and_only_when_it_is_cheaper() {
    for (settings, entries, log_mib, free_mib, expected) in [
        (json!({}), 20_000, 2, 512, 1),
        (json!({}), 5_000, 40, 512, 1),
        (json!({}), 5_000, 2, 512, 0),
        (json!({ "lagEntries": 100 }), 5_000, 2, 512, 1),
        (json!({}), 20_000, 1, 512, 0),
        (json!({}), 20_000, 2, 65, 0),
        (json!({ "enabled": false }), 20_000, 2, 512, 0),
    ] {
        let mut world = World::sizable(json!({ "snapshot": { "catchUp": settings } })).await;
        world.node(0, |node| node.capacity.log_bytes = log_mib << 20);
        world.node(2, |node| {
            (node.stalled, node.free_bytes) = (true, free_mib << 20)
        });
        world.nodes.0.lock().write(entries);
        // A restart that waits for the lagging follower.
        world.node(1, |node| node.capacity.target_workers = 8);
        for _ in 0..3 {
            world.run(1).await;
            world.restart_operator();
            world.nodes.0.lock().purged = 0;
        }
        world.assert_holds("MemberUnhealthy");
        assert_eq!(
            world.calls("catch-up").len(),
            expected,
            "{settings} {entries} {log_mib}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_honored_or_refused_and_then_removed() {
    for (ordinal, new_nodes, event) in [
        (2, true, "SnapshotRequested"),
        (2, false, "RequestRefused"),
        (1, true, "RequestRefused"),
        (0, true, "RequestRefused"),
    ] {
        let mut world = World::sizable(json!({})).await;
        world.nodes.0.lock().reports_capacity = new_nodes;
        world.node(2, |node| node.up = false);
        world.nodes.0.lock().write(10);
        world.request(ordinal, "catch-up");
        world.run(2).await;
        assert!(world.published(event), "{ordinal} {event}");
        assert!(world.api.get(&pod(ordinal)).unwrap()["metadata"]["annotations"]["flowerdb.dev/catch-up"].is_null());
    }
}

#[tokio::test(start_paused = true)]
async fn the_bandwidth_is_set_live_and_again_after_a_restart() {
    let mut world = World::sizable(json!({})).await;
    for (bandwidth, mib) in [(json!("8Mi"), 8), (json!(null), 256)] {
        let before = world.uids("pods");
        world.edit(|spec| spec["snapshot"]["bandwidth"] = bandwidth);
        world.settle().await;
        assert_eq!(world.uids("pods"), before);
        world.delete(&pod(1));
        world.settle().await;
        assert_eq!(
            [0, 1, 2].map(|at| world.node(at, |node| node.capacity.snapshot_bandwidth_bytes >> 20)),
            [mib; 3]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_follows_a_transfer() {
    let world = World::sizable(json!({})).await;
    for (sent_bytes, percent, left) in [(41, 40, 59), (43, 40, 59), (80, 80, 20)] {
        world.node(0, |node| {
            node.capacity.snapshot_seconds_left = Some(100 - sent_bytes)
        });
        world.node(2, |node| {
            node.receiving = Some(ImageProgress {
                sent_bytes,
                total_bytes: 100,
            })
        });
        world.pass().await;
        assert_eq!(
            json!(world.status().snapshot),
            json!({ "pod": "orders-g0-2", "percent": percent, "secondsLeft": left })
        );
    }
    world.node(2, |node| node.receiving = None);
    world.pass().await;
    assert_eq!(world.status().snapshot, None);
    assert!(world.published("SnapshotProgress") && world.published("SnapshotEnded"));
}
