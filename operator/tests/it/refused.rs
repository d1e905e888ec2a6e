//! While a spec or an object generated from it is refused, the running cluster is still maintained,
//! its status stays accurate, and no data that the user wants to keep is deleted.

use flower_operator::controller::pass::{self, End};
use serde_json::{Value, json};

use super::support::{
    IMAGE,
    world::{SET, World, address},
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

async fn formed(spec: Value) -> World {
    let mut world = World::new(spec);
    world.settle().await;
    world
}

/// Sets fields of the spec.
fn set(world: &World, fields: &Value) {
    world.edit(|spec| {
        for (field, value) in fields.as_object().expect("fields") {
            spec[field] = value.clone();
        }
    });
}

/// Fails the next StatefulSet apply with this status code.
fn answer(world: &World, code: u16) {
    refuse(world, "statefulsets", "PATCH", code);
}

/// Fails the next matching request with this status code.
fn refuse(world: &World, path: &str, method: &str, code: u16) {
    let failure = (path.to_owned(), method.to_owned(), code);
    world.api.0.lock().failures.push_back(failure);
}

fn condition(world: &World, type_: &str) -> String {
    let status = world.status();
    let found = status.conditions.iter().find(|one| one.type_ == type_);
    found.map_or_else(String::new, |one| format!("{} {}", one.status, one.reason))
}

fn silence(world: &World, ordinals: &[u32], up: bool) {
    let mut group = world.nodes.0.lock();
    for ordinal in ordinals {
        group.nodes.get_mut(&address(*ordinal)).expect("it").up = up;
    }
}

/// Pods with the label that the leader's Service selects.
fn labelled(world: &World) -> Vec<u32> {
    let leads = |ordinal: &u32| {
        let pod = format!("v1/namespaces/shop/pods/orders-g0-{ordinal}");
        let pod = world.api.get(&pod).expect("the pod");
        pod["metadata"]["labels"]["flowerdb.dev/role"] == "leader"
    };
    (0..3).filter(leads).collect()
}

/// Number of claims that would be deleted with the FlowerCluster.
fn owned(world: &World) -> usize {
    let claims = (0..3).filter(|ordinal| {
        let claim = format!("v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}");
        let claim = world.api.get(&claim).expect("the claim");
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
        let world = formed(json!({ "volumeClaims": { "whenDeleted": "Delete" } })).await;
        assert_eq!(owned(&world), 3);
        set(&world, &fault);
        for (wanted, expected) in [("Retain", 0), ("Delete", 0)] {
            if reason == "ApplyRefused" && wanted == "Delete" {
                // This spec was accepted, so its claim policy applies.
                continue;
            }
            set(
                &world,
                &json!({ "volumeClaims": { "whenDeleted": wanted } }),
            );
            answer(&world, 422);
            let ended = pass::run(&world.ctx, &world.object().metadata).await;
            assert_eq!(ended.is_err(), reason == "ApplyRefused", "{ended:?}");
            let plan = world.status().plan.expect("a plan");
            assert_eq!(plan.hold.as_deref(), Some(reason));
            assert_eq!(owned(&world), expected, "{reason}, {wanted}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_cluster_is_monitored_while_its_spec_is_refused() {
    for (reason, fault) in refusals() {
        let mut world = formed(json!({})).await;
        let sound = world.object().spec;
        set(&world, &fault);
        assert_eq!(world.pass().await, End::Refused);
        let refused = format!("False {reason}");
        assert_eq!(condition(&world, "Accepted"), refused);
        assert_eq!(condition(&world, "Available"), "True LeaderElected");
        assert_eq!(condition(&world, "Degraded"), "False AllMembersHealthy");

        silence(&world, &[0], false);
        world.turn();
        assert_eq!(world.pass().await, End::Refused);
        let leader = world.leader().expect("another leader");
        assert_eq!(labelled(&world), [leader], "{reason}");
        let quorum = condition(&world, "QuorumAtRisk");
        assert_eq!(quorum, "True NoFailureTolerated", "{reason}");

        silence(&world, &[1, 2], false);
        world.turn();
        assert_eq!(world.pass().await, End::Refused);
        assert_eq!(condition(&world, "Available"), "False NoLeader", "{reason}");
        assert_eq!(condition(&world, "QuorumAtRisk"), "True QuorumLost");
        assert_eq!(condition(&world, "Accepted"), refused);
        assert_eq!(condition(&world, "Ready"), "False NotAccepted");
        let margin = "flower_operator_cluster_quorum_margin{flower_cluster=\"orders\",namespace=\"shop\"} -1";
        assert!(world.ctx.metrics.text().contains(margin), "{reason}");

        silence(&world, &[0, 1, 2], true);
        world.edit(|spec| *spec = serde_json::to_value(sound).expect("JSON"));
        world.turn();
        world.settle().await;
        assert!(world.is("Accepted") && world.is("Ready"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_never_created_raises_no_quorum_alert() {
    for (reason, fault) in refusals().into_iter().take(3) {
        let world = World::new(fault);
        assert_eq!(world.pass().await, End::Refused);
        assert_eq!(condition(&world, "Accepted"), format!("False {reason}"));
        assert_eq!(condition(&world, "QuorumAtRisk"), "");
        let text = world.ctx.metrics.text();
        assert!(!text.contains("quorum_margin{"), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_rejects_the_token_is_not_reported_as_lost() {
    let mut world = formed(json!({})).await;
    let secret = "v1/namespaces/shop/secrets/orders-auth";
    let known = |world: &World| {
        ["Available", "QuorumAtRisk", "Degraded"].map(|type_| condition(world, type_))
    };
    let before = known(&world);
    let follower = (0..3).find(|ordinal| Some(*ordinal) != world.leader());
    let follower = address(follower.expect("a follower"));
    world.delete(secret);
    let wait = "AuthSecretInvalid";
    for reason in ["AuthSecretMissing", wait, wait] {
        world.pass().await;
        assert_eq!(condition(&world, "Ready"), format!("False {reason}"));
        assert_eq!(known(&world), before);
        assert!(!world.ctx.metrics.text().contains("quorum_margin{"));
        assert!(world.api.get(secret).is_some(), "it is made again");
        // The nodes accept the token later, one by one.
        let locked = &mut world.nodes.0.lock().locked;
        match locked.is_empty() {
            true => locked.extend((0..3).map(address)),
            false => drop(locked.remove(&follower)),
        }
    }
    world.nodes.0.lock().locked.clear();
    world.settle().await;
    assert!(world.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_transient_api_error_is_not_blamed_on_the_spec() {
    for code in [500, 503, 429] {
        let mut world = formed(json!({})).await;
        set(&world, &json!({ "pod": { "annotations": { "a": "1" } } }));
        answer(&world, code);
        let error = pass::run(&world.ctx, &world.object().metadata).await;
        assert_eq!(error.expect_err("failed").category(), "ApiServerError");
        assert_eq!(condition(&world, "Accepted"), "True Valid", "{code}");
        assert_eq!(condition(&world, "Ready"), "False Progressing", "{code}");
        let plan = world.status().plan.expect("a plan");
        assert_eq!(plan.hold.as_deref(), Some("ApplyFailed"));
        world.settle().await;
        assert!(world.is("Ready"));
    }
}

/// The hold's reason, with the API server's message.
fn held(world: &World) -> Option<String> {
    let plan = world.status().plan.unwrap_or_default();
    plan.hold
        .filter(|_| plan.message.unwrap_or_default().contains("injected"))
}

#[tokio::test(start_paused = true)]
async fn a_refused_restart_is_reported_and_the_status_stays_current() {
    // Two disruption budgets that match the pod, and a webhook that denies the request.
    for code in [500, 403] {
        let mut world = formed(json!({})).await;
        set(&world, &json!({ "image": "registry.example/flower:2" }));
        for _ in 0..4 {
            refuse(&world, "/eviction", "POST", code);
            world.pass().await;
        }
        assert_eq!(held(&world).as_deref(), Some("ApplyFailed"), "{code}");
        let generation = world.object().metadata.generation;
        assert_eq!(world.status().observed_generation, generation);
        assert_eq!(condition(&world, "Ready"), "False Progressing");
        world.settle().await;
        assert_eq!(image(&world), "flower:2");
        assert!(world.is("Ready"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_label_blocks_nothing_else() {
    let mut world = formed(json!({})).await;
    silence(&world, &[0], false);
    world.turn();
    let leader = world.leader().expect("another leader");
    refuse(&world, "/pods/orders-g0-0", "PATCH", 403);
    world.pass().await;
    assert_eq!(labelled(&world), [0, leader]);
    let reported = world.status().plan.and_then(|plan| plan.message);
    assert!(reported.is_some_and(|why| why.contains("labelling Pod orders-g0-0")));
    assert_eq!(condition(&world, "QuorumAtRisk"), "True NoFailureTolerated");
    world.pass().await;
    assert_eq!(labelled(&world), [leader]);
}

/// The quorum margin in the operator's metrics.
fn margin(world: &World) -> Option<String> {
    let text = world.ctx.metrics.text();
    let head = "flower_operator_cluster_quorum_margin{";
    let line = text.lines().find(|line| line.starts_with(head))?;
    line.split(' ').next_back().map(str::to_owned)
}

#[tokio::test(start_paused = true)]
async fn quorum_loss_is_reported_only_when_certain() {
    let mut world = World::new(json!({}));
    world.pass().await;
    assert_eq!(margin(&world), None, "there is no group yet");
    world.settle().await;
    assert_eq!(margin(&world).as_deref(), Some("1"));
    let secret = "v1/namespaces/shop/secrets/orders-auth";
    let sound = world.api.get(secret).expect("the Secret");
    let mut empty = sound.clone();
    empty["data"]["admin"] = json!("");
    world.api.put(secret, empty);
    world.pass().await;
    assert_eq!(margin(&world), None, "nobody can be asked");
    world.api.put(secret, sound);
    silence(&world, &[0, 1, 2], false);
    world.turn();
    world.pass().await;
    assert_eq!(margin(&world).as_deref(), Some("-1"));
}

/// Image of the StatefulSet, without the registry.
fn image(world: &World) -> String {
    let set = world.api.get(SET).expect("the StatefulSet");
    let image = &set["spec"]["template"]["spec"]["containers"][0]["image"];
    let image = image.as_str().expect("an image");
    image.rsplit('/').next().unwrap_or_default().to_owned()
}

#[tokio::test(start_paused = true)]
async fn an_image_removed_from_the_spec_keeps_running() {
    let named = |version: u32| json!({ "image": format!("registry.example/flower:{version}") });
    let mut world = formed(named(1)).await;
    set(&world, &named(2));
    world.settle().await;
    // An image that was specified but never rolled out does not count as running.
    for fault in [
        json!({ "paused": true }),
        json!({ "resources": { "limits": { "memory": "64Mi" } } }),
    ] {
        set(&world, &named(3));
        set(&world, &fault);
        world.pass().await;
        set(
            &world,
            &json!({ "image": null, "paused": false, "resources": {} }),
        );
        world.settle().await;
        assert_eq!(image(&world), "flower:2", "after {fault}");
    }
    // Nor does one that no pod has started.
    set(&world, &named(3));
    world.pass().await;
    assert_eq!(image(&world), "flower:3");
    set(&world, &json!({ "image": null }));
    world.settle().await;
    assert_eq!(image(&world), "flower:2");
}

#[tokio::test(start_paused = true)]
async fn an_image_that_never_ran_is_not_kept() {
    let typo = json!({ "image": "registry.example/flower:tpyo" });
    let too_small = json!({ "resources": { "limits": { "memory": "64Mi" } } });
    for lost_status in [false, true] {
        let mut world = World::new(typo.clone());
        world.unschedulable = vec![0, 1, 2];
        for _ in 0..3 {
            world.pass().await;
            world.turn();
        }
        assert_eq!(image(&world), "flower:tpyo");
        if lost_status {
            world.edit_all(|object| object["status"] = json!({}));
            set(&world, &too_small);
            assert_eq!(world.pass().await, End::Refused);
        }
        assert_eq!(world.status().image, None);
        world.unschedulable.clear();
        set(&world, &json!({ "image": null, "resources": {} }));
        world.settle().await;
        assert_eq!(image(&world), "flower:test");
        assert_eq!(world.status().image.as_deref(), Some(IMAGE));
    }
}
