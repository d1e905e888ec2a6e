//! Rolling compaction of state files.

use flower_api::capacity::{CompactionResult, Resources};
use serde_json::json;

use super::support::test_env::TestEnv;

fn bloat(env: &TestEnv, ordinal: u32) {
    env.node(ordinal, |node| node.footprint.state_file_bytes = 800 << 20);
}

#[tokio::test(start_paused = true)]
async fn members_are_compacted_one_at_a_time_and_the_leader_last() {
    let mut env = TestEnv::sizable(json!({})).await;
    (0..3).for_each(|at| bloat(&env, at));
    env.nodes.0.lock().lose_next_response = true;
    for _ in 0..12 {
        env.run(1).await;
        env.restart_operator();
        assert!(
            (0..3)
                .filter(|at| env.node(*at, |node| node.capacity.compaction.pending))
                .count()
                <= 1
        );
    }
    assert_eq!(
        env.calls("compact"),
        [1, 2, 0].map(|at| format!("compact 10.0.0.{at}"))
    );
    assert_eq!(env.calls("transfer").len(), 1);
    assert!(env.is("Ready") && env.published("Compacting"));
}

#[tokio::test(start_paused = true)]
async fn a_request_overrides_the_conditions_for_automatic_compaction() {
    for (replicas, settings) in [
        (1, json!({})),
        (3, json!({ "enabled": false })),
        (3, json!({ "ratio": 900 })),
        (3, json!({ "minFileSize": "1Gi" })),
    ] {
        let spec = json!({ "replicas": replicas, "storage": { "compaction": settings } });
        let mut env = TestEnv::sizable(spec).await;
        bloat(&env, 0);
        env.settle().await;
        assert!(env.calls("compact").is_empty());
        env.request(0, "compact");
        env.settle().await;
        assert_eq!(env.node(0, |node| node.footprint.state_file_bytes), 3 << 20);
    }
}

#[tokio::test(start_paused = true)]
async fn the_holes_of_a_file_are_no_reason_to_compact_it() {
    let mut env = TestEnv::sizable(json!({})).await;
    bloat(&env, 1);
    env.node(1, |node| node.state_disk_bytes = Some(2 << 20));
    env.settle().await;
    assert!(env.calls("compact").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_dense_file_is_compared_with_its_encoded_size() {
    for (encoded_bytes, expected) in [(None, 0), (Some(600 << 20), 0), (Some(100 << 20), 1)] {
        let mut env = TestEnv::sizable(json!({})).await;
        bloat(&env, 1);
        env.node(1, |node| {
            node.footprint.stored_bytes = 700 << 20;
            node.resources = Some(Resources {
                encoded_bytes,
                ..Resources::default()
            });
        });
        env.run(12).await;
        assert_eq!(env.calls("compact").len(), expected, "{encoded_bytes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_recent_and_fruitless_compactions_are_not_repeated() {
    for (hours_ago, after_mib, failed, expected) in [
        (2, 800, true, 0),
        (7, 800, true, 1),
        (7, 700, false, 0),
        (0, 3, false, 0),
        (2, 3, false, 1),
    ] {
        let mut env = TestEnv::sizable(json!({})).await;
        bloat(&env, 1);
        let last = CompactionResult {
            at_ms: (1_800_000_000 - hours_ago * 3_600) * 1_000,
            before_bytes: 800 << 20,
            after_bytes: after_mib << 20,
            stored_bytes: 1 << 20,
            error: failed.then(|| "no space left".to_owned()),
        };
        env.node(1, |node| node.capacity.compaction.last = Some(last));
        env.settle().await;
        assert_eq!(
            env.calls("compact").len(),
            expected,
            "{hours_ago} {after_mib}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_room_is_replaced_if_that_is_safe() {
    for (class, removed, state) in [
        ("rigid", 1, "AsDesired"),
        ("deleted", 0, "CompactionBlocked"),
    ] {
        let mut env = TestEnv::sizable(json!({ "storage": { "storageClassName": class } })).await;
        bloat(&env, 1);
        env.node(1, |node| {
            (node.free_bytes, node.capacity.compaction_needs_bytes) = (100 << 20, 200 << 20)
        });
        env.run(12).await;
        env.assert_holds(state);
        assert_eq!(env.calls("remove").len(), removed);
        assert!(env.calls("compact").is_empty() && env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_was_not_converted_at_startup_is_compacted_or_its_member_replaced() {
    for (free_mib, compactions, removals) in [(300, 1, 0), (100, 0, 1)] {
        let storage = json!({ "format": "Dense", "storageClassName": "rigid" });
        let mut env = TestEnv::sizable(json!({ "storage": storage })).await;
        let set = env.api.get(super::support::test_env::SET).unwrap();
        let variables = set["spec"]["template"]["spec"]["containers"][0]["env"].as_array();
        assert!(
            variables
                .unwrap()
                .contains(&json!({ "name": "FLOWER_STORAGE_FORMAT", "value": "dense" }))
        );
        env.node(1, |node| {
            node.resources = Some(Resources {
                conversion_pending: true,
                ..Resources::default()
            });
            (node.free_bytes, node.capacity.compaction_needs_bytes) = (free_mib << 20, 200 << 20);
        });
        env.run(12).await;
        env.assert_holds("AsDesired");
        assert_eq!(env.calls("compact").len(), compactions);
        assert_eq!(env.calls("remove").len(), removals);
    }
}

#[tokio::test(start_paused = true)]
async fn no_file_is_converted_back() {
    let storage = json!({ "format": "Plain", "checksums": false });
    let mut env = TestEnv::sizable(json!({ "storage": storage })).await;
    let (template, pods) = (env.template().to_string(), env.uids("pods"));
    assert!(
        template.contains("FLOWER_STORAGE_FORMAT") && template.contains("FLOWER_STORAGE_CHECKSUMS")
    );
    env.node(1, |node| {
        node.resources = Some(Resources {
            storage_format: Some(flower_api::capacity::StorageFormat::Dense),
            conversion_pending: true,
            ..Resources::default()
        });
    });
    env.run(12).await;
    env.assert_holds("AsDesired");
    assert!(env.calls("compact").is_empty());
    assert_eq!(env.uids("pods"), pods);
}
