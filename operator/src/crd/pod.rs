//! Spec fields for the pod template. Types and rules only; the larger types come from the
//! Kubernetes API.

use std::{collections::BTreeMap, ops::RangeInclusive};

use k8s_openapi::api::core::v1 as core;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::containers::{Container, Volume, VolumeMount};
use crate::amount::Amount;

/// What the API server takes as an object's name. The operator asks for objects by these names,
/// so that anything else (a slash, say) would ask for something else.
pub const OBJECT_NAME_RULE: &str = "self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')";
/// What the rule says of another.
pub const OBJECT_NAME_MESSAGE: &str =
    "must be a valid object name: lowercase letters, digits, '-' and '.'";

/// Whether the rule above holds.
pub fn is_object_name(name: &str) -> bool {
    let end = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (1..=253).contains(&name.len())
        && name.starts_with(end)
        && name.ends_with(end)
        && name.chars().all(|c| end(c) || c == '-' || c == '.')
}

/// A name of an object in the same namespace.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
pub struct LocalReference {
    /// Name of the object.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub name: String,
}

/// Resources of a container.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// Resource requests, as in a Pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::amount::resource_list")]
    pub requests: BTreeMap<String, Amount>,
    /// Resource limits, as in a Pod. The database sizes its caches from its `memory`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::amount::resource_list")]
    pub limits: BTreeMap<String, Amount>,
}

/// An environment variable of a container.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EnvVar {
    /// Name of the variable.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Value of the variable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32768))]
    pub value: Option<String>,
    /// Source of the value, as an alternative to `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<core::EnvVarSource>,
}

/// Pod template settings.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Pod {
    /// Additional pod labels. Changing them restarts the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('flowerdb.dev/') && !key.startsWith('app.kubernetes.io/'))")
        .message("labels under flowerdb.dev/ and app.kubernetes.io/ are reserved for the operator"))]
    pub labels: BTreeMap<String, String>,
    /// Additional pod annotations. Changing them restarts the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('flowerdb.dev/'))")
        .message("annotations under flowerdb.dev/ are reserved for the operator"))]
    pub annotations: BTreeMap<String, String>,
    /// Affinity. It adds to the operator's, by which the pods of a group prefer different nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<core::Affinity>,
    /// Tolerations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<core::Toleration>,
    /// Labels of the nodes that may run the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Topology spread constraints. By default, pods prefer different zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub topology_spread_constraints: Vec<core::TopologySpreadConstraint>,
    /// User and group IDs of the pods. If absent, all three are 65532. If present, only the
    /// listed IDs are set: use `{}` where the platform assigns them, as OpenShift does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<SecurityContext>,
    /// Priority class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// An existing ServiceAccount for the pods. If absent, the operator creates one with the
    /// cluster's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub service_account_name: Option<String>,
    /// Additional environment variables, such as `FLOWER_LOG`. Variables that the operator manages
    /// are rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.all(one, !(one.name in ['POD_NAME', 'FLOWER_DATA', 'FLOWER_NAME', 'FLOWER_GROUP', 'FLOWER_ADVERTISE', 'FLOWER_AUTH_DIR', 'FLOWER_CACHE_MODE', 'FLOWER_PAGE_CACHE_BYTES', 'FLOWER_VALUE_CACHE_BYTES', 'FLOWER_HEADROOM_PERCENT', 'FLOWER_SNAPSHOT_AFTER_LOG_BYTES', 'FLOWER_RECEIPT_RETENTION_MS', 'FLOWER_LOG_FORMAT', 'FLOWER_STOP_GRACE_MS', 'FLOWER_LISTEN', 'FLOWER_CLIENT_PORT', 'FLOWER_PEER_PORT', 'FLOWER_ADMIN_PORT', 'FLOWER_MEMORY_LIMIT_BYTES']))")
        .message("pod.env contains a variable that is reserved for the operator; see the FlowerCluster reference"))]
    pub env: Vec<EnvVar>,
    /// Containers that run to completion, in order, before the sidecars and the database start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub init_containers: Vec<Container>,
    /// Containers that start before the database and stop after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub sidecars: Vec<Container>,
    /// Additional volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volumes: Vec<Volume>,
    /// Mounts of `volumes` in the database container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volume_mounts: Vec<VolumeMount>,
    /// How long a stopping pod keeps serving after it has left its Services, from 5 to 50; 5 when
    /// absent. The termination grace period is 55 seconds longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i32>", range(min = *STOP_DELAY_SECONDS.start(), max = *STOP_DELAY_SECONDS.end()))]
    pub stop_delay_seconds: Option<u32>,
}

/// The values of `stopDelaySeconds`. The lowest is the default, and `flower prepare-stop` gives up
/// after a minute.
pub(crate) const STOP_DELAY_SECONDS: RangeInclusive<u32> = 5..=50;

impl Pod {
    /// The init containers and then the sidecars, each with the name of its field.
    pub(crate) fn containers(&self) -> impl Iterator<Item = (&'static str, &Container)> {
        let first = self
            .init_containers
            .iter()
            .map(|one| ("initContainers", one));
        first.chain(self.sidecars.iter().map(|one| ("sidecars", one)))
    }
}

/// Variables that the operator sets, or whose defaults its Services, probes and sizes rely on;
/// the CEL rule above names the same.
pub const OPERATOR_ENV: [&str; 19] = [
    "POD_NAME",
    "FLOWER_DATA",
    "FLOWER_NAME",
    "FLOWER_GROUP",
    "FLOWER_ADVERTISE",
    "FLOWER_AUTH_DIR",
    "FLOWER_CACHE_MODE",
    "FLOWER_PAGE_CACHE_BYTES",
    "FLOWER_VALUE_CACHE_BYTES",
    "FLOWER_HEADROOM_PERCENT",
    "FLOWER_SNAPSHOT_AFTER_LOG_BYTES",
    "FLOWER_RECEIPT_RETENTION_MS",
    "FLOWER_LOG_FORMAT",
    "FLOWER_STOP_GRACE_MS",
    "FLOWER_LISTEN",
    "FLOWER_CLIENT_PORT",
    "FLOWER_PEER_PORT",
    "FLOWER_ADMIN_PORT",
    "FLOWER_MEMORY_LIMIT_BYTES",
];

/// User and group IDs of the pods.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecurityContext {
    /// User ID of the process. Must not be root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub run_as_user: Option<i32>,
    /// Primary group ID of the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub run_as_group: Option<i32>,
    /// Group that owns the data volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub fs_group: Option<i32>,
}
