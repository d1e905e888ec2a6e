//! While a spec or an object generated from it is refused, the running cluster is still maintained,
//! its status stays accurate, and no data that the user wants to keep is deleted.

use flower_operator::controller::reconciliation::{self, End};
use serde_json::{Value, json};

use super::support::{
    IMAGE,
    test_env::{SET, TestEnv, address},
};

/// Specs that are refused for a running cluster, either in themselves or because they conflict with
/// objects created from the previous spec.
fn refusals() -> [(&'static str, Value); 5] {
    [
        (
            "MemoryTooSmall",
            json!({ "resources": { "limits": { "memory": "64Mi" } } }),
        ),
        ("ReplicasInvalid", json!({ "replicas": 4 })),
        ("NameInvalid", json!({ "auth": { "secretName": "a/b" } })),
        (
            "QuantityInvalid",
            json!({ "snapshot": { "bandwidth": "1Ki" } }),
        ),
        (
            "AuthSecretImmutable",
            json!({ "auth": { "secretName": "other" } }),
        ),
    ]
}

async fn formed(spec: Value) -> TestEnv {
    let mut env = TestEnv::new(spec);
    env.settle().await;
    env
}

/// Sets fields of the spec.
fn set(env: &TestEnv, fields: &Value) {
    env.edit(|spec| {
        for (field, value) in fields.as_object().expect("fields") {
            spec[field] = value.clone();
        }
    });
}

/// Fails the next StatefulSet apply with this status code.
fn respond(env: &TestEnv, code: u16) {
    refuse(env, "statefulsets", "PATCH", code);
}

/// Fails the next matching request with this status code.
fn refuse(env: &TestEnv, path: &str, method: &str, code: u16) {
    let failure = (path.to_owned(), method.to_owned(), code);
    env.api.0.lock().failures.push_back(failure);
}

fn condition(env: &TestEnv, type_: &str) -> String {
    let status = env.status();
    let found = status.conditions.iter().find(|one| one.type_ == type_);
    found.map_or_else(String::new, |one| format!("{} {}", one.status, one.reason))
}

fn silence(env: &TestEnv, ordinals: &[u32], up: bool) {
    let mut group = env.nodes.0.lock();
    for ordinal in ordinals {
        group.nodes.get_mut(&address(*ordinal)).expect("it").up = up;
    }
}

/// Pods with the label that the leader's Service selects.
fn labelled(env: &TestEnv) -> Vec<u32> {
    let leads = |ordinal: &u32| {
        let pod = format!("v1/namespaces/shop/pods/orders-g0-{ordinal}");
        let pod = env.api.get(&pod).expect("the pod");
        pod["metadata"]["labels"]["flowerdb.dev/role"] == "leader"
    };
    (0..3).filter(leads).collect()
}

/// Number of claims that would be deleted with the FlowerCluster.
fn owned(env: &TestEnv) -> usize {
    let claims = (0..3).filter(|ordinal| {
        let claim = format!("v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}");
        let claim = env.api.get(&claim).expect("the claim");
        let owners = claim["metadata"]["ownerReferences"].as_array();
        owners.is_some_and(|owners| !owners.is_empty())
    });
    claims.count()
}

#[tokio::test(start_paused = true)]
async fn claims_are_released_even_while_the_rest_of_the_spec_is_blocked() {
    let mut cases = refusals().to_vec();
    cases.push(("Paused", json!({ "paused": true })));
    cases.push((
        "ApplyRefused",
        json!({ "pod": { "labels": { "bad key!": "x" } } }),
    ));
    for (reason, fault) in cases {
        let env = formed(json!({ "volumeClaims": { "whenDeleted": "Delete" } })).await;
        assert_eq!(owned(&env), 3);
        set(&env, &fault);
        for (wanted, expected) in [("Retain", 0), ("Delete", 0)] {
            if reason == "ApplyRefused" && wanted == "Delete" {
                // This spec was accepted, so its claim policy applies.
                continue;
            }
            set(&env, &json!({ "volumeClaims": { "whenDeleted": wanted } }));
            respond(&env, 422);
            let ended = reconciliation::run(&env.ctx, &env.object().metadata).await;
            assert_eq!(ended.is_err(), reason == "ApplyRefused", "{ended:?}");
            let plan = env.status().plan.expect("a plan");
            assert_eq!(plan.hold.as_deref(), Some(reason));
            assert_eq!(owned(&env), expected, "{reason}, {wanted}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_cluster_is_monitored_while_its_spec_is_refused() {
    for (reason, fault) in refusals() {
        let mut env = formed(json!({})).await;
        let sound = env.object().spec;
        set(&env, &fault);
        assert_eq!(env.reconcile().await, End::Refused);
        let refused = format!("False {reason}");
        assert_eq!(condition(&env, "Accepted"), refused);
        assert_eq!(condition(&env, "Available"), "True LeaderElected");
        assert_eq!(condition(&env, "Degraded"), "False AllMembersHealthy");

        silence(&env, &[0], false);
        env.turn();
        assert_eq!(env.reconcile().await, End::Refused);
        let leader = env.leader().expect("another leader");
        assert_eq!(labelled(&env), [leader], "{reason}");
        let quorum = condition(&env, "QuorumAtRisk");
        assert_eq!(quorum, "True NoFailureTolerated", "{reason}");

        silence(&env, &[1, 2], false);
        env.turn();
        assert_eq!(env.reconcile().await, End::Refused);
        assert_eq!(condition(&env, "Available"), "False NoLeader", "{reason}");
        assert_eq!(condition(&env, "QuorumAtRisk"), "True QuorumLost");
        assert_eq!(condition(&env, "Accepted"), refused);
        assert_eq!(condition(&env, "Ready"), "False NotAccepted");
        let margin = "flower_operator_cluster_quorum_margin{flower_cluster=\"orders\",namespace=\"shop\"} -1";
        assert!(env.ctx.metrics.text().contains(margin), "{reason}");

        silence(&env, &[0, 1, 2], true);
        env.edit(|spec| *spec = serde_json::to_value(sound).expect("JSON"));
        env.turn();
        env.settle().await;
        assert!(env.is("Accepted") && env.is("Ready"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_never_created_raises_no_quorum_alert() {
    for (reason, fault) in refusals().into_iter().take(3) {
        let env = TestEnv::new(fault);
        assert_eq!(env.reconcile().await, End::Refused);
        assert_eq!(condition(&env, "Accepted"), format!("False {reason}"));
        assert_eq!(condition(&env, "QuorumAtRisk"), "");
        let text = env.ctx.metrics.text();
        assert!(!text.contains("quorum_margin{"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_rejects_the_token_is_not_reported_as_lost() {
    let mut env = formed(json!({})).await;
    let secret = "v1/namespaces/shop/secrets/orders-auth";
    let known = |env: &TestEnv| {
        ["Available", "QuorumAtRisk", "Degraded"].map(|type_| condition(env, type_))
    };
    let before = known(&env);
    let follower = (0..3).find(|ordinal| Some(*ordinal) != env.leader());
    let follower = address(follower.expect("a follower"));
    env.delete(secret);
    let wait = "AuthSecretInvalid";
    for reason in ["AuthSecretMissing", wait, wait] {
        env.reconcile().await;
        assert_eq!(condition(&env, "Ready"), format!("False {reason}"));
        assert_eq!(known(&env), before);
        assert!(!env.ctx.metrics.text().contains("quorum_margin{"));
        assert!(env.api.get(secret).is_some(), "it is made again");
        // The nodes accept the token later, one by one.
        let locked = &mut env.nodes.0.lock().locked;
        match locked.is_empty() {
            true => locked.extend((0..3).map(address)),
            false => drop(locked.remove(&follower)),
        }
    }
    env.nodes.0.lock().locked.clear();
    env.settle().await;
    assert!(env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_transient_api_error_is_not_blamed_on_the_spec() {
    for code in [500, 503, 429] {
        let mut env = formed(json!({})).await;
        set(&env, &json!({ "pod": { "annotations": { "a": "1" } } }));
        respond(&env, code);
        let error = reconciliation::run(&env.ctx, &env.object().metadata).await;
        assert_eq!(error.expect_err("failed").category(), "ApiServerError");
        assert_eq!(condition(&env, "Accepted"), "True Valid", "{code}");
        assert_eq!(condition(&env, "Ready"), "False Progressing", "{code}");
        let plan = env.status().plan.expect("a plan");
        assert_eq!(plan.hold.as_deref(), Some("ApplyFailed"));
        env.settle().await;
        assert!(env.is("Ready"));
    }
}

/// The hold's reason, with the API server's message.
fn held(env: &TestEnv) -> Option<String> {
    let plan = env.status().plan.unwrap_or_default();
    plan.hold
        .filter(|_| plan.message.unwrap_or_default().contains("injected"))
}

#[tokio::test(start_paused = true)]
async fn a_refused_restart_is_reported_and_the_status_stays_current() {
    // Two disruption budgets that match the pod, and a webhook that denies the request.
    for code in [500, 403] {
        let mut env = formed(json!({})).await;
        set(&env, &json!({ "image": "registry.example/flower:2" }));
        for _ in 0..4 {
            refuse(&env, "/eviction", "POST", code);
            env.reconcile().await;
        }
        assert_eq!(held(&env).as_deref(), Some("ApplyFailed"), "{code}");
        let generation = env.object().metadata.generation;
        assert_eq!(env.status().observed_generation, generation);
        assert_eq!(condition(&env, "Ready"), "False Progressing");
        env.settle().await;
        assert_eq!(image(&env), "flower:2");
        assert!(env.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_label_blocks_nothing_else() {
    let mut env = formed(json!({})).await;
    silence(&env, &[0], false);
    env.turn();
    let leader = env.leader().expect("another leader");
    // The first request asks a silent pod to reload its certificate.
    (0..2).for_each(|_| refuse(&env, "/pods/orders-g0-0", "PATCH", 403));
    env.reconcile().await;
    assert_eq!(labelled(&env), [0, leader]);
    let reported = env.status().plan.and_then(|plan| plan.message);
    assert!(reported.is_some_and(|why| why.contains("labelling Pod orders-g0-0")));
    assert_eq!(condition(&env, "QuorumAtRisk"), "True NoFailureTolerated");
    env.reconcile().await;
    assert_eq!(labelled(&env), [leader]);
}

/// The quorum margin in the operator's metrics.
fn margin(env: &TestEnv) -> Option<String> {
    let text = env.ctx.metrics.text();
    let head = "flower_operator_cluster_quorum_margin{";
    let line = text.lines().find(|line| line.starts_with(head))?;
    line.split(' ').next_back().map(str::to_owned)
}

#[tokio::test(start_paused = true)]
async fn quorum_loss_is_reported_only_when_certain() {
    let mut env = TestEnv::new(json!({}));
    env.reconcile().await;
    assert_eq!(margin(&env), None, "there is no group yet");
    env.settle().await;
    assert_eq!(margin(&env).as_deref(), Some("1"));
    let secret = "v1/namespaces/shop/secrets/orders-auth";
    let sound = env.api.get(secret).expect("the Secret");
    let mut empty = sound.clone();
    empty["data"]["admin"] = json!("");
    env.api.put(secret, empty);
    env.reconcile().await;
    assert_eq!(margin(&env), None, "nobody can be asked");
    env.api.put(secret, sound);
    silence(&env, &[0, 1, 2], false);
    env.turn();
    env.reconcile().await;
    assert_eq!(margin(&env).as_deref(), Some("-1"));
}

/// Image of the StatefulSet, without the registry.
fn image(env: &TestEnv) -> String {
    let set = env.api.get(SET).expect("the StatefulSet");
    let image = &set["spec"]["template"]["spec"]["containers"][0]["image"];
    let image = image.as_str().expect("an image");
    image.rsplit('/').next().unwrap_or_default().to_owned()
}

#[tokio::test(start_paused = true)]
async fn an_image_removed_from_the_spec_keeps_running() {
    let named = |version: u32| json!({ "image": format!("registry.example/flower:{version}") });
    let mut env = formed(named(1)).await;
    set(&env, &named(2));
    env.settle().await;
    // An image that was specified but never rolled out does not count as running.
    for fault in [
        json!({ "paused": true }),
        json!({ "resources": { "limits": { "memory": "64Mi" } } }),
    ] {
        set(&env, &named(3));
        set(&env, &fault);
        env.reconcile().await;
        set(
            &env,
            &json!({ "image": null, "paused": false, "resources": {} }),
        );
        env.settle().await;
        assert_eq!(image(&env), "flower:2", "after {fault}");
    }
    // Nor does one that no pod has started.
    set(&env, &named(3));
    env.reconcile().await;
    assert_eq!(image(&env), "flower:3");
    set(&env, &json!({ "image": null }));
    env.settle().await;
    assert_eq!(image(&env), "flower:2");
}

#[tokio::test(start_paused = true)]
async fn an_image_that_never_ran_is_not_kept() {
    let typo = json!({ "image": "registry.example/flower:tpyo" });
    let too_small = json!({ "resources": { "limits": { "memory": "64Mi" } } });
    for lost_status in [false, true] {
        let mut env = TestEnv::new(typo.clone());
        env.unschedulable = vec![0, 1, 2];
        for _ in 0..3 {
            env.reconcile().await;
            env.turn();
        }
        assert_eq!(image(&env), "flower:tpyo");
        if lost_status {
            env.edit_all(|object| object["status"] = json!({}));
            set(&env, &too_small);
            assert_eq!(env.reconcile().await, End::Refused);
        }
        assert_eq!(env.status().image, None);
        env.unschedulable.clear();
        set(&env, &json!({ "image": null, "resources": {} }));
        env.settle().await;
        assert_eq!(image(&env), "flower:test");
        assert_eq!(env.status().image.as_deref(), Some(IMAGE));
    }
}
