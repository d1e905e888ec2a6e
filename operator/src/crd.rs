//! The FlowerCluster resource: its spec and the rules that the API server enforces. Types only;
//! `controller::validate` adds the checks that a rule cannot express.

use std::collections::BTreeMap;

use flower_api::partitions::MAX_GROUPS;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub mod autoscaling;
pub mod backup;
pub mod capacity;
pub mod containers;
pub mod encryption;
pub mod end_users;
pub mod expose;
pub mod files;
pub mod generate;
pub mod growth;
pub mod kept;
pub mod maintenance;
pub mod partition;
pub mod pod;
pub mod rebalancing;
pub mod restore;
pub mod rollout;
pub mod security;
pub mod settings;
pub mod standby;
pub mod status;

pub use pod::{EnvVar, Pod, Resources};
pub use settings::{
    App, Auth, Bundle, Cache, CacheMode, ConfigMapKey, Egress, EnvSource, LocalName, Monitoring,
    Receipts, Service, ServiceType, Snapshot, Storage, VolumeClaims, WhenDeleted,
};
pub use status::FlowerClusterStatus;

/// API group.
pub const GROUP: &str = "flowerdb.dev";
/// Group and version, as in manifests.
pub const API_VERSION: &str = "flowerdb.dev/v1alpha1";

/// A replicated Flower database.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Debug, Clone, PartialEq)]
#[kube(
    group = "flowerdb.dev",
    version = "v1alpha1",
    kind = "FlowerCluster",
    plural = "flowerclusters",
    singular = "flowercluster",
    shortname = "flower",
    category = "all",
    namespaced,
    cel,
    status = "FlowerClusterStatus",
    derive = "PartialEq",
    doc = "A replicated Flower database: its size, its resources and the application that it runs.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicasPerGroup",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Replicas", type_ = "integer", json_path = ".status.readyReplicas"),
    printcolumn(name = "Groups", type_ = "integer", json_path = ".status.groupCount"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leaders"),
    printcolumn(
        name = "App",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"AppDeployed\")].reason"
    ),
    printcolumn(name = "Footprint", type_ = "string", json_path = ".status.footprint.summary"),
    printcolumn(name = "Storage", type_ = "string", json_path = ".status.storage"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Waits", type_ = "string", json_path = ".status.plan.hold"),
    printcolumn(
        name = "Backup",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Archiving\")].reason"
    ),
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("metadata.name may have at most 40 characters: pods and Services are named after it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS label that begins with a letter: Services are named after it")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.restore) || has(oldSelf.restore)")
    .message("restore cannot be added to an existing cluster; create a new FlowerCluster"))]
#[x_kube(validation = Rule::new("!(has(self.tls) && has(self.disableTls) && self.disableTls)")
    .message("set only one of tls and disableTls"))]
#[x_kube(validation = Rule::new("!(has(self.restore) && has(self.backup) && has(self.backup.autoRestore) && self.backup.autoRestore)")
    .message("set only one of restore and backup.autoRestore"))]
pub struct FlowerClusterSpec {
    /// Number of Raft groups, from 1 to 64. Changing it restarts no pod. Lowering it moves the
    /// partitions of the highest groups to the others first.
    #[serde(default = "defaults::groups")]
    #[schemars(with = "i32", range(min = 1, max = MAX_GROUPS))]
    pub groups: u32,

    /// Moves partitions between groups to even out disk and CPU use. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalancing: Option<rebalancing::Rebalancing>,

    /// Adapts the number of groups and the memory limit to the load. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<autoscaling::Autoscaling>,

    /// Number of voting replicas in each group: 1, 3, 5 or 7.
    #[serde(default = "defaults::replicas")]
    #[schemars(range(min = 1, max = 7))]
    #[x_kube(validation = Rule::new("self in [1, 3, 5, 7]")
        .message("replicas must be 1, 3, 5 or 7, because an even count adds no fault tolerance"))]
    pub replicas: i32,

    /// Container image of the database. Defaults to `status.image`, or to the operator's default
    /// for a new cluster, so neither upgrading the operator nor removing this field restarts pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Rollouts that are checked and rolled back. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<rollout::Rollout>,

    /// Makes every restart that is not a repair wait for a window or an approval. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<maintenance::Maintenance>,

    /// Image pull policy.
    #[serde(default)]
    pub image_pull_policy: PullPolicy,

    /// Image pull Secrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<pod::LocalReference>,

    /// Resources of the database container. The memory request and limit default to 512Mi.
    #[serde(default)]
    pub resources: Resources,

    /// Persistent volume of each replica.
    #[serde(default)]
    pub storage: Storage,

    /// Cache sizing.
    #[serde(default)]
    pub cache: Cache,

    /// Raft log compaction and snapshot transfers.
    #[serde(default)]
    pub snapshot: Snapshot,

    /// Receipts: the stored mutation results that make retries idempotent.
    #[serde(default)]
    pub receipts: Receipts,

    /// The application to deploy. If absent, deploy with `flower deploy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<App>,

    /// Client, admin and peer tokens.
    #[serde(default)]
    pub auth: Auth,

    /// The client Service.
    #[serde(default)]
    pub service: Service,

    /// Routes to the client port from outside Kubernetes. None when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<expose::Expose>,

    /// Prometheus integration.
    #[serde(default)]
    pub monitoring: Monitoring,

    /// Labels for every generated object, including pods, claims and the generated Secret.
    /// Changing them restarts no pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('flowerdb.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/component', 'app.kubernetes.io/managed-by']))")
        .message("labels under flowerdb.dev/ and app.kubernetes.io/name, instance, component and managed-by are reserved for the operator"))]
    pub common_labels: BTreeMap<String, String>,
    /// Annotations for every generated object, including pods, claims and the generated Secret.
    /// Changing them restarts no pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('flowerdb.dev/'))")
        .message("annotations under flowerdb.dev/ are reserved for the operator"))]
    pub common_annotations: BTreeMap<String, String>,
    /// Pod template settings.
    #[serde(default)]
    pub pod: Pod,

    /// Retention of volume claims.
    #[serde(default)]
    pub volume_claims: VolumeClaims,

    /// Refuses the deletion of this object. The condition DeletionProtected says whether that is
    /// enforced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,

    /// Suspends reconciliation. The status is still updated, and `volumeClaims.whenDeleted` still
    /// applies.
    #[serde(default)]
    pub paused: bool,

    /// Stops all pods and keeps their volumes.
    #[serde(default)]
    pub hibernated: bool,

    /// Requires TLS on all ports. When absent, the members and the operator use TLS, and the client
    /// port takes plaintext too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<security::Tls>,

    /// Uses no TLS at all, for a service mesh that encrypts the traffic. It excludes `tls`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disable_tls: bool,

    /// Lets end users call the functions that allow them. Changing it restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_users: Option<end_users::EndUsers>,

    /// Creates a NetworkPolicy that restricts connections to the pods. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<security::NetworkPolicy>,

    /// The store for the application's files. Disabled when absent. Changing it restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<files::Files>,

    /// Scheduled snapshots and continuous log archiving. Changing the store, the retention or the
    /// interval restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<backup::Backup>,

    /// Creates the cluster from a backup. It never affects a group that already has data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<backup::Restore>,
}

/// When an image is pulled.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum PullPolicy {
    /// At every start of a container.
    Always,
    /// When the node does not have it.
    #[default]
    IfNotPresent,
    /// Never; the node must have it.
    Never,
}

impl PullPolicy {
    /// As in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::IfNotPresent => "IfNotPresent",
            Self::Never => "Never",
        }
    }
}

mod defaults {
    pub(super) fn groups() -> u32 {
        1
    }

    pub(super) fn replicas() -> i32 {
        3
    }
}

impl Default for FlowerClusterSpec {
    fn default() -> Self {
        // One source of defaults: those that the API server fills in.
        serde_json::from_str("{}").expect("every field has a default")
    }
}
