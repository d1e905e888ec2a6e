//! The FlowerPartition resource, which declares one tenant of a FlowerCluster.

use flower_api::{
    ids::{ClusterId, GroupId},
    partitions::{MAX_GROUPS, MAX_QUOTA},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::amount::Amount;

/// A tenant's partition, with its placement and quota.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Debug, Clone, Default, PartialEq)]
#[kube(
    group = "flowerdb.dev",
    version = "v1alpha1",
    kind = "FlowerPartition",
    namespaced,
    cel,
    status = "FlowerPartitionStatus",
    doc = "One tenant of a FlowerCluster: its partition, group and quota.",
    selectable = ".spec.clusterName",
    selectable = ".spec.partitionName",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Group", type_ = "integer", json_path = ".status.group"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("has(self.spec.partitionName) || self.metadata.name.matches('^[a-z0-9][-a-z0-9]{0,62}$')")
        .message("metadata.name is not a valid partition name; use at most 63 characters and no dots, or set spec.partitionName")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.partitionName) ? has(oldSelf.partitionName) && self.partitionName == oldSelf.partitionName : !has(oldSelf.partitionName)")
    .message("partitionName cannot change; create another FlowerPartition"))]
#[allow(clippy::duplicated_attributes, reason = "columns share a type")]
pub struct FlowerPartitionSpec {
    /// A FlowerCluster in the same namespace.
    #[schemars(length(max = 40), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("clusterName cannot change; create another FlowerPartition"))]
    pub cluster_name: String,
    /// Name of the partition. Defaults to `metadata.name`. An existing partition is adopted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9][-_a-z0-9]*$"))]
    pub partition_name: Option<String>,
    /// The group that holds the partition. Changing it moves the partition. If absent, the cluster
    /// chooses, and rebalancing may move it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i32>", range(min = 0, max = MAX_GROUPS - 1))]
    pub group: Option<GroupId>,
    /// Limits of the partition. An absent one is unlimited.
    #[serde(default)]
    pub quota: PartitionQuota,
    /// Whether deleting this object keeps the partition (`Retain`) or destroys it (`Delete`).
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// Refuses the deletion of this object. The condition DeletionProtected says whether that is
    /// enforced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletion_protection: bool,
}

/// The limits of a partition.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartitionQuota {
    /// Stored bytes on one replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<Amount>,
    /// The sum of the sizes of its files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<Amount>,
    /// Calls per second on each node. Mutations count on the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 1, max = MAX_QUOTA))]
    pub calls_per_second: Option<u64>,
    /// Open watches on each node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 0, max = MAX_QUOTA))]
    pub watches: Option<u64>,
}

/// What deleting a FlowerPartition does to its partition.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum DeletionPolicy {
    /// The partition keeps its data and quota, and keeps serving.
    #[default]
    Retain,
    /// The partition and all its data are deleted.
    Delete,
}

/// The state of a declared partition.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum TenantState {
    /// The partition has not been created or adopted.
    #[default]
    Pending,
    /// It is in one group.
    Active,
    /// It is being copied to another group, and keeps serving.
    Moving,
    /// Its cluster or group does not respond.
    Unavailable,
    /// It is waiting to be deleted.
    Deleting,
}

/// Observed state of the partition.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlowerPartitionStatus {
    /// Generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, and Reconciling or Stalled while it is False; DeletionProtected with
    /// `spec.deletionProtection`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Pending, Active, Moving, Unavailable or Deleting.
    #[serde(default)]
    pub state: TenantState,
    /// ID of the database in which the partition was last seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// The group that holds the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i32>", range(min = 0))]
    pub group: Option<GroupId>,
    /// Stored bytes on one replica, updated when they change by more than 10% and 1 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 0))]
    pub stored_bytes: Option<u64>,
    /// `storedBytes` with a unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
}
