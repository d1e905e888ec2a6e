//! Golden files of all manifests generated from a spec, so that changes show up in review.
//! `UPDATE_GOLDEN=1` rewrites them.

use std::{fs, path::PathBuf};

use flower_operator::controller::build::{self, Kind, Manifest, statefulset};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Service, ServiceAccount},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::support::validated;

pub(super) fn specs() -> Vec<(&'static str, Value)> {
    vec![
        ("default", json!({})),
        (
            "single",
            json!({ "replicas": 1, "storage": { "size": "1Gi", "storageClassName": "fast" } }),
        ),
        (
            "fixed-cache",
            json!({
                "resources": { "requests": { "cpu": "500m" }, "limits": { "memory": "1Gi", "cpu": 2 } },
                "cache": { "mode": "Fixed", "pageCacheBytes": "128Mi", "valueCacheBytes": "64Mi", "headroomPercent": 30 },
                "snapshot": { "afterLogBytes": "64Mi" },
                "receipts": { "retention": "1h30m" },
            }),
        ),
        (
            "pod",
            json!({
                "image": "registry.example/flower:9",
                "imagePullPolicy": "Always",
                "imagePullSecrets": [{ "name": "pull" }],
                "auth": { "secretName": "tokens" },
                "pod": {
                    "labels": { "team": "shop" },
                    "annotations": { "note": "x" },
                    "nodeSelector": { "disk": "ssd" },
                    "priorityClassName": "high",
                    "tolerations": [{ "key": "dedicated", "operator": "Exists" }],
                    "topologySpreadConstraints": [{
                        "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway",
                    }],
                    "env": [
                        { "name": "FLOWER_LOG", "value": "debug" },
                        { "name": "NODE", "valueFrom": { "fieldRef": { "fieldPath": "spec.nodeName" } } },
                    ],
                },
            }),
        ),
        (
            "service",
            json!({
                "service": { "type": "LoadBalancer", "annotations": { "example.com/internal": "true" } },
                "monitoring": { "podMonitor": true, "labels": { "release": "prometheus" } },
            }),
        ),
        ("production", production()),
    ]
}

/// The spec of the documented production example.
fn production() -> Value {
    let example = include_str!("../../../docs/operator/production.yaml");
    serde_saphyr::from_str::<Value>(example).expect("YAML")["spec"].take()
}

fn text(manifests: &[Manifest]) -> String {
    manifests
        .iter()
        .map(|manifest| {
            let yaml = flower_operator::crd::generate::to_yaml(&manifest.object).expect("YAML");
            format!("---\n{yaml}")
        })
        .collect()
}

#[test]
fn manifests_match_the_golden_files() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    for (name, spec) in specs() {
        let cluster = validated("orders", spec);
        let made = text(&build::build(&cluster, cluster.replicas, true));
        let path = folder.join(format!("{name}.yaml"));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::create_dir_all(&folder).expect("the folder");
            fs::write(&path, &made).expect("the file");
        }
        let found = fs::read_to_string(&path).unwrap_or_default();
        assert!(
            found == made,
            "{} differs: run with UPDATE_GOLDEN=1 and look at the difference",
            path.display()
        );
    }
}

#[test]
fn the_applications_variables_are_files_in_one_directory() {
    let sources =
        json!([{ "secretRef": { "name": "keys" } }, { "configMapRef": { "name": "urls" } }]);
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let app = json!({ "bundle": bundle, "envFrom": sources, "egress": { "allow": ["10.0.0.0/8", "*.svc"] } });
    let first = validated("orders", json!({ "app": app, "groups": 2 }));
    let cluster = first.each_group().last().unwrap();
    assert_eq!(cluster.app_manager(), None);
    let all = build::build(&cluster, cluster.replicas, true);
    let pod = all
        .iter()
        .find_map(|one| one.object.pointer("/spec/template/spec"))
        .unwrap();
    let named = |list: &Value, name: &str| {
        let mut items = list.as_array().unwrap().iter();
        items.find(|item| item["name"] == name).unwrap().clone()
    };
    assert_eq!(
        named(&pod["volumes"], "app-env")["projected"]["sources"],
        json!([
            { "secret": { "name": "keys", "optional": true } },
            { "configMap": { "name": "urls", "optional": true } },
        ])
    );
    let container = &pod["containers"][0];
    assert_eq!(
        named(&container["env"], "FLOWER_APP_ENV")["value"],
        named(&container["volumeMounts"], "app-env")["mountPath"]
    );
    assert_eq!(
        named(&container["env"], "FLOWER_EGRESS_ALLOW")["value"],
        "10.0.0.0/8,*.svc"
    );
    // A spec from before these fields must keep its pod template.
    for added in ["FLOWER_EGRESS_DENY", "FLOWER_EGRESS_CA_FILE", "egress-ca"] {
        assert!(!pod.to_string().contains(added), "{added}");
    }
}

#[test]
fn every_group_gets_the_deny_list_and_the_additional_cas() {
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let ca_bundle = json!({ "configMapName": "trust", "key": "root.pem" });
    let egress = json!({ "deny": ["2001:db8::/32", "*.example.org"], "caBundle": ca_bundle });
    let spec = json!({ "app": { "bundle": bundle, "egress": egress }, "groups": 2 });
    for cluster in validated("orders", spec).each_group() {
        let all = build::build(&cluster, cluster.replicas, true);
        let pod = all
            .iter()
            .find_map(|one| one.object.pointer("/spec/template/spec"))
            .unwrap();
        let named = |list: &Value, name: &str| {
            let mut items = list.as_array().unwrap().iter();
            items.find(|item| item["name"] == name).unwrap().clone()
        };
        let items = json!([{ "key": "root.pem", "path": "ca.crt" }]);
        assert_eq!(
            named(&pod["volumes"], "egress-ca")["configMap"],
            json!({ "name": "trust", "items": items, "optional": true })
        );
        let container = &pod["containers"][0];
        let mount = named(&container["volumeMounts"], "egress-ca");
        assert_eq!(
            named(&container["env"], "FLOWER_EGRESS_CA_FILE")["value"],
            format!("{}/ca.crt", mount["mountPath"].as_str().unwrap())
        );
        assert_eq!(
            named(&container["env"], "FLOWER_EGRESS_DENY")["value"],
            "2001:db8::/32,*.example.org"
        );
    }
}

#[test]
fn provider_options_become_variables_only_when_set() {
    let variables = |users: Value| {
        let cluster = validated("orders", json!({ "endUsers": users }));
        let all = build::build(&cluster, cluster.replicas, true).into_iter();
        let lists = all.filter_map(|manifest| {
            let env = manifest
                .object
                .pointer("/spec/template/spec/containers/0/env");
            env?.as_array().cloned()
        });
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let pair = |one: Value| format!("{}={}", text(&one["name"]), text(&one["value"]));
        lists.flatten().map(pair).collect::<Vec<_>>()
    };
    let mut users = json!({ "jwt": { "issuer": "i", "audience": "a", "keysSecretName": "k" } });
    let plain = variables(users.clone());
    users["clientAddressHops"] = json!(2);
    users["jwt"]["audienceClaim"] = json!("azp");
    users["jwt"]["extraAudiences"] = json!(["ios", "android"]);
    users["jwt"]["escapePartitions"] = json!(true);
    let mut added = variables(users);
    added.retain(|one| !plain.contains(one));
    let expected = [
        "FLOWER_CLIENT_ADDRESS_HOPS=2",
        "FLOWER_JWT_ESCAPE_PARTITIONS=true",
        "FLOWER_JWT_AUDIENCE_CLAIM=azp",
        "FLOWER_JWT_EXTRA_AUDIENCES=ios,android",
    ];
    assert_eq!(added, expected);
    for variable in expected {
        let name = variable.split('=').next().unwrap();
        assert!(!plain.iter().any(|one| one.starts_with(name)), "{name}");
    }
}

/// Checks that an object round-trips through its type, since parsing drops unknown fields.
fn whole<T: Serialize + DeserializeOwned>(object: &Value) {
    let typed: T = serde_json::from_value(object.clone()).expect("the type");
    let mut back = serde_json::to_value(typed).expect("JSON");
    if let Some(Value::Object(template)) = back.pointer_mut("/spec/volumeClaimTemplates/0") {
        // The type writes these; the server does not need them.
        template.remove("apiVersion");
        template.remove("kind");
    }
    let (back, object) = (sorted(&back), sorted(object));
    assert!(back == object, "{back:#}\nis not\n{object:#}");
}

fn sorted(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let mut pairs: Vec<_> = map.iter().map(|(k, v)| (k.clone(), sorted(v))).collect();
            pairs.sort_by(|a, b| a.0.cmp(&b.0));
            Value::Object(pairs.into_iter().collect())
        }
        Value::Array(items) => Value::Array(items.iter().map(sorted).collect()),
        other => other.clone(),
    }
}

#[test]
fn manifests_have_no_unknown_fields() {
    for (_, spec) in specs() {
        let cluster = validated("orders", spec);
        for manifest in build::build(&cluster, 3, false) {
            match manifest.kind {
                Kind::StatefulSet => whole::<StatefulSet>(&manifest.object),
                Kind::Service => whole::<Service>(&manifest.object),
                Kind::ServiceAccount => whole::<ServiceAccount>(&manifest.object),
                Kind::PodDisruptionBudget => whole::<PodDisruptionBudget>(&manifest.object),
                Kind::NetworkPolicy => whole::<NetworkPolicy>(&manifest.object),
                Kind::PodMonitor => {}
            }
        }
    }
}

#[test]
fn the_template_changes_only_when_a_restart_is_needed() {
    let hash = |spec| statefulset::template_hash(&validated("orders", spec));
    let base = hash(json!({}));
    for spec in [
        json!({ "groups": 4, "hibernated": true, "networkPolicy": {} }),
        json!({ "replicas": 5 }),
        json!({ "service": { "type": "NodePort" } }),
        json!({ "volumeClaims": { "whenDeleted": "Delete" } }),
        json!({ "app": { "bundle": { "configMapKeyRef": { "name": "a", "key": "b" } } } }),
        json!({ "monitoring": { "podMonitor": false } }),
    ] {
        assert_eq!(hash(spec.clone()), base, "{spec}");
    }
    for spec in [
        json!({ "image": "x:2" }),
        json!({ "resources": { "limits": { "memory": "1Gi" } } }),
        json!({ "receipts": { "retention": "1h" } }),
    ] {
        assert_ne!(hash(spec.clone()), base, "{spec}");
    }
}

#[test]
fn every_kind_that_is_built_is_read_first_and_in_order() {
    let cluster = validated("orders", json!({}));
    let read = build::names(&cluster);
    let built = build::build(&cluster, 3, true);
    for manifest in &built {
        assert!(
            read.contains(&(manifest.kind, manifest.name.clone())),
            "{manifest:?}"
        );
    }
    let order: Vec<Kind> = built.iter().map(|manifest| manifest.kind).collect();
    let mut sorted = order.clone();
    sorted.sort();
    assert_eq!(order, sorted, "pods come last");
}

/// A different hash would restart every pod when the operator is upgraded or rolled back.
#[test]
fn template_hashes_match_the_released_operator() {
    let released = [
        "5392a1fdaa744a95",
        "5392a1fdaa744a95",
        "b13a52e955b925f5",
        "a08bc66965e38ebb",
        "5392a1fdaa744a95",
    ];
    for ((name, mut spec), hash) in specs().into_iter().zip(released) {
        // A cluster that runs without TLS has this template until its next image.
        spec["disableTls"] = json!(true);
        assert_eq!(
            statefulset::template_hash(&validated("orders", spec)),
            hash,
            "{name}"
        );
    }
}
