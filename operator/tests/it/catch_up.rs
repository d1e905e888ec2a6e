//! Snapshot catch-up, its bandwidth limit and its progress.

use flower_api::report::SnapshotProgress;
use serde_json::json;

use super::support::test_env::{TestEnv, pod};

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
        let mut env = TestEnv::sizable(json!({ "snapshot": { "catchUp": settings } })).await;
        env.node(0, |node| node.capacity.log_bytes = log_mib << 20);
        env.node(2, |node| {
            (node.stalled, node.free_bytes) = (true, free_mib << 20)
        });
        env.nodes.0.lock().write(entries);
        // A restart that waits for the lagging follower.
        env.node(1, |node| node.capacity.target_workers = 8);
        for _ in 0..3 {
            env.run(1).await;
            env.restart_operator();
            env.nodes.0.lock().purged = 0;
        }
        env.assert_holds("MemberUnhealthy");
        assert_eq!(
            env.calls("catch-up").len(),
            expected,
            "{settings} {entries} {log_mib}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_honored_or_refused_and_then_removed() {
    for (ordinal, event) in [
        (2, "SnapshotRequested"),
        (1, "RequestRefused"),
        (0, "RequestRefused"),
    ] {
        let mut env = TestEnv::sizable(json!({})).await;
        env.node(2, |node| node.up = false);
        env.nodes.0.lock().write(10);
        env.request(ordinal, "catch-up");
        env.run(2).await;
        assert!(env.published(event), "{ordinal} {event}");
        assert!(
            env.api.get(&pod(ordinal)).unwrap()["metadata"]["annotations"]["flowerdb.dev/catch-up"]
                .is_null()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_bandwidth_is_set_live_and_again_after_a_restart() {
    let mut env = TestEnv::sizable(json!({})).await;
    for (bandwidth, mib) in [(json!("8Mi"), 8), (json!(null), 256)] {
        let before = env.uids("pods");
        env.edit(|spec| spec["snapshot"]["bandwidth"] = bandwidth);
        env.settle().await;
        assert_eq!(env.uids("pods"), before);
        env.delete(&pod(1));
        env.settle().await;
        assert_eq!(
            [0, 1, 2].map(|at| env.node(at, |node| node.capacity.snapshot_bandwidth_bytes >> 20)),
            [mib; 3]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_status_follows_a_transfer() {
    let env = TestEnv::sizable(json!({})).await;
    for (sent_bytes, percent, left) in [(41, 40, 59), (43, 40, 59), (80, 80, 20)] {
        env.node(0, |node| {
            node.capacity.snapshot_seconds_left = Some(100 - sent_bytes)
        });
        env.node(2, |node| {
            node.receiving = Some(SnapshotProgress {
                sent_bytes,
                total_bytes: 100,
            })
        });
        env.reconcile().await;
        assert_eq!(
            json!(env.status().snapshot),
            json!({ "pod": "orders-g0-2", "percent": percent, "secondsLeft": left })
        );
    }
    env.node(2, |node| node.receiving = None);
    env.reconcile().await;
    assert_eq!(env.status().snapshot, None);
    assert!(env.published("SnapshotProgress") && env.published("SnapshotEnded"));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_to_connect_is_not_a_transfer() {
    let env = TestEnv::sizable(json!({})).await;
    env.node(2, |node| {
        node.receiving = Some(SnapshotProgress {
            sent_bytes: 0,
            total_bytes: 100,
        })
    });
    env.reconcile().await;
    assert_eq!(env.status().snapshot, None);
    assert!(!env.published("SnapshotProgress"));
}

#[tokio::test(start_paused = true)]
async fn a_silent_or_stalled_follower_gets_a_snapshot_if_that_is_faster_and_fits() {
    for (data_mib, backlog_mib, responds, costs) in [
        (200, 20, false, None),
        (200, 90, false, None),
        (5, 30, false, None),
        (600, 400, false, None),
        (200, 150, true, None),
        (
            200,
            150,
            false,
            Some("200 MiB takes about 2 s, and replaying 150 MiB of log would take about 4 s"),
        ),
        (200, 250, true, Some("250 MiB of log is not gaining")),
    ] {
        let mut env = TestEnv::holding(data_mib, json!({})).await;
        env.node(2, |node| (node.up, node.stalled) = (responds, responds));
        env.nodes.0.lock().write(backlog_mib);
        env.run(3).await;
        let notes = env.notes("SnapshotRequested");
        assert_eq!(
            env.calls("catch-up").len(),
            costs.iter().len(),
            "{data_mib} {backlog_mib}"
        );
        assert!(
            costs.is_none_or(|costs| notes[0].contains(costs)),
            "{notes:?}"
        );
        assert!(env.is("QuorumAtRisk"));
    }
}

#[tokio::test(start_paused = true)]
async fn below_the_default_thresholds_a_snapshot_must_be_twice_as_fast_and_save_five_seconds() {
    // The follower lacks 20 MiB, and a snapshot takes 10 ms for each MiB of data.
    for (settings, data_mib, replay_ms, expected) in [
        (json!({}), 100, 6_000, 1),
        (json!({}), 100, 5_900, 0),
        (json!({}), 600, 12_000, 1),
        (json!({}), 600, 11_900, 0),
        (json!({ "lagBytes": "32768Ki" }), 100, 6_000, 1),
        (json!({ "lagBytes": "64Mi" }), 100, 60_000, 0),
        (json!({ "lagEntries": 5_000 }), 100, 60_000, 0),
        (json!({ "enabled": false }), 100, 60_000, 0),
        // The follower has no room for it.
        (json!({}), 2_500, 600_000, 0),
    ] {
        let spec = json!({ "storage": { "size": "4Gi" }, "snapshot": { "catchUp": settings } });
        let mut env = TestEnv::sizable(spec).await;
        env.nodes.0.lock().data_bytes = Some(data_mib << 20);
        env.nodes.0.lock().replay_ms_per_mib = Some(replay_ms / 20);
        env.run(1).await;
        env.node(2, |node| node.up = false);
        env.nodes.0.lock().write(20);
        env.run(3).await;
        let requests = env.calls("catch-up").len();
        assert_eq!(requests, expected, "{settings} {data_mib} {replay_ms}");
    }
}
