//! When pods are replaced, and what admission sees of them.

use flower_operator::controller::{act::evict_pod, observe::endpoint};
use kube::Api;
use serde_json::json;

use super::support::world::{World, pod};

fn set_memory(world: &World, memory: &str) {
    world.edit(|spec| spec["resources"] = json!({ "limits": { "memory": memory } }));
}

#[tokio::test(start_paused = true)]
async fn only_a_different_value_restarts_pods() {
    let mut world = World::formed(json!({ "replicas": 1 })).await;
    for (memory, restarts) in [
        ("0.5Gi", false),
        ("536870912", false),
        ("1Gi", true),
        ("1024Mi", false),
    ] {
        let before = world.uids("pods");
        set_memory(&world, memory);
        world.settle().await;
        assert_eq!(world.uids("pods") != before, restarts, "{memory}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_until_its_replacement_would_be_admitted() {
    let quota = |limit| {
        format!(
            "exceeded quota: team, requested: limits.memory=1Gi,pods=1, used: limits.memory=512Mi,pods=1, limited: limits.memory={limit},pods=1"
        )
    };
    let mut world = World::formed(json!({ "replicas": 1 })).await;
    let before = world.uids("pods");
    set_memory(&world, "1Gi");
    for rejection in [quota("1023Mi"), "denied by a policy".to_owned()] {
        world.api.0.lock().rejection = Some(rejection.clone());
        world.run(4).await;
        assert_eq!(world.uids("pods"), before);
        assert!(world.is("Available") && world.condition("Ready").contains(&rejection));
    }
    world.api.0.lock().rejection = Some(quota("1Gi"));
    world.settle().await;
    assert_ne!(world.uids("pods"), before);
}

#[tokio::test(start_paused = true)]
async fn a_missing_pod_shows_its_admission_error() {
    let world = World::formed(json!({ "replicas": 1 })).await;
    world.api.0.lock().rejection = Some("denied".to_owned());
    world.delete(&pod(0));
    world.pass().await;
    assert_eq!(
        world.condition("Degraded"),
        "True PodRejected: pod orders-g0-0 cannot be created: denied"
    );
}

#[tokio::test(start_paused = true)]
async fn ids_can_be_set_or_omitted() {
    for ids in [
        json!({}),
        json!({ "runAsUser": 1_000_680_000, "fsGroup": 7 }),
    ] {
        let world =
            World::formed(json!({ "replicas": 1, "pod": { "securityContext": ids } })).await;
        let context = &world.api.get(&pod(0)).expect("the pod")["spec"]["securityContext"];
        assert_eq!(context["runAsNonRoot"], true);
        for id in ["runAsUser", "runAsGroup", "fsGroup"] {
            assert_eq!(context.get(id), ids.get(id));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_eviction_spares_another_pod_of_the_same_name() {
    let world = World::formed(json!({ "replicas": 1 })).await;
    let pods = Api::namespaced(world.api.client(), "shop");
    let result = evict_pod(&pods, "orders-g0-0", "an-earlier-uid").await;
    assert!(matches!(result, Err(kube::Error::Api(status)) if status.is_conflict()));
}

#[test]
fn ipv6_pod_addresses_are_bracketed() {
    assert_eq!(endpoint("fd00::7").0, "http://[fd00::7]:7702");
}
