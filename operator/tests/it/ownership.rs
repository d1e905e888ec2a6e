//! Owners, labels and annotations of generated objects.

use std::sync::Arc;

use serde_json::{Value, json};

use super::support::test_env::{ROOT, SET, TestEnv, claim, pod};

const SECRET: &str = "v1/namespaces/shop/secrets/orders-auth";

fn metadata(env: &TestEnv, key: &str) -> Value {
    env.api.get(key).expect("the object")["metadata"].clone()
}

fn is_owned(env: &TestEnv, key: &str) -> bool {
    metadata(env, key)["ownerReferences"][0]["uid"] == metadata(env, ROOT)["uid"]
}

async fn single(when_deleted: &str) -> TestEnv {
    TestEnv::formed(json!({ "replicas": 1, "volumeClaims": { "whenDeleted": when_deleted } })).await
}

/// Simulates garbage collection with `--cascade=orphan`.
fn orphan(env: &TestEnv) {
    for object in env.api.0.lock().objects.values_mut() {
        if object["metadata"]["ownerReferences"][0]["kind"] == "FlowerCluster" {
            object["metadata"]["ownerReferences"] = json!([]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn orphans_are_adopted_without_a_restart() {
    for policy in ["Retain", "Delete"] {
        let mut env = single(policy).await;
        let before = (env.uids("pods"), env.status().cluster_id);
        let mut object = env.api.get(ROOT).expect("the cluster");
        object["metadata"]["uid"] = json!("another-uid");
        object["status"] = Value::Null;
        orphan(&env);
        env.delete(ROOT);
        env.api.put(ROOT, object);
        env.settle().await;
        assert!(env.is("Ready") && is_owned(&env, SET));
        assert_eq!((env.uids("pods"), env.status().cluster_id), before);
        for key in [SECRET, &claim(0)] {
            assert_eq!(is_owned(&env, key), policy == "Delete", "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_policy_before_a_deletion_applies() {
    for (first, last, orphaned, deleted) in [
        ("Retain", "Delete", false, true),
        ("Delete", "Retain", false, false),
        ("Delete", "Delete", true, false),
    ] {
        let env = single(first).await;
        assert_eq!(
            metadata(&env, ROOT)["finalizers"],
            json!(["flowerdb.dev/volume-claims"])
        );
        env.edit_all(|object| {
            object["spec"]["volumeClaims"]["whenDeleted"] = json!(last);
            object["metadata"]["deletionTimestamp"] = json!("2026-01-03T00:00:00Z");
        });
        if orphaned {
            orphan(&env);
        }
        env.reconcile().await;
        assert_eq!(metadata(&env, ROOT)["finalizers"], json!([]));
        for key in [SECRET, &claim(0)] {
            assert_eq!(is_owned(&env, key), deleted, "{first}, {last}: {key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn common_metadata_is_added_and_removed_without_a_restart() {
    let mut env = single("Retain").await;
    let pods = env.uids("pods");
    env.change(&claim(0), |claim| {
        claim["metadata"]["labels"]["backup"] = json!("daily")
    });
    for pairs in [json!({ "team": "shop" }), json!({})] {
        env.edit(|spec| {
            spec["commonLabels"] = pairs.clone();
            spec["commonAnnotations"] = pairs.clone();
        });
        env.settle().await;
        for key in [SECRET, &claim(0), &pod(0)] {
            for field in ["labels", "annotations"] {
                assert_eq!(metadata(&env, key)[field]["team"], pairs["team"], "{key}");
            }
        }
        env.api.take_log();
        env.reconcile().await;
        assert!(env.api.take_log().iter().all(|seen| seen.method == "GET"));
    }
    assert_eq!(metadata(&env, &claim(0))["labels"]["backup"], "daily");
    assert_eq!(env.uids("pods"), pods);
}

#[tokio::test(start_paused = true)]
async fn pod_monitors_get_default_labels_that_the_spec_can_override() {
    let mut env = TestEnv::new(json!({ "monitoring": { "labels": { "team": "shop" } } }));
    env.api
        .0
        .lock()
        .groups
        .push("monitoring.coreos.com/v1".to_owned());
    Arc::get_mut(&mut env.ctx)
        .expect("not shared")
        .settings
        .pod_monitor_labels = vec![
        ("release".into(), "stack".into()),
        ("team".into(), "ops".into()),
    ];
    env.reconcile().await;
    let monitor = metadata(
        &env,
        "monitoring.coreos.com/v1/namespaces/shop/podmonitors/orders",
    );
    assert_eq!(monitor["labels"]["release"], "stack");
    assert_eq!(monitor["labels"]["team"], "shop");
}

#[tokio::test(start_paused = true)]
async fn argo_cd_is_told_to_keep_the_claims_and_the_token_secret() {
    const OPTIONS: &str = "argocd.argoproj.io/sync-options";
    let mut env = TestEnv::formed(json!({})).await;
    let claim = super::support::test_env::claim(0);
    for (common, expected) in [
        (json!({}), "Prune=false,Delete=false"),
        (
            json!({ OPTIONS: "Delete=confirm" }),
            "Delete=confirm,Prune=false",
        ),
        (json!({}), "Prune=false,Delete=false"),
    ] {
        env.edit(|spec| spec["commonAnnotations"] = common);
        env.settle().await;
        for key in [claim.as_str(), "v1/namespaces/shop/secrets/orders-auth"] {
            let annotations = &env.api.get(key).unwrap()["metadata"]["annotations"];
            assert_eq!(annotations[OPTIONS], expected, "{key}");
            assert_eq!(
                annotations["argocd.argoproj.io/compare-options"],
                "IgnoreExtraneous"
            );
        }
    }
}
