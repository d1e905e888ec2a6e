//! `spec.maintenance`: windows and approvals.

use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::support::{
    IMAGE,
    test_env::{CRASHES, SET, TestEnv, claim},
};

const NEW: &str = "registry.example/flower:new";

/// The fake clock shows Friday, 08:00 UTC.
fn saturdays() -> Value {
    json!({ "schedule": "0 2 * * 6", "duration": "2h", "timeZone": "America/New_York" })
}

fn open_window(env: &mut TestEnv) {
    Arc::get_mut(&mut env.ctx).unwrap().now =
        || "2027-01-16T07:30:00Z".parse::<Timestamp>().unwrap();
}

async fn assert_waits(env: &mut TestEnv, text: &str) {
    let pods = env.uids("pods");
    env.run(12).await;
    assert_eq!(env.uids("pods"), pods, "{text}");
    env.assert_holds("False WaitingForMaintenance");
    env.assert_holds(text);
    assert!(env.is("Ready") && !env.is("Reconciling"));
}

#[tokio::test(start_paused = true)]
async fn every_planned_restart_waits_for_the_window() {
    type Change = fn(&TestEnv);
    let changes: [(Change, &str); 4] = [
        (
            |env| env.edit(|spec| spec["image"] = json!(NEW)),
            "orders-g0-0, orders-g0-1, orders-g0-2: its template has changed",
        ),
        (
            |env| env.edit(|spec| spec["storage"] = json!({ "size": "5Gi" })),
            "spec.storage.size was lowered",
        ),
        (
            |env| env.request(1, "compact"),
            "orders-g0-1: its state file needs a compaction",
        ),
        (
            |env| {
                env.change(SET, |set| {
                    let annotations = &mut set["spec"]["template"]["metadata"]["annotations"];
                    annotations["kubectl.kubernetes.io/restartedAt"] = json!("now");
                });
            },
            "a restart was requested",
        ),
    ];
    for (change, text) in changes {
        let mut env = TestEnv::sizable(json!({ "maintenance": { "window": saturdays() } })).await;
        let pods = env.uids("pods");
        change(&env);
        assert_waits(&mut env, text).await;
        env.assert_holds("window from 2027-01-16T07:00:00Z to 2027-01-16T09:00:00Z");
        assert_eq!(env.status().image.as_deref(), Some(IMAGE));
        open_window(&mut env);
        env.settle().await;
        assert!(env.uids("pods") != pods && env.status().maintenance.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn an_approval_covers_one_change() {
    let mut env = TestEnv::sizable(json!({ "maintenance": { "requireApproval": true } })).await;
    for image in [NEW, IMAGE, NEW] {
        env.edit(|spec| spec["image"] = json!("registry.example/flower:reviewed"));
        assert_waits(&mut env, "kubectl flower approve orders").await;
        env.approve();
        env.edit(|spec| spec["image"] = json!(image));
        assert_waits(&mut env, "restarts wait for approval").await;
        env.approve();
        env.settle().await;
        assert_eq!(env.status().image.as_deref(), Some(image));
    }
}

#[tokio::test(start_paused = true)]
async fn an_approval_replaces_the_window_unless_both_are_required() {
    for is_required in [false, true] {
        let policy = json!({ "window": saturdays(), "requireApproval": is_required });
        let mut env = TestEnv::sizable(json!({ "maintenance": policy })).await;
        env.edit(|spec| spec["image"] = json!(NEW));
        assert_waits(&mut env, "maintenance window").await;
        env.approve();
        if is_required {
            assert_waits(&mut env, "restarts wait for the maintenance window").await;
            open_window(&mut env);
        }
        env.settle().await;
        assert_eq!(env.status().image.as_deref(), Some(NEW));
    }
}

#[tokio::test(start_paused = true)]
async fn repairs_and_resizes_do_not_wait() {
    let mut env = TestEnv::sizable(json!({ "maintenance": { "requireApproval": true } })).await;
    env.edit(|spec| spec["resources"] = json!({ "limits": { "memory": "1Gi" } }));
    env.settle().await;
    assert!(env.published("PodResized"));

    env.edit(|spec| spec["image"] = json!(NEW));
    env.node(1, |node| node.up = false);
    env.run(6).await;
    env.change(&claim(2), |claim| {
        claim["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z");
    });
    env.run(12).await;
    assert_eq!(env.working_voters(), (vec![0, 1, 2], 3));
    assert_waits(&mut env, "(orders-g0-0: its template has changed)").await;
}

#[tokio::test(start_paused = true)]
async fn a_checked_image_reaches_no_pod_before_its_approval() {
    let spec = json!({ "maintenance": { "requireApproval": true }, "rollout": { "image": {} } });
    let mut env = TestEnv::sizable(spec).await;
    env.edit(|spec| spec["image"] = json!(CRASHES));
    assert_waits(&mut env, "its template has changed").await;
    assert_eq!(env.template()["spec"]["containers"][0]["image"], IMAGE);
    env.approve();
    env.run(3).await;
    assert_eq!(env.image(1).as_deref(), Some(CRASHES));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_policy_is_refused() {
    for (field, value) in [
        ("schedule", "saturday"),
        ("duration", "2"),
        ("timeZone", "Mars"),
    ] {
        let mut window = saturdays();
        window[field] = json!(value);
        let env = TestEnv::new(json!({ "maintenance": { "window": window } }));
        env.reconcile().await;
        let accepted = env.condition("Accepted");
        assert!(
            accepted.starts_with("False MaintenanceInvalid") && accepted.contains(field),
            "{accepted}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_volume_is_replaced_without_approval() {
    let storage = |size| json!({ "size": size, "storageClassName": "rigid" });
    let mut env = TestEnv::sizable(json!({
        "maintenance": { "requireApproval": true }, "rollout": { "image": {} }, "storage": storage("1Gi"),
    }))
    .await;
    env.edit(|spec| (spec["storage"], spec["image"]) = (storage("2Gi"), json!(NEW)));
    assert_waits(&mut env, "does not allow expansion").await;
    (0..3).for_each(|at| env.node(at, |node| node.free_bytes = 150 << 20));
    env.run(30).await;
    assert_eq!(env.volumes(), ["2Gi rigid"; 3]);
    assert_waits(&mut env, "its template has changed").await;
    assert!((0..3).all(|at| env.image(at).as_deref() == Some(IMAGE)));
}

#[tokio::test(start_paused = true)]
async fn a_lost_pod_starts_without_the_change_that_waits() {
    for replicas in [1, 3] {
        let mut env = TestEnv::sizable(
            json!({ "replicas": replicas, "maintenance": { "requireApproval": true } }),
        )
        .await;
        let template = env.template();
        env.edit(|spec| {
            spec["image"] = json!(NEW);
            spec["storage"] = json!({ "size": "20Gi" });
        });
        env.run(3).await;
        env.delete(&env.pod_key(0));
        env.unschedulable = vec![0];
        env.run(1).await;
        let now = (env.ctx.now)();
        env.change(&env.pod_key(0), |pod| {
            pod["status"]["conditions"] =
                json!([{ "type": "Ready", "status": "False", "lastTransitionTime": now }]);
        });
        let pods = env.uids("pods");
        env.run(2).await;
        assert_eq!(env.uids("pods"), pods, "a starting pod needs no repair");
        env.unschedulable.clear();
        env.delete(&env.pod_key(0));
        env.turn();
        assert_waits(&mut env, "restarts wait for approval").await;
        assert_eq!(env.template(), template);
        env.approve();
        env.settle().await;
        assert_eq!(env.image(0).as_deref(), Some(NEW));
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_secret_of_the_old_template_is_named_and_only_a_stuck_pod_is_repaired() {
    let pod = json!({ "volumes": [{ "name": "extra", "secret": { "secretName": "old" } }] });
    let mut env =
        TestEnv::sizable(json!({ "pod": pod, "maintenance": { "requireApproval": true } })).await;
    env.edit(|spec| spec["pod"] = json!({}));
    assert_waits(&mut env, "restarts wait for approval").await;
    let resolved = env.condition("ReferencesResolved");
    assert!(
        resolved.starts_with("False SecretMissing: Secret old"),
        "{resolved}"
    );
    env.unschedulable = vec![2];
    env.delete(&env.pod_key(2));
    env.turn();
    env.unschedulable.clear();
    env.run(3).await;
    assert_waits(
        &mut env,
        "(orders-g0-0, orders-g0-1: its template has changed)",
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_sidecar_ends_availability_and_its_removal_is_a_repair() {
    let pod = json!({ "sidecars": [{ "name": "agent", "image": "agent" }] });
    let mut env =
        TestEnv::sizable(json!({ "pod": pod, "maintenance": { "requireApproval": true } })).await;
    // Each crash resets the time for which the pod has been unready.
    let now = (env.ctx.now)();
    for ordinal in 0..3 {
        env.change(&env.pod_key(ordinal), |pod| {
            pod["status"]["conditions"] =
                json!([{ "type": "Ready", "status": "False", "lastTransitionTime": now }]);
            pod["status"]["initContainerStatuses"] = json!([{
                "name": "agent", "image": "", "imageID": "", "ready": false, "restartCount": 3,
                "state": { "waiting": { "reason": "CrashLoopBackOff" } },
            }]);
        });
    }
    env.run(1).await;
    assert!(env.condition("Available").starts_with("False NoReadyPods"));
    env.edit(|spec| spec["pod"] = json!({}));
    env.settle().await;
    assert!(env.is("Ready") && env.status().maintenance.is_none());
}
