//! Members whose volumes have no room for the snapshot that they need.

use serde_json::{Value, json};

use super::support::test_env::{TestEnv, claim};

fn auto_grow(class: &str, max: &str) -> Value {
    json!({ "storage": { "storageClassName": class, "autoGrow": { "maxSize": max } } })
}

#[tokio::test(start_paused = true)]
async fn the_volume_grows_once_or_else_the_member_is_replaced() {
    for (spec, stalls, grows) in [
        (json!({}), false, false),
        (auto_grow("elastic", "10Gi"), false, true),
        (auto_grow("elastic", "1100Mi"), false, false),
        (auto_grow("rigid", "10Gi"), false, false),
        (auto_grow("elastic", "10Gi"), true, false),
    ] {
        let mut env = TestEnv::holding(850, spec.clone()).await;
        assert!(
            env.condition("StorageAtRisk")
                .starts_with("True NoRoomForSnapshot")
        );
        assert!(env.is("Ready"));
        env.resizes_stall = stalls;
        env.leave_behind(2);
        env.run(1).await;
        env.assert_holds("SnapshotRefused: pod orders-g0-2 has no room");
        assert!(
            env.condition("Degraded")
                .starts_with("True SnapshotRefused")
        );
        env.settle().await;
        assert_eq!(env.voters(), [0, 1, 2]);
        assert_eq!(env.calls("remove").len(), usize::from(!grows), "{spec}");
        assert_eq!(
            env.notes("VolumeExpanded").len(),
            usize::from(grows || stalls),
            "{spec}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn it_is_kept_while_the_group_could_not_rebuild_it() {
    type Fault = fn(&mut TestEnv, bool);
    let faults: [Fault; 4] = [
        TestEnv::reject_pods,
        |env, is_on| env.node(1, |node| node.reachable = !is_on),
        |env, is_on| env.node(1, |node| node.damaged = is_on),
        |env, is_on| {
            env.nodes.0.lock().data_bytes = Some(if is_on { 990 << 20 } else { 620 << 20 })
        },
    ];
    for fault in faults {
        let mut env = TestEnv::holding(620, json!({})).await;
        env.leave_behind(2);
        fault(&mut env, true);
        env.run(6).await;
        env.assert_holds("SnapshotRefused");
        assert!(env.calls("remove").is_empty());
        fault(&mut env, false);
        env.settle().await;
        assert_eq!(env.calls("remove").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn two_of_five_are_replaced_although_a_rollout_waits_for_them() {
    let mut env = TestEnv::holding(620, json!({ "replicas": 5 })).await;
    env.leave_behind(1);
    env.leave_behind(2);
    env.edit(|spec| spec["image"] = json!("flower:2"));
    env.settle().await;
    assert_eq!((env.calls("remove").len(), env.voters().len()), (2, 5));
}

/// Enlarges claims as a person would.
fn enlarge(env: &mut TestEnv, ordinals: &[u32], size: &str) {
    for ordinal in ordinals {
        env.change(&claim(*ordinal), |claim| {
            claim["spec"]["resources"]["requests"]["storage"] = json!(size)
        });
    }
    env.turn();
}

#[tokio::test(start_paused = true)]
async fn a_new_member_reaches_the_size_of_its_peers_in_one_step() {
    for spec in [json!({}), auto_grow("elastic", "100Gi")] {
        let mut env = TestEnv::holding(1, spec).await;
        enlarge(&mut env, &[0, 1, 2], "20Gi");
        env.nodes.0.lock().data_bytes = Some(8 << 30);
        env.nodes.0.lock().write_and_purge(50_000);
        env.lose_volume(2);
        env.settle().await;
        assert_eq!(
            env.notes("VolumeExpanded"),
            ["claim data-orders-g0-2 now requests 20Gi"]
        );
        assert_eq!(env.calls("remove").len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_send_the_snapshot_hands_over() {
    let mut env = TestEnv::holding(940, json!({})).await;
    enlarge(&mut env, &[1], "2Gi");
    env.leave_behind(2);
    env.settle().await;
    assert_eq!((env.leader(), env.voters().len()), (Some(1), 3));
}

#[tokio::test(start_paused = true)]
async fn retained_log_causes_no_warning_and_no_growth() {
    let mut env = TestEnv::holding(300, auto_grow("elastic", "10Gi")).await;
    env.node(0, |node| node.retained_log_bytes = 700 << 20);
    env.run(3).await;
    assert!(env.is("Ready") && !env.is("StorageAtRisk") && !env.published("VolumeExpanded"));
}
