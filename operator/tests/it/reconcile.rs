//! Reconciliation against the in-memory API server and a fake group: which writes happen and when,
//! and that an idle reconciliation writes nothing.

use flower_operator::controller::reconciliation::{self, End};
use serde_json::{Value, json};

use super::support::{
    apiserver::LoggedRequest,
    test_env::{NAME, ROOT, SET, TestEnv, address},
};

fn writes(log: Vec<LoggedRequest>) -> Vec<LoggedRequest> {
    log.into_iter()
        .filter(|seen| seen.method != "GET" && !seen.path.contains("/events"))
        .collect()
}

fn log(env: &TestEnv) -> Vec<String> {
    env.nodes
        .0
        .lock()
        .log
        .iter()
        .map(|line| line.split(' ').next().unwrap_or_default().to_owned())
        .collect()
}

async fn formed(spec: Value) -> TestEnv {
    let mut env = TestEnv::new(spec);
    env.settle().await;
    env
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_forms_and_then_nothing_is_written() {
    let mut env = formed(json!({})).await;
    assert_eq!(env.voters(), [0, 1, 2]);
    assert_eq!(
        log(&env),
        ["bootstrap", "add", "add", "promote", "promote", "formed"]
    );
    env.turn();
    env.settle().await;
    let status = env.status();
    assert!(
        env.is("Ready") && env.is("Available") && env.is("Accepted"),
        "{status:#?}"
    );
    assert!(!env.is("Progressing") && !env.is("Degraded") && !env.is("QuorumAtRisk"));
    assert_eq!(status.ready_replicas, 3);
    assert_eq!(status.leaders.as_deref(), Some("orders-g0-0"));
    env.api.take_log();
    for _ in 0..3 {
        assert_eq!(env.reconcile().await, End::Settled);
        env.turn();
        env.nodes.0.lock().write(100);
    }
    let written = writes(env.api.take_log());
    assert!(written.is_empty(), "{written:#?}");
}

#[tokio::test(start_paused = true)]
async fn one_replica_is_enough() {
    let env = formed(json!({ "replicas": 1 })).await;
    assert_eq!(env.voters(), [0]);
    assert!(env.is("Ready"));
    assert_eq!(log(&env), ["bootstrap"]);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_cannot_start_blocks_only_formation() {
    let mut env = TestEnv::new(json!({}));
    env.unschedulable.push(1);
    for _ in 0..40 {
        env.reconcile().await;
        env.turn();
    }
    assert_eq!(env.voters(), [0, 2]);
    assert!(!env.is("Ready"));
    let plan = env.status().plan.expect("a plan");
    assert_eq!(plan.hold.as_deref(), Some("WaitingForPods"), "{plan:?}");
    env.unschedulable.clear();
    env.delete("v1/namespaces/shop/pods/orders-g0-1");
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn scaling_up_and_down_deletes_the_claims_of_removed_members() {
    let mut env = formed(json!({ "replicas": 1 })).await;
    for replicas in [3, 5, 3] {
        env.edit(|spec| spec["replicas"] = json!(replicas));
        env.nodes.0.lock().write(5_000);
        env.settle().await;
        env.turn();
        env.settle().await;
        assert_eq!(env.voters(), (0..replicas).collect::<Vec<u32>>());
        let claims: Vec<bool> = (0..6)
            .map(|ordinal| {
                env.api
                    .get(&format!(
                        "v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}"
                    ))
                    .is_some()
            })
            .collect();
        let expected: Vec<bool> = (0..6).map(|ordinal| ordinal < replicas).collect();
        assert_eq!(claims, expected, "at {replicas}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_volume_is_replaced_under_a_new_member_id() {
    let mut env = formed(json!({})).await;
    let old = env.nodes.0.lock().nodes[&address(2)].member;
    let term = env.nodes.0.lock().term;
    env.nodes.0.lock().purged = 5;
    env.nodes.0.lock().log.clear();
    env.lose_volume(2);
    env.turn();
    env.settle().await;
    let group = env.nodes.0.lock();
    let new = &group.nodes[&address(2)];
    assert_ne!(new.member, old);
    assert_eq!(new.images, 1);
    assert_eq!(group.term, term, "the leader did not change");
    assert!(
        !group
            .configuration()
            .expect("one")
            .members
            .contains_key(&old)
    );
    drop(group);
    assert_eq!(log(&env), ["remove", "add", "promote"]);
}

#[tokio::test(start_paused = true)]
async fn a_manually_restored_volume_is_used_and_its_pod_left_to_start() {
    let mut env = formed(json!({ "replicas": 1 })).await;
    let member = env.nodes.0.lock().nodes[&address(0)].member;
    env.restore_volume(0);
    env.unschedulable.push(0);
    env.turn();
    env.api.take_log();
    for _ in 0..3 {
        env.reconcile().await;
        env.turn();
    }
    let deleted = restarted(&env.api.take_log());
    assert!(
        deleted.is_empty(),
        "while its volume is attached: {deleted:?}"
    );
    env.unschedulable.clear();
    env.delete("v1/namespaces/shop/pods/orders-g0-0");
    env.turn();
    env.settle().await;
    assert_eq!(env.nodes.0.lock().nodes[&address(0)].member, member);
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn the_leaders_lost_volume_is_replaced_after_an_election() {
    let mut env = formed(json!({})).await;
    let term = env.nodes.0.lock().term;
    let leader = env.leader().expect("a leader");
    env.lose_volume(leader);
    env.turn();
    env.settle().await;
    assert_eq!(env.nodes.0.lock().term, term + 1);
    assert_eq!(env.voters(), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn unreadable_data_is_replaced_while_the_others_keep_the_quorum() {
    let mut env = formed(json!({})).await;
    env.nodes
        .0
        .lock()
        .nodes
        .get_mut(&address(1))
        .expect("it")
        .broken = true;
    env.turn();
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2]);
    assert!(!env.nodes.0.lock().nodes[&address(1)].broken);
}

#[tokio::test(start_paused = true)]
async fn the_only_member_is_never_discarded() {
    let mut env = formed(json!({ "replicas": 1 })).await;
    env.nodes
        .0
        .lock()
        .nodes
        .get_mut(&address(0))
        .expect("it")
        .broken = true;
    env.api.take_log();
    for _ in 0..5 {
        env.turn();
        env.reconcile().await;
    }
    let plan = env.status().plan.expect("a plan");
    assert_eq!(plan.hold.as_deref(), Some("OnlyMemberBroken"), "{plan:?}");
    assert!(
        !writes(env.api.take_log())
            .iter()
            .any(|seen| seen.method == "DELETE")
    );
}

#[tokio::test(start_paused = true)]
async fn unreachable_members_are_not_removed() {
    let mut env = formed(json!({})).await;
    env.nodes.0.lock().log.clear();
    for ordinal in [1, 2] {
        env.nodes
            .0
            .lock()
            .nodes
            .get_mut(&address(ordinal))
            .expect("it")
            .up = false;
    }
    for _ in 0..10 {
        env.turn();
        env.reconcile().await;
    }
    assert!(log(&env).is_empty());
    assert!(env.is("QuorumAtRisk") && env.is("Degraded") && !env.is("Available"));
    for ordinal in [1, 2] {
        env.nodes
            .0
            .lock()
            .nodes
            .get_mut(&address(ordinal))
            .expect("it")
            .up = true;
    }
    env.turn();
    env.settle().await;
    assert!(env.is("Ready"));
}

fn restarted(log: &[LoggedRequest]) -> Vec<String> {
    log.iter()
        .filter(|seen| {
            seen.path.ends_with("/eviction")
                || (seen.method == "DELETE" && seen.path.contains("/pods/"))
        })
        .filter_map(|seen| {
            seen.path
                .trim_end_matches("/eviction")
                .rsplit('/')
                .next()
                .map(str::to_owned)
        })
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_changed_template_restarts_followers_first_and_the_leader_last() {
    let mut env = formed(json!({})).await;
    env.nodes.0.lock().log.clear();
    env.api.take_log();
    env.edit(|spec| spec["image"] = json!("registry.example/flower:2"));
    env.settle().await;
    let order = restarted(&env.api.take_log());
    assert_eq!(order, ["orders-g0-1", "orders-g0-2", "orders-g0-0"]);
    assert_eq!(log(&env), ["formed", "transfer"]);
    for ordinal in 0..3 {
        let pod = env
            .api
            .get(&format!("v1/namespaces/shop/pods/orders-g0-{ordinal}"))
            .expect("it");
        let set = env.api.get(SET).expect("it");
        let hash = |object: &Value, at: &str| object.pointer(at).cloned();
        assert_eq!(
            hash(&pod, "/metadata/annotations/flowerdb.dev~1template-hash"),
            hash(
                &set,
                "/spec/template/metadata/annotations/flowerdb.dev~1template-hash"
            )
        );
    }
}

#[tokio::test(start_paused = true)]
async fn kubectl_rollout_restart_is_honoured_in_our_order() {
    let mut env = formed(json!({})).await;
    env.api.take_log();
    let mut set = env.api.get(SET).expect("it");
    set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
        json!("2026-02-03T04:05:06Z");
    env.api.put(SET, set);
    env.settle().await;
    let order = restarted(&env.api.take_log());
    assert_eq!(order, ["orders-g0-1", "orders-g0-2", "orders-g0-0"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollout_waits_for_an_unavailable_member() {
    let mut env = formed(json!({})).await;
    env.nodes
        .0
        .lock()
        .nodes
        .get_mut(&address(2))
        .expect("it")
        .up = false;
    env.turn();
    env.edit(|spec| spec["image"] = json!("registry.example/flower:2"));
    env.api.take_log();
    // The unavailable member is restarted first, and returns.
    for _ in 0..3 {
        env.reconcile().await;
    }
    assert_eq!(
        restarted(&env.api.take_log()).first().map(String::as_str),
        Some("orders-g0-2")
    );
    env.settle().await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn manually_scaling_or_deleting_the_statefulset_loses_nothing() {
    let mut env = formed(json!({})).await;
    let mut set = env.api.get(SET).expect("it");
    set["spec"]["replicas"] = json!(1);
    env.api.put(SET, set);
    env.turn();
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2]);
    env.delete(SET);
    env.turn();
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2]);
    assert!(env.is("Ready"));
    assert!(!log(&env).contains(&"remove".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_lost_status_is_adopted_from_the_volumes_and_never_bootstrapped_again() {
    let mut env = formed(json!({})).await;
    let id = env.status().cluster_id;
    env.edit_all(|object| {
        object.as_object_mut().expect("it").remove("status");
    });
    env.nodes.0.lock().log.clear();
    env.settle().await;
    assert_eq!(env.status().cluster_id, id);
    assert!(log(&env).is_empty());
}

/// Deletes and recreates the FlowerCluster, leaving its children in place.
fn replace(env: &TestEnv) {
    let mut object = env.api.get(ROOT).expect("it");
    object.as_object_mut().expect("an object").remove("status");
    let metadata = &mut object["metadata"];
    metadata["uid"] = json!("another-uid");
    metadata["generation"] = json!(1);
    metadata["creationTimestamp"] = json!("2026-01-02T04:04:05Z");
    env.delete(ROOT);
    env.api.put(ROOT, object);
}

/// Removes the children of the FlowerCluster with this uid, except those that its pods use.
fn collect_garbage(env: &TestEnv, uid: &str) {
    let mut state = env.api.0.lock();
    let owned = |object: &Value| {
        let owners = object["metadata"]["ownerReferences"].as_array();
        owners.is_some_and(|all| all.iter().any(|owner| owner["uid"] == uid))
    };
    let garbage: Vec<String> = state
        .objects
        .iter()
        .filter(|(key, object)| !key.contains("/persistentvolumeclaims/") && owned(object))
        .map(|(key, _)| key.clone())
        .collect();
    for key in garbage {
        state.remove(&key);
    }
}

#[tokio::test(start_paused = true)]
async fn a_recreated_cluster_ignores_the_pods_of_the_deleted_one() {
    for (when_deleted, adopted) in [("Retain", true), ("Delete", false)] {
        // The Secret stays in both cases, so the old cluster's nodes accept the new cluster's
        // tokens.
        let mut env = formed(json!({})).await;
        env.edit(|spec| spec["volumeClaims"] = json!({ "whenDeleted": when_deleted }));
        env.settle().await;
        let id = env.status().cluster_id;
        let uid = env.object().metadata.uid.expect("a uid");
        replace(&env);
        for collected in [false, true, true] {
            if collected {
                collect_garbage(&env, &uid);
            }
            env.reconcile().await;
            let status = env.status();
            assert_eq!(status.cluster_id, None, "{when_deleted}");
            assert!(!status.groups.iter().any(|group| group.bootstrapped));
            let plan = status.plan.expect("a plan");
            assert_eq!(plan.hold.as_deref(), Some("ForeignObject"), "{plan:?}");
        }
        for ordinal in 0..3 {
            match adopted {
                true => env.delete(&format!("v1/namespaces/shop/pods/orders-g0-{ordinal}")),
                false => env.lose_volume(ordinal),
            }
        }
        env.nodes.0.lock().leader = None;
        env.settle().await;
        assert!(env.is("Ready"), "{when_deleted}: {:#?}", env.status());
        assert_eq!(env.status().cluster_id == id, adopted, "{when_deleted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_foreign_object_is_left_alone() {
    let env = TestEnv::new(json!({}));
    let service = "v1/namespaces/shop/services/orders";
    env.api.put(
        service,
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": NAME, "namespace": "shop" }, "spec": {} }),
    );
    let before = env.api.get(service);
    assert_eq!(env.reconcile().await, End::Waiting);
    assert_eq!(env.api.get(service), before);
    assert!(env.api.get(SET).is_none());
    let plan = env.status().plan.expect("a plan");
    assert_eq!(plan.hold.as_deref(), Some("ForeignObject"));
}

#[tokio::test(start_paused = true)]
async fn drift_is_repaired_and_a_deleted_child_is_recreated() {
    let mut env = formed(json!({})).await;
    let budget = "policy/v1/namespaces/shop/poddisruptionbudgets/orders-g0";
    let service = "v1/namespaces/shop/services/orders";
    let mut changed = env.api.get(budget).expect("it");
    changed["spec"]["maxUnavailable"] = json!(2);
    env.api.put(budget, changed);
    env.delete(service);
    env.settle().await;
    assert_eq!(
        env.api.get(budget).expect("it")["spec"]["maxUnavailable"],
        json!(1)
    );
    assert!(env.api.get(service).is_some());
}

#[tokio::test(start_paused = true)]
async fn an_invalid_spec_changes_nothing_until_it_is_fixed() {
    let mut env = formed(json!({})).await;
    env.api.take_log();
    env.edit(|spec| spec["resources"] = json!({ "limits": { "memory": "64Mi" } }));
    assert_eq!(env.reconcile().await, End::Refused);
    let written = writes(env.api.take_log());
    assert!(
        written.iter().all(|seen| seen.path.ends_with("/status")),
        "{written:?}"
    );
    assert!(!env.is("Accepted") && !env.is("Ready") && env.is("Available"));
    assert_eq!(env.reconcile().await, End::Refused);
    assert!(writes(env.api.take_log()).is_empty());
    env.edit(|spec| spec["resources"] = json!({}));
    env.settle().await;
    assert!(env.is("Accepted") && env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn an_object_rejected_by_the_api_server_is_reported_and_the_rest_maintained() {
    let mut env = formed(json!({})).await;
    env.edit(|spec| spec["pod"] = json!({ "labels": { "bad key!": "x" } }));
    // Meanwhile the label that the leader's Service selects is removed, and must be restored.
    let leader = env.leader().expect("a leader");
    let pod = format!("v1/namespaces/shop/pods/orders-g0-{leader}");
    let role = |env: &TestEnv| {
        let pod = env.api.get(&pod).expect("the pod");
        pod["metadata"]["labels"]["flowerdb.dev/role"].clone()
    };
    assert_eq!(role(&env), "leader");
    let mut other = env.api.get(&pod).expect("the pod");
    other["metadata"]["labels"]["flowerdb.dev/role"] = json!("follower");
    env.api.put(&pod, other);
    let refuse = ("statefulsets".to_owned(), "PATCH".to_owned(), 422);
    for _ in 0..3 {
        env.api.0.lock().failures.push_back(refuse.clone());
        let object = env.object();
        let error = reconciliation::run(&env.ctx, &object.metadata)
            .await
            .expect_err("refused");
        assert_eq!(error.category(), "RefusedByApiServer");
    }
    assert_eq!(role(&env), "leader");
    let status = env.status();
    let condition = |type_: &str| {
        let found = status.conditions.iter().find(|one| one.type_ == type_);
        let found = found.expect("the condition");
        (
            found.status.clone(),
            found.reason.clone(),
            found.message.clone(),
        )
    };
    let (accepted, reason, message) = condition("Accepted");
    assert_eq!((&accepted[..], &reason[..]), ("False", "ApplyRefused"));
    assert!(
        message.contains("StatefulSet") && message.contains("injected"),
        "{message}"
    );
    assert_eq!(condition("Ready").0, "False");
    assert_eq!(status.observed_generation, env.object().metadata.generation);
    assert_eq!(
        status.plan.expect("a plan").hold.as_deref(),
        Some("ApplyRefused")
    );
    env.edit(|spec| spec["pod"] = json!({}));
    env.settle().await;
    assert!(env.is("Accepted") && env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn changing_the_token_secret_is_refused() {
    let mut env = formed(json!({})).await;
    env.edit(|spec| spec["auth"] = json!({ "secretName": "other" }));
    assert_eq!(env.reconcile().await, End::Refused);
    let status = env.status();
    let accepted = status.conditions.iter().find(|one| one.type_ == "Accepted");
    let accepted = accepted.expect("it");
    assert_eq!(accepted.reason, "AuthSecretImmutable");
    assert!(
        accepted.message.contains("orders-auth"),
        "{}",
        accepted.message
    );
    env.edit(|spec| spec["auth"] = json!({}));
    env.settle().await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_pause_in_the_middle_of_a_change_is_not_ready() {
    let mut env = formed(json!({ "replicas": 1 })).await;
    env.edit(|spec| {
        spec["replicas"] = json!(3);
        spec["paused"] = json!(true);
    });
    for _ in 0..3 {
        env.reconcile().await;
        env.turn();
    }
    assert!(!env.is("Ready") && env.is("Available"));
    env.edit(|spec| spec["paused"] = json!(false));
    env.settle().await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_bundle_is_deployed_and_an_invalid_one_leaves_it_running() {
    let mut env = formed(json!({
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
    }))
    .await;
    assert!(!env.is("AppDeployed") && env.is("Ready"));
    env.bundle("export const a = 1;");
    env.settle().await;
    assert!(env.is("AppDeployed"));
    let runs = env.status().app.expect("an app").hash;
    env.bundle("syntax error");
    env.settle().await;
    assert!(!env.is("AppDeployed") && env.is("Available"));
    assert_eq!(env.status().app.expect("an app").hash, runs);
    // The bundle is not resent repeatedly.
    let calls = log(&env).len();
    env.reconcile().await;
    env.reconcile().await;
    assert_eq!(log(&env).len(), calls);
    env.bundle("export const a = 2;");
    env.settle().await;
    assert!(env.is("AppDeployed"));
}

#[tokio::test(start_paused = true)]
async fn an_application_removed_from_the_spec_becomes_unmanaged() {
    let from = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut env = TestEnv::new(json!({ "app": { "bundle": from } }));
    env.bundle("export const a = 1;");
    env.settle().await;
    let manager = |env: &TestEnv| env.nodes.0.lock().nodes[&address(0)].managed_by.clone();
    assert_eq!(manager(&env).as_deref(), Some("shop/app"));
    env.edit(|spec| {
        spec.as_object_mut().expect("it").remove("app");
    });
    env.settle().await;
    assert_eq!(manager(&env), None);
    assert_eq!(log(&env).last().map(String::as_str), Some("release"));
    assert!(env.is("Ready") && !env.is("AppDeployed"));
    // Adding it back makes it managed again, even though the same bundle is running.
    env.edit(|spec| spec["app"] = json!({ "bundle": from }));
    env.settle().await;
    assert_eq!(manager(&env).as_deref(), Some("shop/app"));
    assert!(env.is("Ready") && env.is("AppDeployed"));
}

#[tokio::test(start_paused = true)]
async fn each_refused_bundle_causes_one_event() {
    let mut env = formed(json!({
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
    }))
    .await;
    for (source, expected) in [
        ("a syntax error", 1),
        // A new operator process retries it, and the response contains a different number.
        ("a syntax error", 1),
        ("another syntax error", 2),
    ] {
        env.bundle(source);
        env.restart_operator();
        env.nodes.0.lock().write(1);
        env.settle().await;
        let state = env.api.0.lock();
        let reported = state.objects.iter().filter(|(key, object)| {
            key.contains("/events/") && object["reason"] == "BundleRefused"
        });
        assert_eq!(reported.count(), expected, "{source}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_warnings_of_a_deployment_become_events() {
    let mut env = formed(json!({
        "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
    }))
    .await;
    env.bundle("warning: a migration has not finished");
    env.settle().await;
    let state = env.api.0.lock();
    let warnings = state.objects.iter().filter(|(key, object)| {
        key.contains("/events/") && object["reason"] == "Deployed" && object["type"] == "Warning"
    });
    let notes = Vec::from_iter(warnings.map(|(_, event)| &event["note"]));
    assert_eq!(notes, ["a migration has not finished"]);
}

type Change = fn(&TestEnv);

/// Successive changes to a formed cluster of three.
const CHANGES: [(&str, Change); 6] = [
    ("a pod's annotation", |env| {
        env.edit(|spec| spec["pod"] = json!({ "annotations": { "a": "1" } }));
    }),
    ("kubectl rollout restart", |env| {
        let mut set = env.api.get(SET).expect("it");
        set["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] =
            json!("2026-02-03T04:05:06Z");
        env.api.put(SET, set);
    }),
    ("growing", |env| {
        env.edit(|spec| spec["replicas"] = json!(5));
    }),
    ("shrinking", |env| {
        env.edit(|spec| spec["replicas"] = json!(3));
    }),
    ("a bad bundle and another template", |env| {
        env.bundle("a syntax error");
        env.edit(|spec| {
            spec["pod"] = json!({ "annotations": { "a": "2" } });
            spec["app"] =
                json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
        });
    }),
    ("what needs no restart", |env| {
        env.edit(|spec| spec["service"] = json!({ "annotations": { "a": "1" } }));
    }),
];

#[tokio::test(start_paused = true)]
async fn nothing_is_written_after_a_change_is_reported_complete() {
    let mut env = formed(json!({})).await;
    for (change, make) in CHANGES {
        make(&env);
        let mut passes = 0;
        // Reconcile twice in each state, so that the second run sees the first one's writes before
        // they take effect.
        loop {
            env.reconcile().await;
            if env.is("Ready") && !env.is("Progressing") {
                break;
            }
            assert!(passes < 100, "{change}: {:#?}", env.status());
            passes += 1;
            if passes % 2 == 0 {
                env.turn();
            }
        }
        assert!(passes > 0, "{change} was called done at once");
        env.api.take_log();
        for _ in 0..4 {
            env.turn();
            env.reconcile().await;
        }
        let written = writes(env.api.take_log());
        assert!(written.is_empty(), "after {change}: {written:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_stops_everything_but_the_status() {
    let mut env = formed(json!({})).await;
    env.edit(|spec| {
        spec["paused"] = json!(true);
        spec["replicas"] = json!(5);
    });
    env.reconcile().await;
    env.api.take_log();
    for _ in 0..3 {
        env.reconcile().await;
        env.turn();
    }
    assert!(writes(env.api.take_log()).is_empty());
    env.edit(|spec| spec["paused"] = json!(false));
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn api_conflicts_and_errors_end_only_the_reconciliation() {
    let env = TestEnv::new(json!({}));
    for (path, method, code, category) in [
        ("/statefulsets/", "PATCH", 403, "Forbidden"),
        ("/status", "PUT", 409, "Conflict"),
        ("/pods", "GET", 500, "ApiServerError"),
    ] {
        env.api
            .0
            .lock()
            .failures
            .push_back((path.to_owned(), method.to_owned(), code));
        let error =
            flower_operator::controller::reconciliation::run(&env.ctx, &env.object().metadata)
                .await
                .expect_err("it failed");
        assert_eq!(error.category(), category, "{error}");
    }
    assert!(matches!(env.reconcile().await, End::Waiting | End::Stepped));
}

/// Owners of a volume claim.
fn owners(env: &TestEnv, ordinal: u32) -> usize {
    let claim = format!("v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}");
    let claim = env.api.get(&claim).expect("it");
    let owners = claim["metadata"]["ownerReferences"].as_array();
    owners.map_or(0, Vec::len)
}

#[tokio::test(start_paused = true)]
async fn claims_are_owned_as_the_spec_says() {
    let mut env = formed(json!({ "volumeClaims": { "whenDeleted": "Delete" } })).await;
    assert_eq!(owners(&env, 1), 1);
    env.edit(|spec| spec["volumeClaims"] = json!({ "whenDeleted": "Retain" }));
    env.settle().await;
    assert_eq!(owners(&env, 1), 0);
}

#[tokio::test(start_paused = true)]
async fn a_restored_api_server_does_not_bring_back_an_older_spec() {
    let spec = json!({ "replicas": 1, "volumeClaims": { "whenDeleted": "Delete" } });
    let mut env = formed(spec).await;
    let earlier = env.api.get(ROOT).expect("it");
    // The only admin call for this change is the one that records its generation.
    env.edit(|spec| spec["volumeClaims"] = json!({ "whenDeleted": "Retain" }));
    env.settle().await;
    env.api.0.lock().objects.insert(ROOT.to_owned(), earlier);
    for _ in 0..3 {
        env.reconcile().await;
        env.turn();
    }
    assert!(env.is("StaleSpec"), "{:#?}", env.status());
    assert_eq!(owners(&env, 0), 0);
}

#[tokio::test(start_paused = true)]
async fn a_pod_monitor_comes_and_goes_with_the_spec_and_its_crd() {
    let mut env = formed(json!({})).await;
    let monitor = "monitoring.coreos.com/v1/namespaces/shop/podmonitors/orders";
    assert!(env.api.get(monitor).is_none(), "there is no such kind");
    env.api
        .0
        .lock()
        .groups
        .push("monitoring.coreos.com/v1".to_owned());
    env.restart_operator();
    env.settle().await;
    assert!(env.api.get(monitor).is_some());
    env.edit(|spec| spec["monitoring"] = json!({ "podMonitor": false }));
    env.settle().await;
    assert!(env.api.get(monitor).is_none());
    env.api.take_log();
    env.settle().await;
    assert!(writes(env.api.take_log()).is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_leaders_label_follows_the_leader() {
    let mut env = formed(json!({})).await;
    let leaders = |env: &TestEnv| {
        (0..3)
            .filter(|ordinal| {
                let pod = env
                    .api
                    .get(&format!("v1/namespaces/shop/pods/orders-g0-{ordinal}"));
                pod.is_some_and(|pod| pod["metadata"]["labels"]["flowerdb.dev/role"] == "leader")
            })
            .collect::<Vec<u32>>()
    };
    assert_eq!(leaders(&env), [0]);
    env.nodes
        .0
        .lock()
        .nodes
        .get_mut(&address(0))
        .expect("it")
        .up = false;
    env.turn();
    env.reconcile().await;
    let leader = env.leader().expect("a leader");
    assert_eq!(leaders(&env), [leader]);
}
