//! The whole controller against the in-memory API server: watches trigger reconciliations, shutdown
//! drains them, and nothing is written afterwards.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use flower_operator::{controller, crd::FlowerCluster, runtime::web::Health};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::support::{
    apiserver::{LoggedRequest, NEVER},
    test_env::{ROOT, TestEnv},
};

/// Advances the fake cluster until `done` holds.
async fn until(env: &mut TestEnv, what: &str, mut done: impl FnMut(&TestEnv) -> bool) {
    let end = Instant::now() + Duration::from_secs(60);
    while !done(env) {
        assert!(
            Instant::now() < end,
            "{what} did not come: {:#?}",
            env.status()
        );
        env.turn();
        sleep(Duration::from_millis(20)).await;
    }
}

/// Runs the controller until `done` holds, then stops it.
async fn run_until(env: &mut TestEnv, what: &str, done: impl FnMut(&TestEnv) -> bool) {
    let stop = CancellationToken::new();
    let running = tokio::spawn(controller::run(
        Arc::clone(&env.ctx),
        None,
        Arc::new(Health::default()),
        stop.clone(),
    ));
    until(env, what, done).await;
    stop.cancel();
    timeout(Duration::from_secs(20), running)
        .await
        .expect("the controller drains")
        .expect("without a panic");
}

#[tokio::test(start_paused = true)]
async fn events_drive_creation_and_repair_and_shutdown_stops_all_writes() {
    let mut env = TestEnv::new(json!({}));
    let (stop, health) = (CancellationToken::new(), Arc::new(Health::default()));
    let running = tokio::spawn(controller::run(
        Arc::clone(&env.ctx),
        None,
        Arc::clone(&health),
        stop.clone(),
    ));
    until(&mut env, "a ready cluster", |env| env.is("Ready")).await;
    assert_eq!(env.voters(), [0, 1, 2]);
    assert_eq!(health.not_ready(), None);

    // A deleted child is recreated long before the next periodic reconciliation.
    let service = "v1/namespaces/shop/services/orders";
    env.delete(service);
    until(&mut env, "the Service", |env| {
        env.api.get(service).is_some()
    })
    .await;

    // A new bundle is deployed just as promptly.
    env.edit(|spec| {
        spec["app"] =
            json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    });
    until(&mut env, "the missing ConfigMap", |env| {
        let status = env.status();
        status
            .conditions
            .iter()
            .any(|one| one.reason == "ConfigMapMissing")
    })
    .await;
    env.bundle("export const a = 1;");
    until(&mut env, "the application", |env| env.is("AppDeployed")).await;

    stop.cancel();
    timeout(Duration::from_secs(20), running)
        .await
        .expect("the controller drains")
        .expect("without a panic");
    env.api.take_log();
    env.delete(service);
    sleep(Duration::from_millis(500)).await;
    assert!(env.api.take_log().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cluster_with_a_refused_spec_is_requeued_without_an_event() {
    let mut env = TestEnv::new(json!({}));
    env.settle().await;
    env.edit(|spec| spec["replicas"] = json!(4));
    let (stop, health) = (CancellationToken::new(), Arc::new(Health::default()));
    let running = tokio::spawn(controller::run(
        Arc::clone(&env.ctx),
        None,
        health,
        stop.clone(),
    ));
    until(&mut env, "the refusal", |env| !env.is("Accepted")).await;
    // Let the reconciliations for earlier events finish.
    sleep(Duration::from_secs(1)).await;
    for node in env.nodes.0.lock().nodes.values_mut() {
        node.up = false;
    }
    // The fake cluster is not advanced, so the API server sends no event for this.
    let end = Instant::now() + Duration::from_secs(20);
    while env.is("Available") {
        assert!(Instant::now() < end, "nobody looked: {:#?}", env.status());
        sleep(Duration::from_millis(50)).await;
    }
    stop.cancel();
    timeout(Duration::from_secs(20), running)
        .await
        .expect("the controller drains")
        .expect("without a panic");
}

#[tokio::test(start_paused = true)]
async fn unrelated_objects_are_listed_in_small_pages() {
    let storage = json!({ "autoGrow": { "maxSize": "20Gi" } });
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    let mut env =
        TestEnv::sizable(json!({ "storage": storage, "backup": { "store": store } })).await;
    env.nodes.0.lock().job.phase = flower_api::backup::Phase::Failed;
    let backups = "flowerdb.dev/v1alpha1/namespaces/shop/flowerbackups";
    for n in 0..=100 {
        let metadata = json!({ "name": format!("a{n}"), "namespace": "shop" });
        let class = json!({ "metadata": metadata, "provisioner": "other" });
        env.api
            .put(&format!("storage.k8s.io/v1/storageclasses/a{n}"), class);
        env.api.put(
            &format!("v1/namespaces/shop/configmaps/a{n}"),
            json!({ "metadata": metadata }),
        );
        let phase = if n == 99 { "Pending" } else { "Completed" };
        let backup = json!({
            "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerBackup", "metadata": metadata,
            "spec": { "clusterName": "orders" }, "status": { "phase": phase },
        });
        env.api.put(&format!("{backups}/a{n}"), backup);
    }
    env.edit_all(|all| all["status"]["conditions"] = json!([]));
    env.api.take_log();
    run_until(&mut env, "the last page of every kind", |env| {
        let watched =
            |seen: &LoggedRequest| seen.method == "WATCH" && seen.path.ends_with("configmaps");
        let listed = env.api.0.lock().log.iter().any(watched);
        let backup = env
            .api
            .get(&format!("{backups}/a99"))
            .expect("the FlowerBackup");
        listed && env.is("VolumesExpandable") && backup["status"]["phase"] == "Failed"
    })
    .await;
    assert_eq!(env.api.0.lock().largest_page, 16);
}

/// A clock that panics on its first use.
fn faulty_clock() -> Timestamp {
    static ASKED: AtomicBool = AtomicBool::new(false);
    assert!(ASKED.swap(true, Ordering::Relaxed), "a fault");
    Timestamp::from_second(1_800_000_000).expect("a time")
}

#[tokio::test(start_paused = true)]
async fn a_panic_ends_only_its_reconciliation() {
    let mut env = TestEnv::new(json!({}));
    let ctx = Arc::get_mut(&mut env.ctx).expect("the one owner");
    ctx.now = faulty_clock;
    run_until(&mut env, "a ready cluster", |env| env.is("Ready")).await;
    let failed = r#"flower_operator_errors_total{category="Panicked"} 1"#;
    let metrics = env.ctx.metrics.text();
    assert!(metrics.contains(failed), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_object_does_not_block_others() {
    let mut env = TestEnv::new(json!({}));
    let mut other = env.api.get(ROOT).expect("the FlowerCluster");
    other["metadata"]["name"] = json!("other");
    other["metadata"]["uid"] = json!("another uid");
    other["spec"]["replicas"] = json!(3_000_000_000_u64);
    assert!(serde_json::from_value::<FlowerCluster>(other.clone()).is_err());
    env.api.put(&ROOT.replace("orders", "other"), other);
    let no_errors = r#"flower_operator_errors_total{category="UnreadableObject"} 0"#;
    run_until(&mut env, "a ready cluster beside the fault", |env| {
        env.is("Ready") && !env.ctx.metrics.text().contains(no_errors)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_request_does_not_block_its_cluster_forever() {
    let mut env = TestEnv::new(json!({}));
    let ctx = Arc::get_mut(&mut env.ctx).expect("the one owner");
    ctx.settings.pass_limit = Duration::from_secs(2);
    let unanswered = (ROOT.to_owned(), "GET".to_owned(), NEVER);
    env.api.0.lock().failures.push_back(unanswered);
    run_until(&mut env, "a ready cluster", |env| env.is("Ready")).await;
    assert!(env.api.0.lock().failures.is_empty());
    let none = r#"flower_operator_errors_total{category="TimedOut"} 0"#;
    let metrics = env.ctx.metrics.text();
    assert!(!metrics.contains(none), "{metrics}");
}
