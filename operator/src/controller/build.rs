//! Builds the manifests of a `ValidatedCluster`. Pure: the only other input is which optional kinds
//! exist, so the same spec always gives the same objects.

use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::validate::ValidatedCluster;
use crate::labels;

pub mod access;
mod containers;
pub mod monitoring;
pub(crate) mod mounts;
mod network_policy;
pub(super) mod routes;
pub mod services;
pub mod statefulset;

pub use crate::names::CONTAINER;

/// A kind that the operator applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Identity of the pods, without a token.
    ServiceAccount,
    /// Client, leader and peer Services.
    Service,
    /// Voluntary disruptions.
    PodDisruptionBudget,
    /// Scraping, when its CRD exists.
    PodMonitor,
    /// Restricts connections to the pods.
    NetworkPolicy,
    /// The pods.
    StatefulSet,
}

impl Kind {
    /// All kinds in the order in which they are applied, with the pods' dependencies first.
    pub const ALL: [Self; 6] = [
        Self::ServiceAccount,
        Self::Service,
        Self::PodDisruptionBudget,
        Self::PodMonitor,
        Self::NetworkPolicy,
        Self::StatefulSet,
    ];
    /// Group, version and kind.
    pub fn gvk(self) -> GroupVersionKind {
        let (group, version, kind) = match self {
            Self::ServiceAccount => ("", "v1", "ServiceAccount"),
            Self::Service => ("", "v1", "Service"),
            Self::PodDisruptionBudget => ("policy", "v1", "PodDisruptionBudget"),
            Self::PodMonitor => ("monitoring.coreos.com", "v1", "PodMonitor"),
            Self::NetworkPolicy => ("networking.k8s.io", "v1", "NetworkPolicy"),
            Self::StatefulSet => ("apps", "v1", "StatefulSet"),
        };
        GroupVersionKind::gvk(group, version, kind)
    }
    /// False for an optional kind that the spec has switched off.
    pub(super) fn is_wanted(self, cluster: &ValidatedCluster) -> bool {
        match self {
            Self::PodMonitor => cluster.monitoring.pod_monitor,
            Self::NetworkPolicy => cluster.network_policy.is_some(),
            _ => true,
        }
    }
    /// The resource descriptor for the dynamic client.
    pub fn resource(self) -> ApiResource {
        ApiResource::from_gvk(&self.gvk())
    }
}

/// The desired state of one object.
#[derive(Debug, Clone, PartialEq)]
pub struct Manifest {
    /// Kind.
    pub kind: Kind,
    /// Name.
    pub name: String,
    /// The whole object.
    pub object: Value,
}

/// Names of all objects that `build` may generate, so that they can be read first.
pub fn names(cluster: &ValidatedCluster) -> Vec<(Kind, String)> {
    let group = cluster.group;
    let name = &cluster.name;
    let mut all = vec![
        (Kind::Service, name.peers(group)),
        (Kind::PodDisruptionBudget, name.group(group)),
        (Kind::StatefulSet, name.group(group)),
    ];
    if cluster.groups > 1 {
        all.push((Kind::Service, name.group(group)));
    }
    if has_own_account(cluster) {
        all.push((Kind::ServiceAccount, name.service()));
    }
    if cluster.is_first_group() {
        all.extend([
            (Kind::Service, name.service()),
            (Kind::Service, name.leader_service()),
            (Kind::PodMonitor, name.service()),
            (Kind::NetworkPolicy, name.service()),
        ]);
    }
    all
}

/// An account that was generated earlier stays, because running pods may still use it.
fn has_own_account(cluster: &ValidatedCluster) -> bool {
    cluster.is_first_group() && cluster.pod.service_account_name.is_none()
}

/// Builds a group's objects, in the order in which they are applied.
pub fn build(cluster: &ValidatedCluster, replicas: u32, pod_monitors: bool) -> Vec<Manifest> {
    let mut all = vec![
        services::peers(cluster),
        access::disruption_budget(cluster),
        statefulset::statefulset(cluster, replicas),
    ];
    if cluster.groups > 1 {
        all.push(services::group(cluster));
    }
    if has_own_account(cluster) {
        all.push(access::service_account(cluster));
    }
    if cluster.is_first_group() {
        all.extend([services::client(cluster), services::leader(cluster)]);
        all.extend(network_policy::network_policy(cluster));
        if pod_monitors && cluster.monitoring.pod_monitor {
            all.push(monitoring::pod_monitor(cluster));
        }
    }
    all.sort_by_key(|one| one.kind);
    let seal = |one: Manifest| Manifest {
        object: sealed(one.object),
        ..one
    };
    all.into_iter().map(seal).collect()
}

fn manifest(
    cluster: &ValidatedCluster,
    kind: Kind,
    name: String,
    metadata: Value,
    body: Value,
) -> Manifest {
    let object = object(cluster, &kind.gvk(), &name, metadata, body);
    Manifest { kind, name, object }
}

/// Creates an object with the common metadata.
fn object(
    cluster: &ValidatedCluster,
    gvk: &GroupVersionKind,
    name: &str,
    mut metadata: Value,
    body: Value,
) -> Value {
    cluster.common.fill(&mut metadata);
    metadata["name"] = json!(name);
    metadata["namespace"] = json!(cluster.namespace);
    metadata["ownerReferences"] = json!([cluster.owner()]);
    let mut object = json!({
        "apiVersion": gvk.api_version(),
        "kind": gvk.kind,
        "metadata": metadata,
    });
    if let (Value::Object(object), Value::Object(body)) = (&mut object, body) {
        object.extend(body);
    }
    object
}

/// Annotates the manifest with its own hash. This detects a removed field, which the live object
/// still has and a subset comparison would miss.
fn sealed(mut object: Value) -> Value {
    let hash = hash(&object);
    object["metadata"]["annotations"][labels::APPLIED_HASH] = json!(hash);
    object
}

/// The first 16 hex digits of the SHA-256 of the object, with keys sorted.
pub fn hash(value: &Value) -> String {
    let mut text = String::new();
    canonical(value, &mut text);
    hex::encode(&Sha256::digest(text.as_bytes())[..8])
}

fn canonical(value: &Value, out: &mut String) {
    match value {
        Value::Object(map) => {
            let mut keys: Vec<&String> = map.keys().collect();
            keys.sort();
            out.push('{');
            for key in keys {
                out.push_str(&Value::String(key.clone()).to_string());
                out.push(':');
                canonical(&map[key], out);
                out.push(',');
            }
            out.push('}');
        }
        Value::Array(items) => {
            out.push('[');
            for item in items {
                canonical(item, out);
                out.push(',');
            }
            out.push(']');
        }
        other => out.push_str(&other.to_string()),
    }
}
