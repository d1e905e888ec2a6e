//! Changes of `spec.resources`: in place where possible, by restart otherwise.

use flower_api::capacity::Resources;
use serde_json::{Value, json};

use super::support::{
    sizing::LONG_AGO,
    test_env::{SET, TestEnv, pod},
};

fn limit(env: &TestEnv, limits: Value) {
    env.edit(|spec| spec["resources"] = json!({ "limits": limits }));
}

fn resources(pod: &mut Value) -> &mut Value {
    &mut pod["spec"]["containers"][0]["resources"]
}

/// Settles, checks that the pods match the template, and says which of them were restarted.
async fn restarted(env: &mut TestEnv, before: &[Value]) -> Vec<bool> {
    env.settle().await;
    let template = &mut env.api.get(SET).unwrap()["spec"]["template"];
    for ordinal in 0..3 {
        let mut pod = env.api.get(&pod(ordinal)).unwrap();
        assert_eq!(resources(&mut pod)["limits"], resources(template)["limits"]);
        // An older operator restarts any pod with another hash.
        assert_eq!(
            pod["metadata"]["annotations"],
            template["metadata"]["annotations"]
        );
    }
    env.uids("pods")
        .iter()
        .map(|uid| !before.contains(uid))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn only_supported_changes_are_made_in_place() {
    for (limits, new_image, restart) in [
        (json!({ "memory": "1Gi" }), false, false),
        (json!({ "memory": "1Gi" }), true, true),
        (json!({ "memory": "400Mi" }), false, true),
        (json!({ "memory": "1Gi", "cpu": 2 }), false, true),
    ] {
        let mut env = TestEnv::sizable(json!({})).await;
        let before = env.uids("pods");
        limit(&env, limits.clone());
        if new_image {
            env.edit(|spec| spec["image"] = json!("flower:2"));
        }
        assert_eq!(restarted(&mut env, &before).await, [restart; 3], "{limits}");
        assert_eq!(env.published("PodResized"), !restart);
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_with_a_fraction_of_a_byte_is_applied_once_it_is_rounded_up() {
    let mut env = TestEnv::sizable(json!({ "replicas": 1 })).await;
    env.resizes_stall = true;
    limit(&env, json!({ "memory": "1.2Gi" }));
    env.run(2).await;
    env.change(&pod(0), |pod| {
        let memory = json!({ "memory": "1288490189" });
        pod["status"]["containerStatuses"][0]["resources"] =
            json!({ "limits": memory, "requests": memory });
    });
    env.reconcile().await;
    assert!(env.published("PodResized"));
}

#[tokio::test(start_paused = true)]
async fn refused_infeasible_and_long_deferred_resizes_restart_the_pod() {
    let mut env = TestEnv::sizable(json!({})).await;
    let before = env.uids("pods");
    env.resizes_stall = true;
    env.api
        .0
        .lock()
        .failures
        .push_back(("-0/resize".into(), "PATCH".into(), 422));
    limit(&env, json!({ "memory": "1Gi" }));
    env.run(2).await;
    for (ordinal, reason) in [(1, "Infeasible"), (2, "Deferred")] {
        let condition = json!({ "type": "PodResizePending", "status": "True", "reason": reason });
        env.change(&pod(ordinal), |pod| {
            pod["status"]["conditions"] = json!([condition])
        });
    }
    env.run(10).await;
    env.assert_holds("Resizing: pod orders-g0-2");
    env.change(&pod(2), |pod| {
        let annotation = &mut pod["metadata"]["annotations"]["flowerdb.dev/resize"];
        let (hash, _) = annotation.as_str().unwrap().split_once(' ').unwrap();
        *annotation = json!(format!("{hash} {LONG_AGO}"));
    });
    assert_eq!(restarted(&mut env, &before).await, [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_pending_resize_is_withdrawn_when_the_spec_is_reverted() {
    let mut env = TestEnv::sizable(json!({})).await;
    let before = env.uids("pods");
    env.resizes_stall = true;
    limit(&env, json!({ "memory": "1Gi" }));
    env.run(3).await;
    limit(&env, json!({ "memory": "512Mi" }));
    assert_eq!(restarted(&mut env, &before).await, [false; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_new_worker_count_restarts_a_pod_unless_someone_else_resized_it() {
    let mut env = TestEnv::sizable(json!({})).await;
    let before = env.uids("pods");
    env.change(&pod(2), |pod| {
        resources(pod)["limits"]["memory"] = json!("4Gi")
    });
    for ordinal in [1, 2] {
        env.node(ordinal, |node| node.capacity.target_workers = 8);
    }
    env.settle().await;
    assert_eq!(env.node(1, |node| node.capacity.workers), 8);
    assert_eq!(env.uids("pods")[2], before[2]);
    assert_eq!(
        resources(&mut env.api.get(&pod(2)).unwrap())["limits"]["memory"],
        "4Gi"
    );
}

#[tokio::test(start_paused = true)]
async fn memory_is_lowered_in_place_once_the_node_has_freed_it() {
    for (memory, restart) in [("300Mi", false), ("256Mi", true)] {
        let mut env = TestEnv::sizable(json!({})).await;
        let resources = Resources {
            min_memory_bytes: Some(260 << 20),
            ..Resources::default()
        };
        for ordinal in 0..3 {
            env.node(ordinal, |node| {
                (node.resources, node.busy_resizes) = (Some(resources), 2)
            });
        }
        let before = env.uids("pods");
        limit(&env, json!({ "memory": memory }));
        env.run(1).await;
        let mut first = env.api.get(&pod(0)).unwrap();
        assert_eq!(self::resources(&mut first)["limits"]["memory"], "512Mi");
        env.run(3).await;
        assert_eq!(restarted(&mut env, &before).await, [restart; 3]);
        assert_eq!(env.calls("lower 300").is_empty(), restart);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_gets_the_revision_of_its_statefulset_once_it_is_resized() {
    let mut env = TestEnv::sizable(json!({})).await;
    limit(&env, json!({ "memory": "1Gi" }));
    for (stalls, expected) in [(true, json!(null)), (false, json!("second"))] {
        env.resizes_stall = stalls;
        env.run(2).await;
        env.change(SET, |set| {
            let generation = &set["metadata"]["generation"];
            set["status"] = json!({ "replicas": 3, "observedGeneration": generation, "updateRevision": "second" });
        });
        env.run(2).await;
        let labels = &env.api.get(&pod(1)).unwrap()["metadata"]["labels"];
        assert_eq!(labels["controller-revision-hash"], expected);
    }
}
