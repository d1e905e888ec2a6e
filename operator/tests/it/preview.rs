//! The predictions of `kubectl flower plan`, compared with what the operator then does.

use flower_operator::controller::preview::{
    self,
    EffectKind::{self, *},
};
use flower_operator::crd::restore::FlowerRestore;
use serde_json::{Value, json};

use super::support::{flower_cluster, test_env::TestEnv};

fn kinds(effects: Vec<preview::Effect>) -> Vec<EffectKind> {
    effects.into_iter().map(|effect| effect.kind).collect()
}

#[tokio::test(start_paused = true)]
async fn pods_are_replaced_only_if_that_was_predicted() {
    let memory = |limit| json!({ "limits": { "memory": limit } });
    for (field, value, expected) in [
        (
            "image",
            json!("registry.example/flower:2"),
            vec![Restart, Info],
        ),
        ("resources", memory("1Gi"), vec![Info]),
        ("resources", memory("0.5Gi"), vec![]),
        ("resources", memory("384Mi"), vec![Info]),
        ("resources", memory("250Mi"), vec![Restart]),
        ("resources", memory("1Mi"), vec![Refused]),
        ("commonLabels", json!({ "team": "shop" }), vec![]),
        ("storage", json!({ "size": "20Gi" }), vec![Info]),
        ("storage", json!({ "size": "5Gi" }), vec![Move]),
        ("hibernated", json!(true), vec![Disruption]),
        ("auth", json!({ "secretName": "other" }), vec![Refused]),
    ] {
        let mut env = TestEnv::sizable(json!({})).await;
        let min_memory_bytes = Some(252 << 20);
        let resources = Some(flower_api::capacity::Resources {
            min_memory_bytes,
            ..Default::default()
        });
        (0..3).for_each(|at| env.node(at, |node| node.resources = resources));
        let (live, pods) = (env.object(), env.uids("pods"));
        env.edit(|spec| spec[field] = value.clone());
        let predicted = kinds(preview::cluster(Some(&live), &env.object()));
        assert_eq!(predicted, expected, "{field}: {value}");
        if expected == [Refused] {
            env.run(2).await;
        } else {
            env.settle().await;
        }
        assert_eq!(env.is("Accepted"), expected != [Refused], "{value}");
        let replaced = matches!(expected[..], [Restart | Move | Disruption, ..]);
        assert_eq!(env.uids("pods") != pods, replaced, "{field}: {value}");
    }
}

#[test]
fn less_protection_is_reported() {
    let backup = json!({ "store": { "url": "s3://bucket/shop", "workloadIdentity": true } });
    let cases = [
        (json!({}), json!({ "replicas": 1 }), vec![DataAtRisk; 2]),
        (
            json!({ "backup": backup }),
            json!({}),
            vec![DataAtRisk, Restart],
        ),
        (
            json!({}),
            json!({ "volumeClaims": { "whenDeleted": "Delete" } }),
            vec![DataAtRisk],
        ),
        (json!({ "groups": 3 }), json!({ "groups": 2 }), vec![Move]),
        (json!({}), json!({ "tls": {} }), vec![Disruption]),
        (
            json!({ "replicas": 1 }),
            json!({ "replicas": 1, "image": "b" }),
            vec![Disruption, Restart, Info],
        ),
    ];
    for (old, new, expected) in cases {
        let (live, wanted) = (flower_cluster("db", old), flower_cluster("db", new.clone()));
        assert_eq!(
            kinds(preview::cluster(Some(&live), &wanted)),
            expected,
            "{new}"
        );
    }
}

#[test]
fn a_single_pod_is_named_in_the_singular() {
    let live = flower_cluster("db", json!({ "replicas": 1 }));
    let wanted = flower_cluster("db", json!({ "replicas": 1, "image": "b" }));
    let effects = preview::cluster(Some(&live), &wanted);
    assert_eq!(effects[1].message, "restarts 1 pod");
    let effects = preview::cluster(None, &wanted);
    let is_creation =
        |one: &preview::Effect| one.message.starts_with("creates 1 pod with a volume");
    assert!(effects.iter().any(is_creation), "{effects:?}");
}

#[test]
fn a_partition_change_shows_moves_and_full_quotas() {
    let partition = |mut spec: Value| {
        spec["clusterName"] = json!("db");
        let status = json!({ "group": 0, "storedBytes": 2048 });
        serde_json::from_value(
            json!({ "metadata": { "name": "acme" }, "spec": spec, "status": status }),
        )
        .unwrap()
    };
    for (spec, expected) in [
        (
            json!({ "group": 0, "quota": { "storedBytes": "3Ki" } }),
            vec![],
        ),
        (json!({ "group": 1 }), vec![Move]),
        (
            json!({ "quota": { "storedBytes": "1Ki" } }),
            vec![Disruption],
        ),
        (json!({ "quota": { "storedBytes": "500m" } }), vec![Refused]),
        (json!({ "quota": { "fileBytes": "9Pi" } }), vec![Refused]),
        (json!({ "deletionPolicy": "Delete" }), vec![DataAtRisk]),
    ] {
        let effects = preview::partition(Some(&partition(json!({}))), &partition(spec));
        assert_eq!(kinds(effects), expected);
    }
}

#[test]
fn a_restore_and_its_undo_put_data_at_risk() {
    let restore = |field: &str| {
        let spec = json!({ "clusterName": "db", "partitionName": "acme", "time": "2026-03-01T09:30:00Z", field: true });
        serde_json::from_value(json!({ "metadata": { "name": "oops" }, "spec": spec })).unwrap()
    };
    let plain: FlowerRestore = restore("other");
    let superseded = FlowerRestore {
        status: serde_json::from_value(json!({ "phase": "Completed" })).unwrap(),
        ..plain.clone()
    };
    for (live, field, expected) in [
        (None, "other", vec![DataAtRisk, Disruption]),
        (Some(&plain), "other", vec![]),
        (Some(&plain), "undo", vec![DataAtRisk, Disruption]),
        (Some(&superseded), "undo", vec![Refused]),
        (Some(&plain), "discardUndo", vec![DataAtRisk]),
    ] {
        assert_eq!(
            kinds(preview::restore(live, &restore(field))),
            expected,
            "{field}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_live_objects_show_what_is_still_pending() {
    let spec = json!({ "maintenance": { "requireApproval": true }, "rollout": { "image": {} } });
    let mut env = TestEnv::sizable(spec).await;
    let messages = |env: &TestEnv| {
        let children = Vec::from_iter(env.api.0.lock().objects.values().cloned());
        let (object, now) = (env.object(), (env.ctx.now)());
        let effects = preview::observed_cluster(Some(&object), &object, Some(&children), now);
        Vec::from_iter(effects.into_iter().map(|effect| effect.message))
    };
    assert_eq!(messages(&env), [""; 0]);
    env.edit(|spec| spec["image"] = json!("b"));
    env.run(3).await;
    let expected = [
        "restarts 3 pods, one at a time in each group, the leader last",
        "checks image b in group 0 first",
        "the restarts wait for approval",
    ];
    assert_eq!(messages(&env), expected);
    env.edit(|spec| {
        spec["image"].take();
        spec["storage"] = json!({ "size": "20Gi", "storageClassName": "absent" });
    });
    assert!(messages(&env)[0].contains("the StorageClass does not exist"));
}

#[tokio::test]
async fn a_partition_that_names_a_group_blocks_its_removal() {
    let object = |groups: u32| {
        let env = TestEnv::new(json!({ "groups": groups }));
        env.object()
    };
    for (cluster, group, is_refused) in [
        ("orders", 1, true),
        ("orders", 0, false),
        ("other", 1, false),
    ] {
        let spec = json!({ "clusterName": cluster, "group": group });
        let children =
            [json!({ "kind": "FlowerPartition", "metadata": { "name": "acme" }, "spec": spec })];
        let now = k8s_openapi::jiff::Timestamp::UNIX_EPOCH;
        let effects = preview::observed_cluster(Some(&object(2)), &object(1), Some(&children), now);
        assert_eq!(
            effects
                .iter()
                .any(|one| one.message.contains("FlowerPartition acme names group")),
            is_refused
        );
    }
}
