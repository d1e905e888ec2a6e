//! `spec.rollout.image`: canary, checks and rollback.

use std::{cell::Cell, sync::Arc};

use flower_api::{backup::Phase, report::FeatureLevels};
use flower_operator::crd::rollout::RolloutPhase;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::support::{
    IMAGE,
    test_env::{CRASHES, HANGS, TestEnv, pod},
};

const NEW: &str = "registry.example/flower:new";

thread_local! {
    static SECONDS: Cell<i64> = const { Cell::new(1_800_000_000) };
}

async fn ready(groups: u32, mut spec: Value) -> TestEnv {
    spec["rollout"] = json!({ "image": { "timeoutSeconds": 60 } });
    let mut env = TestEnv::new(spec);
    (1..groups).for_each(|_| env.add_group());
    env.settle().await;
    env
}

fn change_image(env: &TestEnv) {
    env.edit(|spec| spec["image"] = json!(NEW));
}

/// The pods that have the new image, as `gGROUP-ORDINAL`.
fn updated(env: &TestEnv) -> Vec<String> {
    let state = env.api.0.lock();
    let pods = state.objects.iter().filter_map(|(key, pod)| {
        let name = key.strip_prefix("v1/namespaces/shop/pods/orders-")?;
        (pod["spec"]["containers"][0]["image"] == NEW).then(|| name.to_owned())
    });
    pods.collect()
}

fn phase(env: &TestEnv) -> Option<RolloutPhase> {
    env.status().rollout.map(|rollout| rollout.phase)
}

/// Runs passes five seconds apart, each in a new operator process. Before each, `effect` is applied
/// to every node with the knowledge of whether it runs the new image. Returns the order of updates.
async fn run(
    env: &mut TestEnv,
    passes: usize,
    effect: impl Fn(&mut super::support::admin::Node, bool),
) -> Vec<String> {
    let mut order = Vec::new();
    for _ in 0..passes {
        let new = updated(env);
        for (number, group) in [&*env].into_iter().chain(&env.others).enumerate() {
            let mut group = group.nodes.0.lock();
            for (address, node) in &mut group.nodes {
                let name = format!("g{number}-{}", address.rsplit('.').next().unwrap());
                effect(node, new.contains(&name));
            }
        }
        let added: Vec<_> = new.into_iter().filter(|pod| !order.contains(pod)).collect();
        order.extend(added);
        SECONDS.set(SECONDS.get() + 5);
        env.restart_operator();
        Arc::get_mut(&mut env.ctx).unwrap().now = || Timestamp::from_second(SECONDS.get()).unwrap();
        env.run(1).await;
    }
    order
}

#[tokio::test(start_paused = true)]
async fn a_good_image_reaches_the_last_group_first_and_its_leader_last() {
    let mut env = ready(2, json!({})).await;
    change_image(&env);
    let order = run(&mut env, 8, |_, _| {}).await;
    assert_eq!(order, ["g1-1", "g1-2", "g1-0"]);
    assert_eq!(phase(&env), Some(RolloutPhase::Canary));
    assert_eq!(env.status().image.as_deref(), Some(IMAGE));
    assert!(!env.is("Ready"));
    run(&mut env, 16, |_, _| {}).await;
    assert_eq!((updated(&env).len(), phase(&env)), (6, None));
    assert_eq!(env.status().image.as_deref(), Some(NEW));
    assert!(env.is("Ready") && env.published("ImageRolledOut"));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_does_not_start_is_rolled_back_after_the_timeout() {
    let mut env = ready(1, json!({})).await;
    change_image(&env);
    let crashes = |node: &mut super::support::admin::Node, new: bool| node.up = !new;
    run(&mut env, 8, crashes).await;
    assert_eq!(phase(&env), Some(RolloutPhase::Canary));
    assert_eq!(run(&mut env, 14, crashes).await.len(), 1);
    assert_eq!(updated(&env), [""; 0]);
    env.assert_holds("RolledBack");
    env.assert_holds("after 60 seconds, pod orders-g0-1 has not started");
    assert!(!env.is("Degraded") && !env.is("Ready"));
    assert_eq!(env.object().spec.image.as_deref(), Some(NEW));

    env.edit(|spec| spec["image"] = json!(IMAGE));
    env.settle().await;
    assert!(env.is("Ready") && phase(&env).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_different_checksum_stops_at_the_first_member() {
    let mut env = ready(1, json!({})).await;
    change_image(&env);
    let order = run(&mut env, 8, |node, new| node.diverged = new).await;
    assert_eq!((order.len(), updated(&env).len()), (1, 0));
    env.assert_holds("the state of pod orders-g0-1 differs");
}

#[tokio::test(start_paused = true)]
async fn the_next_member_waits_until_the_checksums_can_be_compared() {
    let mut env = ready(1, json!({})).await;
    change_image(&env);
    run(&mut env, 2, |_, _| {}).await;
    env.node(1, |node| node.stalled = true);
    env.nodes.0.lock().write(1);
    let order = run(&mut env, 16, |_, _| {}).await;
    assert_eq!((order.len(), phase(&env)), (1, Some(RolloutPhase::Canary)));
    env.assert_holds("has yet to be compared");
}

#[tokio::test(start_paused = true)]
async fn a_missing_checksum_neither_passes_nor_fails_a_member() {
    for (new_lacks, old_lacks) in [(true, false), (false, true), (true, true)] {
        let mut env = ready(1, json!({})).await;
        change_image(&env);
        let lacks = |new| if new { new_lacks } else { old_lacks };
        let order = run(&mut env, 8, |node, new| node.uncounted = lacks(new)).await;
        assert_eq!((order.len(), phase(&env)), (1, Some(RolloutPhase::Canary)));
        env.assert_holds("has yet to be compared");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_keeps_failing_is_rolled_back() {
    let mut env = ready(1, json!({})).await;
    change_image(&env);
    while phase(&env) != Some(RolloutPhase::RolledBack) {
        env.nodes.0.lock().term += 1;
        run(&mut env, 1, |_, _| {}).await;
        assert!(phase(&env).is_some());
    }
    run(&mut env, 10, |_, _| {}).await;
    assert_eq!(updated(&env), [""; 0]);
    env.assert_holds("no pod has served as leader");
}

/// Begins a rollout from an image that supports feature level 5, during which the data reaches `level`.
async fn rising_to(level: u16, replicas: u32) -> TestEnv {
    let mut env = ready(1, json!({ "replicas": replicas })).await;
    let levels = |current, supported| Some(FeatureLevels { current, supported });
    env.nodes.0.lock().feature_levels = levels(2, 5);
    change_image(&env);
    run(&mut env, 1, |_, _| {}).await;
    env.nodes.0.lock().feature_levels = levels(level, 6);
    env
}

#[tokio::test(start_paused = true)]
async fn a_level_that_the_previous_image_supports_allows_a_rollback() {
    let mut env = rising_to(5, 3).await;
    run(&mut env, 22, |node, new| node.up = !new).await;
    assert_eq!(phase(&env), Some(RolloutPhase::RolledBack));
    assert_eq!(updated(&env), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_unsafe_rollback_halts_instead() {
    for (risk, replicas, level) in [("feature level 6", 3, 6), ("only copy", 1, 5)] {
        let mut env = rising_to(level, replicas).await;
        run(&mut env, 18, |node, new| node.up = !new).await;
        assert_eq!(phase(&env), Some(RolloutPhase::Halted), "{risk}");
        assert!(
            env.status()
                .rollout
                .unwrap()
                .failure
                .unwrap()
                .contains(risk)
        );
        // Even if the member recovers, the image goes no further.
        run(&mut env, 5, |node, _| node.up = true).await;
        assert_eq!(updated(&env).len(), 1, "{risk}");
        env.assert_holds("RollbackUnsafe");
    }
}

#[tokio::test(start_paused = true)]
async fn no_pod_restarts_before_the_backup_is_complete() {
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    let mut env = ready(1, json!({ "backup": { "store": store } })).await;
    env.nodes.0.lock().job.phase = Phase::Failed;
    change_image(&env);
    assert_eq!(run(&mut env, 16, |_, _| {}).await, [""; 0]);
    env.assert_holds("waiting for a backup");
    let mut names = env.calls("backup");
    names.dedup();
    assert_eq!(names.len(), 1);
    env.nodes.0.lock().job.phase = Phase::Completed;
    assert_eq!(run(&mut env, 10, |_, _| {}).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_pause_does_not_count_toward_the_timeout() {
    let mut env = ready(1, json!({})).await;
    change_image(&env);
    run(&mut env, 5, |node, new| node.up = !new).await;
    env.edit(|spec| spec["paused"] = json!(true));
    run(&mut env, 14, |node, new| node.up = !new).await;
    env.edit(|spec| spec["paused"] = json!(false));
    run(&mut env, 2, |node, new| node.up = !new).await;
    assert_eq!(phase(&env), Some(RolloutPhase::Canary));
}

fn images(env: &TestEnv) -> Vec<String> {
    (0..3).filter_map(|ordinal| env.image(ordinal)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_lost_or_woken_during_a_trial_gets_the_previous_image() {
    for bad in [CRASHES, HANGS] {
        let mut env = ready(1, json!({})).await;
        env.edit(|spec| spec["image"] = json!(bad));
        run(&mut env, 4, |_, _| {}).await;
        env.delete(&pod(2));
        env.turn();
        run(&mut env, 2, |_, _| {}).await;
        assert_eq!(images(&env), [IMAGE, bad, IMAGE]);
        for is_hibernated in [true, false] {
            env.edit(|spec| spec["hibernated"] = json!(is_hibernated));
            run(&mut env, 1, |_, _| {}).await;
        }
        assert_eq!(images(&env), [IMAGE; 3]);
        for _ in 0..20 {
            run(&mut env, 1, |_, _| {}).await;
            assert!(env.leader().is_some());
        }
        assert_eq!(phase(&env), Some(RolloutPhase::RolledBack));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_quorum_rolls_the_image_back_at_once() {
    for bad in [CRASHES, HANGS] {
        let mut env = ready(1, json!({})).await;
        env.edit(|spec| spec["image"] = json!(bad));
        while !images(&env).contains(&bad.to_owned()) {
            run(&mut env, 1, |_, _| {}).await;
        }
        // Before the operator has seen the first pod, the template still has the image.
        env.delete(&pod(2));
        env.turn();
        assert_eq!(env.leader(), None);
        run(&mut env, 1, |_, _| {}).await;
        assert!(
            env.status()
                .rollout
                .unwrap()
                .failure
                .unwrap()
                .contains("lost its quorum")
        );
        assert!(env.leader().is_some(), "{bad}");
        run(&mut env, 3, |_, _| {}).await;
        assert_eq!(images(&env), [IMAGE; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_working_image_ends_a_halted_rollout_without_a_leader() {
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    for (bad, good) in [
        (CRASHES, NEW),
        (HANGS, NEW),
        (CRASHES, IMAGE),
        (HANGS, IMAGE),
    ] {
        let mut env = ready(1, json!({ "replicas": 1, "backup": { "store": store } })).await;
        env.nodes.0.lock().job.phase = Phase::Completed;
        env.edit(|spec| spec["image"] = json!(bad));
        run(&mut env, 18, |_, _| {}).await;
        env.assert_holds("RollbackUnsafe");
        env.edit(|spec| spec["image"] = json!(good));
        run(&mut env, 14, |_, _| {}).await;
        assert!(env.is("Ready"), "{bad}, {good}: {:#?}", env.status());
        assert_eq!(env.status().image.as_deref(), Some(good));
    }
}
