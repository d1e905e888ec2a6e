//! The requests that unchanged clusters cause, and how they wake up. Time is simulated.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use flower_operator::{controller, runtime::web::Health};
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    cordons,
    support::test_env::{TestEnv, pod},
};

/// Runs the controller until the guard is dropped, and lets the cluster become quiet.
async fn start(env: &TestEnv) -> DropGuard {
    let stop = CancellationToken::new();
    let (ctx, health) = (Arc::clone(&env.ctx), Arc::new(Health::default()));
    tokio::spawn(controller::run(ctx, None, health, stop.clone()));
    sleep(Duration::from_secs(60)).await;
    stop.drop_guard()
}

/// The requests of the next seconds, as `METHOD RESOURCE/NAME`.
async fn requests(env: &TestEnv, seconds: u64) -> Vec<String> {
    env.api.take_log();
    sleep(Duration::from_secs(seconds)).await;
    let log = env.api.take_log();
    let log = log.iter().filter(|seen| seen.method != "WATCH");
    log.map(|seen| {
        format!(
            "{} {}",
            seen.method,
            seen.path.rsplit("/shop/").next().unwrap()
        )
    })
    .collect()
}

/// Advances the fake cluster for less than a resync interval.
async fn briefly(env: &mut TestEnv) {
    for _ in 0..20 {
        env.turn();
        sleep(Duration::from_millis(500)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_rereads_only_its_secrets() {
    let app = json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    let mut env = TestEnv::new(json!({ "app": app }));
    env.bundle("first");
    env.settle().await;
    let _running = start(&env).await;
    let seen = requests(&env, 100).await;
    assert_eq!(
        BTreeSet::from_iter(seen.iter().map(String::as_str)),
        BTreeSet::from(["GET secrets/orders-auth", "GET secrets/orders-pki"])
    );
    env.bundle("second");
    briefly(&mut env).await;
    assert_eq!(env.calls("deploy").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_failed_member_is_noticed_without_a_watch_event() {
    let env = TestEnv::formed(json!({})).await;
    let _running = start(&env).await;
    env.node(1, |node| node.reachable = false);
    sleep(Duration::from_secs(30)).await;
    assert!(env.is("Degraded"));
}

#[tokio::test(start_paused = true)]
async fn no_step_is_taken_on_cached_objects() {
    let env = TestEnv::formed(json!({})).await;
    let _running = start(&env).await;
    // The watches miss this pause, as they can while they reconnect.
    let root = super::support::test_env::ROOT;
    env.api.0.lock().objects.get_mut(root).unwrap()["spec"]["paused"] = json!(true);
    // Under the cached spec, the operator would replace this member.
    env.node(1, |node| node.broken = true);
    let calls = env.nodes.0.lock().log.clone();
    let seen = requests(&env, 30).await;
    assert!(env.is("Degraded"));
    assert_eq!(env.nodes.0.lock().log, calls);
    assert!(
        !seen.iter().any(|one| one.starts_with("DELETE")),
        "{seen:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_cordon_reaches_a_quiet_cluster() {
    let env = cordons::placed().await;
    let _running = start(&env).await;
    cordons::cordon(&env, 0, true);
    sleep(Duration::from_secs(2)).await;
    assert_ne!(env.leader(), Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_hibernated_cluster_causes_no_requests_until_its_spec_changes() {
    let mut env = TestEnv::formed(json!({})).await;
    env.edit(|spec| spec["hibernated"] = json!(true));
    env.settle().await;
    let _running = start(&env).await;
    cordons::cordon(&env, 0, true);
    assert_eq!(requests(&env, 600).await, [""; 0]);
    env.edit(|spec| spec["hibernated"] = json!(false));
    briefly(&mut env).await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn an_unschedulable_cluster_causes_no_requests_until_a_pod_changes() {
    let mut env = TestEnv::new(json!({ "replicas": 1 }));
    env.unschedulable = vec![0];
    env.run(5).await;
    let _running = start(&env).await;
    assert_eq!(requests(&env, 600).await, [""; 0]);
    env.unschedulable.clear();
    env.delete(&pod(0));
    briefly(&mut env).await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_cannot_progress_is_polled_less_often() {
    let env = TestEnv::formed(json!({})).await;
    env.edit(|spec| spec["paused"] = json!(true));
    let _running = start(&env).await;
    sleep(Duration::from_secs(120)).await;
    let seen = requests(&env, 100).await;
    let passes = seen.iter().filter(|one| one.ends_with("orders-auth"));
    assert!((4..=6).contains(&passes.count()), "{seen:?}");
}
