//! Spec fields about data, caches, the application and access. Types and rules only.

use std::collections::BTreeMap;

use flower_api::sizing::{HEADROOM, HEADROOM_PERCENT};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    capacity::{AutoGrow, CatchUp, Compaction},
    pod::{OBJECT_NAME_MESSAGE, OBJECT_NAME_RULE},
};
use crate::amount::Amount;

/// Persistent volume of each replica.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume, from 128Mi to 1Pi. Raising it expands the claims where possible; other
    /// changes replace the members one at a time.
    #[serde(default = "Storage::default_size")]
    #[x_kube(validation = Rule::new(format!("{0}.compareTo(quantity('128Mi')) >= 0 && {0}.compareTo(quantity('1Pi')) <= 0", cel_quantity("self")))
        .message("storage.size must be between 128Mi and 1Pi; for mebibytes write Mi, as in 500Mi (500m is half a byte)"))]
    pub size: Amount,
    /// StorageClass; the cluster's default when absent. Naming another one replaces the members
    /// one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Expands claims before they fill up, and for a snapshot or restore that does not fit. Disabled when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
    /// Automatic compaction of the state file.
    #[serde(default)]
    pub compaction: Compaction,
    /// Dense converts plain state files by rolling restart. New groups are dense anyway. Plain has no
    /// effect, because no file is converted back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<flower_api::capacity::StorageFormat>,
    /// Has no effect, because every state file gets page checksums when it is opened. Changing it
    /// restarts the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksums: Option<bool>,
}

/// CEL that reads an int-or-string field as a quantity. `quantity(string(x))` would exceed the
/// API server's cost budget, because it cannot bound the result of `string()`.
fn cel_quantity(field: &str) -> String {
    format!("({field} == string({field}) ? quantity({field}) : quantity('0').add(int({field})))")
}

impl Storage {
    fn default_size() -> Amount {
        "10Gi".into()
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            size: Self::default_size(),
            storage_class_name: None,
            auto_grow: None,
            compaction: Compaction::default(),
            format: None,
            checksums: None,
        }
    }
}

/// How caches are sized.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum CacheMode {
    /// From the memory limit.
    #[default]
    Auto,
    /// As given.
    Fixed,
}

/// Cache sizing.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.mode != 'Fixed' || (has(self.pageCacheBytes) && has(self.valueCacheBytes))")
        .message("cache.mode Fixed requires cache.pageCacheBytes and cache.valueCacheBytes"),
    validation = Rule::new("self.mode != 'Auto' || (!has(self.pageCacheBytes) && !has(self.valueCacheBytes))")
        .message("cache.pageCacheBytes and cache.valueCacheBytes require cache.mode Fixed")
)]
pub struct Cache {
    /// `Auto` derives the cache sizes from the memory limit; `Fixed` uses the sizes given here.
    #[serde(default)]
    pub mode: CacheMode,
    /// Size of the database page cache. Requires mode `Fixed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub page_cache_bytes: Option<Amount>,
    /// Size of the parsed-value cache. Requires mode `Fixed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_cache_bytes: Option<Amount>,
    /// Percentage of the memory limit reserved for the kernel's file cache and usage peaks.
    #[serde(default = "Cache::default_headroom")]
    #[schemars(range(min = *HEADROOM.start(), max = *HEADROOM.end()))]
    pub headroom_percent: i32,
}

impl Cache {
    fn default_headroom() -> i32 {
        i32::from(HEADROOM_PERCENT)
    }
}

impl Default for Cache {
    fn default() -> Self {
        Self {
            mode: CacheMode::Auto,
            page_cache_bytes: None,
            value_cache_bytes: None,
            headroom_percent: Self::default_headroom(),
        }
    }
}

/// Raft log compaction and snapshot transfers.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// The log is compacted after it grows by this many bytes.
    #[serde(default = "Snapshot::default_after_log_bytes")]
    pub after_log_bytes: Amount,
    /// Limit on snapshot transfers per second, from 1Mi to 100Gi; 256Mi when absent. Changing it
    /// restarts no pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Amount>,
    /// Automatic snapshot catch-up.
    #[serde(default)]
    pub catch_up: CatchUp,
}

impl Snapshot {
    fn default_after_log_bytes() -> Amount {
        "16Mi".into()
    }
}

impl Default for Snapshot {
    fn default() -> Self {
        Self {
            after_log_bytes: Self::default_after_log_bytes(),
            bandwidth: None,
            catch_up: CatchUp::default(),
        }
    }
}

/// Receipts: the stored mutation results that make retries idempotent.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Receipts {
    /// How long a mutation's result is kept under its idempotency key, such as 24h or 1h30m.
    #[serde(default = "Receipts::default_retention")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub retention: String,
}

impl Receipts {
    fn default_retention() -> String {
        "24h".to_owned()
    }
}

impl Default for Receipts {
    fn default() -> Self {
        Self {
            retention: Self::default_retention(),
        }
    }
}

/// The application to run.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct App {
    /// Source of the bundle. Every change is deployed, and `flower deploy` is rejected while this
    /// is set.
    pub bundle: Bundle,
    /// Deploys a bundle although the rows of some partitions do not fit it. Those partitions keep
    /// their previous version. By default, such a bundle is rejected before any partition switches.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_partial: bool,
    /// Deploys a bundle whose `expires` deletes existing rows at once. By default, such a bundle is
    /// rejected. Remove it again afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_expiry: bool,
    /// Deploys a bundle that stops an unfinished migration, or adds one that would skip rows. By
    /// default, such a bundle is rejected. Remove it again afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_unmigrated: bool,
    /// Deploys a bundle at once, whatever its indexes and derived values are predicted to take. By
    /// default, a bundle waits for volumes that are growing, and one that clearly cannot fit is held.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_disk_space: bool,
    /// Secrets and ConfigMaps whose keys supply the application's `secret()` and `variable()`
    /// declarations. A change to their contents needs no restart; a change to this list does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub env_from: Vec<EnvSource>,
    /// The destinations that actions may fetch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<Egress>,
}

impl App {
    /// The private destinations that actions may fetch, separated by commas.
    pub(crate) fn egress_list(&self) -> Option<String> {
        Some(self.egress.as_ref()?.allow.join(",")).filter(|list| !list.is_empty())
    }

    /// The destinations that they must not fetch, likewise.
    pub(crate) fn deny_list(&self) -> Option<String> {
        Some(self.egress.as_ref()?.deny.join(",")).filter(|list| !list.is_empty())
    }

    /// The additional CAs that `fetch` trusts.
    pub(crate) fn ca_bundle(&self) -> Option<&CaBundle> {
        self.egress.as_ref()?.ca_bundle.as_ref()
    }
}

/// A Secret or a ConfigMap in the same namespace.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.secretRef) != has(self.configMapRef)").message("set either secretRef or configMapRef"))]
pub struct EnvSource {
    /// A Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<LocalName>,
    /// A ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_ref: Option<LocalName>,
}

/// An object in the same namespace.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
pub struct LocalName {
    /// Its name.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub name: String,
}

/// The destinations that actions may fetch. Public ones are allowed unless they are denied.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Egress {
    /// Private, loopback and link-local destinations: addresses, networks such as `10.0.0.0/8`,
    /// host names, and patterns such as `*.mail.svc.cluster.local`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255)))]
    pub allow: Vec<String>,
    /// Destinations that are refused even if they are public or allowed, in the same format.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 255)))]
    pub deny: Vec<String>,
    /// CAs that `fetch` trusts in addition to the public ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_bundle: Option<CaBundle>,
}

/// PEM certificates in a ConfigMap.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct CaBundle {
    /// A ConfigMap in the same namespace. A change to its contents needs no restart.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub config_map_name: String,
    /// The key that holds the certificates.
    #[serde(default = "CaBundle::default_key")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[-._a-zA-Z0-9]+$"))]
    pub key: String,
}

impl CaBundle {
    fn default_key() -> String {
        "ca.crt".into()
    }
}

/// Where a bundle is.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Bundle {
    /// A key of a ConfigMap in the same namespace.
    pub config_map_key_ref: ConfigMapKey,
}

/// A key of a ConfigMap in the same namespace.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConfigMapKey {
    /// Name of the ConfigMap.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub name: String,
    /// Key of the text under the ConfigMap's `data`, or of a gzip file under its `binaryData`.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Client, admin and peer tokens.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// A Secret in the same namespace with the keys `client`, `admin` and `peer`, each with one
    /// token per line. If absent, `NAME-auth` is generated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub secret_name: Option<String>,
}

/// Type of the client Service.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum ServiceType {
    /// Within the cluster.
    #[default]
    ClusterIP,
    /// A port on every node.
    NodePort,
    /// A load balancer of the cloud.
    LoadBalancer,
}

impl ServiceType {
    /// As in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// The client Service.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    /// Service type.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Service annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Prometheus integration.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Creates a PodMonitor if its CRD is installed.
    #[serde(default = "Monitoring::default_pod_monitor")]
    pub pod_monitor: bool,
    /// Labels of the PodMonitor, for a Prometheus that selects by label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

impl Monitoring {
    fn default_pod_monitor() -> bool {
        true
    }
}

impl Default for Monitoring {
    fn default() -> Self {
        Self {
            pod_monitor: Self::default_pod_monitor(),
            labels: BTreeMap::new(),
        }
    }
}

/// What becomes of volumes when the FlowerCluster is deleted.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum WhenDeleted {
    /// They stay, and a FlowerCluster of the same name adopts them.
    #[default]
    Retain,
    /// They are deleted with it.
    Delete,
}

/// Retention of volume claims.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeClaims {
    /// Whether the claims and the generated Secret are kept or deleted when the FlowerCluster is
    /// deleted. It also applies to the claims of a removed group.
    #[serde(default)]
    pub when_deleted: WhenDeleted,
}
