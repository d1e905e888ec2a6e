//! When pods are replaced, and what admission sees of them.

use flower_operator::controller::{execute::act::evict_pod, observe::endpoint};
use kube::Api;
use serde_json::json;

use super::support::test_env::{TestEnv, pod};

fn set_memory(env: &TestEnv, memory: &str) {
    env.edit(|spec| spec["resources"] = json!({ "limits": { "memory": memory } }));
}

#[tokio::test(start_paused = true)]
async fn only_a_different_value_restarts_pods() {
    let mut env = TestEnv::formed(json!({ "replicas": 1 })).await;
    for (memory, restarts) in [
        ("0.5Gi", false),
        ("536870912", false),
        ("1Gi", true),
        ("1024Mi", false),
    ] {
        let before = env.uids("pods");
        set_memory(&env, memory);
        env.settle().await;
        assert_eq!(env.uids("pods") != before, restarts, "{memory}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_until_its_replacement_would_be_admitted() {
    let quota = |limit| {
        format!(
            "exceeded quota: team, requested: limits.memory=1Gi,pods=1, used: limits.memory=512Mi,pods=1, limited: limits.memory={limit},pods=1"
        )
    };
    let mut env = TestEnv::formed(json!({ "replicas": 1 })).await;
    let before = env.uids("pods");
    set_memory(&env, "1Gi");
    for rejection in [quota("1023Mi"), "denied by a policy".to_owned()] {
        env.api.0.lock().rejection = Some(rejection.clone());
        env.run(4).await;
        assert_eq!(env.uids("pods"), before);
        assert!(env.is("Available") && env.condition("Ready").contains(&rejection));
    }
    env.api.0.lock().rejection = Some(quota("1Gi"));
    env.settle().await;
    assert_ne!(env.uids("pods"), before);
}

#[tokio::test(start_paused = true)]
async fn a_missing_pod_shows_its_admission_error() {
    let env = TestEnv::formed(json!({ "replicas": 1 })).await;
    env.api.0.lock().rejection = Some("denied".to_owned());
    env.delete(&pod(0));
    env.reconcile().await;
    assert_eq!(
        env.condition("Degraded"),
        "True PodRejected: pod orders-g0-0 cannot be created: denied"
    );
}

#[tokio::test(start_paused = true)]
async fn ids_can_be_set_or_omitted() {
    for ids in [
        json!({}),
        json!({ "runAsUser": 1_000_680_000, "fsGroup": 7 }),
    ] {
        let env =
            TestEnv::formed(json!({ "replicas": 1, "pod": { "securityContext": ids } })).await;
        let context = &env.api.get(&pod(0)).expect("the pod")["spec"]["securityContext"];
        assert_eq!(context["runAsNonRoot"], true);
        for id in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert_eq!(context.get(id), ids.get(id));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_eviction_spares_another_pod_of_the_same_name() {
    let env = TestEnv::formed(json!({ "replicas": 1 })).await;
    let pods = Api::namespaced(env.api.client(), "shop");
    let result = evict_pod(&pods, "orders-g0-0", "an-earlier-uid").await;
    assert!(matches!(result, Err(kube::Error::Api(status)) if status.is_conflict()));
}

#[test]
fn ipv6_pod_addresses_are_bracketed() {
    assert_eq!(endpoint("fd00::7").0, "http://[fd00::7]:7702");
}

#[tokio::test(start_paused = true)]
async fn a_node_pool_keeps_the_spreading_and_an_unscraped_cluster_says_so() {
    let pool = json!({ "key": "pool", "operator": "In", "values": ["db"] });
    let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [pool] }] });
    let nodes = json!({ "requiredDuringSchedulingIgnoredDuringExecution": required });
    let spec = json!({ "pod": { "affinity": { "nodeAffinity": nodes } } });
    let mut env = super::support::test_env::TestEnv::formed(spec).await;
    let plain = super::support::test_env::TestEnv::formed(json!({})).await;
    let mut expected = plain.template()["spec"]["affinity"].take();
    expected["nodeAffinity"] = nodes;
    assert_eq!(env.template()["spec"]["affinity"], expected);

    *env.ctx.pod_monitors.lock() = Some((std::time::Instant::now(), true));
    for (scraped, reason) in [(false, "NotScraped"), (true, "Scraped")] {
        env.nodes.0.lock().scraped = Some(scraped);
        env.settle().await;
        let conditions = env.status().conditions;
        assert!(env.is("Ready") && conditions.iter().any(|one| one.reason == reason));
    }
}
