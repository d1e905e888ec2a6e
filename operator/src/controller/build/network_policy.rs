//! The optional NetworkPolicy. It restricts ingress only. Pure.

use flower_api::ports::{ADMIN, CLIENT, PEER};
use serde_json::{Value, json};

use super::{Kind, Manifest, manifest};
use crate::{controller::validate::ValidatedCluster, labels};

pub(super) fn network_policy(cluster: &ValidatedCluster) -> Option<Manifest> {
    let policy = cluster.network_policy.as_ref()?;
    let pods = json!({ "matchLabels": labels::selector(&cluster.name) });
    let operator = json!({
        "namespaceSelector": {
            "matchLabels": { "kubernetes.io/metadata.name": cluster.operator_namespace },
        },
        "podSelector": { "matchLabels": { "app.kubernetes.io/component": "operator" } },
    });
    let clients = match &policy.clients {
        Some(peers) => json!(peers),
        None => json!([{ "podSelector": {} }]),
    };
    let mut ingress = vec![
        rule(&json!([{ "podSelector": pods }]), &[CLIENT, PEER, ADMIN]),
        rule(&json!([operator]), &[ADMIN]),
        rule(&json!(policy.admins), &[ADMIN]),
        rule(&clients, &[CLIENT]),
    ];
    // A rule without peers would admit everyone.
    ingress.retain(|rule| rule["from"] != json!([]));
    Some(manifest(
        cluster,
        Kind::NetworkPolicy,
        cluster.name.service(),
        json!({ "labels": labels::object(&cluster.name) }),
        json!({ "spec": { "podSelector": pods, "policyTypes": ["Ingress"], "ingress": ingress } }),
    ))
}

fn rule(from: &Value, ports: &[u16]) -> Value {
    let ports: Vec<Value> = ports
        .iter()
        .map(|port| json!({ "port": port, "protocol": "TCP" }))
        .collect();
    json!({ "from": from, "ports": ports })
}
