//! The FlowerRestore resource, which rolls one tenant back inside its running cluster.

use flower_api::{ids::ClusterId, partitions::MAX_OMITTED_TIMERS};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A restore of one partition to a time.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Debug, Clone, Default, PartialEq)]
#[kube(
    group = "flowerdb.dev",
    version = "v1alpha1",
    kind = "FlowerRestore",
    namespaced,
    status = "FlowerRestoreStatus",
    doc = "Rolls one partition of a FlowerCluster back to a time, once, and keeps the replaced data for an undo.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(
        name = "Partition",
        type_ = "string",
        json_path = ".spec.partitionName"
    ),
    printcolumn(name = "Time", type_ = "string", json_path = ".spec.time"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.clusterName == oldSelf.clusterName && self.partitionName == oldSelf.partitionName && self.time == oldSelf.time && self.withoutTimers == oldSelf.withoutTimers")
    .message("only undo and discardUndo can change; create another FlowerRestore"))]
#[x_kube(validation = Rule::new("has(self.sourceClusterId) == has(oldSelf.sourceClusterId) && (!has(self.sourceClusterId) || self.sourceClusterId == oldSelf.sourceClusterId)")
    .message("only undo and discardUndo can change; create another FlowerRestore"))]
#[x_kube(validation = Rule::new("self.undo || !oldSelf.undo")
    .message("undo cannot be taken back; create another FlowerRestore"))]
#[x_kube(validation = Rule::new("!(self.undo && self.discardUndo)")
    .message("set at most one of undo and discardUndo"))]
#[allow(clippy::duplicated_attributes, reason = "columns share a type")]
pub struct FlowerRestoreSpec {
    /// A FlowerCluster in the same namespace, with `spec.backup`.
    #[schemars(length(max = 40), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub cluster_name: String,
    /// A named partition of that cluster.
    #[schemars(length(max = 63), regex(pattern = "^[a-z0-9][-_a-z0-9]*$"))]
    pub partition_name: String,
    /// The partition gets its last state at or before this RFC 3339 time.
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub time: String,
    /// The ID of a cluster that this one was restored from, to get a state that it had after the
    /// restored point. Earlier states do not need it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub source_cluster_id: Option<String>,
    /// Timers and actions whose jobs are left out, and cron schedules whose missed run is, so that they
    /// do not repeat their damage.
    #[serde(default)]
    #[schemars(length(max = MAX_OMITTED_TIMERS), inner(length(max = 128)))]
    pub without_timers: Vec<String>,
    /// Returns to the replaced data, and drops the writes since the restore.
    #[serde(default)]
    pub undo: bool,
    /// Deletes the replaced data, which frees its disk space.
    #[serde(default)]
    pub discard_undo: bool,
}

/// The phase of a FlowerRestore.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum RestoreStage {
    /// Waiting for the cluster or the partition.
    #[default]
    Pending,
    /// The backup is being read. The partition serves its current data.
    Preparing,
    /// The partition is paused while its data is exchanged, and then switches to the cluster's application.
    Swapping,
    /// The partition has the restored data.
    Completed,
    /// The partition is paused while it gets the replaced data back.
    Undoing,
    /// The partition has the replaced data again.
    Undone,
    /// `undo` was set before it ran.
    Cancelled,
    /// It changed nothing and is not retried.
    Failed,
}

/// Progress and result of a FlowerRestore.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlowerRestoreStatus {
    /// Generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, and Reconciling or Stalled while it is False.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Pending, Preparing, Swapping, Completed, Undoing, Undone, Cancelled or Failed.
    #[serde(default)]
    pub phase: RestoreStage,
    /// Progress, the result, or the reason for waiting or failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// ID of the database in which the restore began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// Whether the replaced data is kept. A later restore of the partition drops it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undoable: bool,
    /// Consequences that need attention, such as overdue jobs, or a partition that cannot switch to the
    /// cluster's application.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
