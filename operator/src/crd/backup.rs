//! Spec and status fields for backups and restores, and the FlowerBackup resource. Times are in
//! RFC 3339 format.

use flower_api::ids::{ClusterId, GroupId};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::kept::{BackupCopy, CopyStatus, Keep, KeptSnapshots, PinStatus};
use super::{
    encryption::{Encryption, KeyStatus, PreviousStore},
    pod::{OBJECT_NAME_MESSAGE, OBJECT_NAME_RULE},
};

/// The location of an archive.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Store {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or `file:///PATH`
    /// within `claimName`.
    #[schemars(length(min = 1, max = 1024))]
    pub url: String,
    /// URL that replaces the provider's public endpoint. For S3, a host that starts with
    /// `{bucket}.` selects virtual-hosted addressing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub endpoint: Option<String>,
    /// S3 region; us-east-1 when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub region: Option<String>,
    /// A Secret with the credentials for the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub secret_name: Option<String>,
    /// Allows credentials from the pod's environment and the cloud's metadata service.
    #[serde(default)]
    pub workload_identity: bool,
    /// For a `file://` URL, a claim that all pods can mount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME_RULE).message(OBJECT_NAME_MESSAGE))]
    pub claim_name: Option<String>,
}

/// Backup settings.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Where backups are written. Several clusters may share a location.
    pub store: Store,
    /// Encrypts snapshots and the log. To turn it off again, also change the store's URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Up to 4 stores that FlowerRestores also read, for times before `store` was used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub previous_stores: Vec<PreviousStore>,
    /// Cron schedule of snapshots, in UTC. Changing it restarts no pod.
    #[serde(default = "Backup::default_schedule")]
    #[schemars(length(max = 128))]
    pub schedule: String,
    /// Cron schedule of restore drills, in UTC; weekly when absent. The first follows the first
    /// snapshot. Changing it restarts no pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    pub drill_schedule: Option<String>,
    /// Skips scheduled snapshots and drills, while the log is still archived. Changing it restarts
    /// no pod.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspend: bool,
    /// How far back a restore can go, from 1m to 87600h.
    #[serde(default = "Backup::default_retention")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub retention: String,
    /// Daily, monthly and yearly snapshots that outlast `retention`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// A second store that receives a copy of the archive. Flower never deletes there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<BackupCopy>,
    /// Time between log uploads, from 1s to 1m.
    #[serde(default = "Backup::default_archive_interval")]
    #[schemars(length(max = 16), regex(pattern = "^([0-9]+[hms])+$"))]
    pub archive_interval: String,
    /// A new cluster restores the archive at `store` that a cluster of its namespace and name has
    /// written. With this, it also takes one of another name. It has no effect on a cluster with
    /// data, and changing it restarts no pod.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_restore: bool,
}

impl Backup {
    fn default_schedule() -> String {
        "0 2 * * *".to_owned()
    }
    fn default_retention() -> String {
        "168h".to_owned()
    }
    fn default_archive_interval() -> String {
        "2s".to_owned()
    }
}

/// The backup that a new cluster starts from.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!(has(self.time) && has(self.revision))")
    .message("set at most one of restore.time and restore.revision"))]
pub struct Restore {
    /// Where the backup is. Only a standby's promotion writes to it.
    pub store: Store,
    /// The keys of the backup, if it is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// `status.clusterId` of the source. Required if the location holds several clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub cluster_id: Option<String>,
    /// Restores the last state at or before this RFC 3339 time, instead of the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub time: Option<String>,
    /// Restores the kept snapshot with this name: a date such as 2026-03-01, or the name of a
    /// FlowerBackup with `keepFor`. It replaces `time` and `revision`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub kept_snapshot: Option<String>,
    /// Restores the last state at or before this revision. Requires a single group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 0))]
    pub revision: Option<u64>,
    /// Makes this a standby, which keeps following the archive until it is promoted. A promotion
    /// writes to the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::standby::StandbyMode>,
    /// Lets `ForcePromote` proceed although the source has moved its backups elsewhere, or switched
    /// them off. Its writes since then are lost, and the promotion does not stop it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_moved_source: bool,
}

/// What the cluster was restored from.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// ID of the source cluster. Absent if the cluster started empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<ClusterId>,
    /// The state that each group reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<RestoredGroup>,
    /// Reasons to suspect that the cluster started with other data than was intended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The state that one group was restored to.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoredGroup {
    /// Group number.
    #[schemars(with = "i32", range(min = 0))]
    pub group: GroupId,
    /// Commit time of the last restored revision.
    pub time: String,
    /// The last restored revision of the source.
    #[schemars(with = "i64", range(min = 0))]
    pub revision: u64,
}

/// The times to which all groups can be restored.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoverableWindow {
    /// Earliest time.
    pub recoverable_from: String,
    /// Latest time, updated about once a minute.
    pub recoverable_to: String,
    /// Up to 15 windows before this one, oldest first. The times between them cannot be restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_windows: Vec<TimeRange>,
    /// The encryption keys of all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<KeyStatus>,
}

/// A range of times that can be restored.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct TimeRange {
    /// Earliest time.
    pub from: String,
    /// Latest time.
    pub to: String,
}

/// One group's archive.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// Start of the latest recoverable window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recoverable_from: Option<String>,
    /// Latest time that can be restored, updated about once a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recoverable_to: Option<String>,
    /// Up to 15 windows before that one, oldest first. The times between them cannot be restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_windows: Vec<TimeRange>,
    /// Time of the newest snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_snapshot_at: Option<String>,
    /// Time of the latest restore drill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_drill_at: Option<String>,
    /// Why that drill failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill_error: Option<String>,
    /// Its encryption keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<KeyStatus>,
    /// In group 0, the kept snapshots of all groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptSnapshots>,
    /// The copy in the second store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<CopyStatus>,
    /// Why archiving is failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A request for a snapshot of every group.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Debug, Clone, PartialEq)]
#[kube(
    group = "flowerdb.dev",
    version = "v1alpha1",
    kind = "FlowerBackup",
    namespaced,
    status = "FlowerBackupStatus",
    doc = "An on-demand snapshot of a FlowerCluster, written to the store in its spec.backup.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::duplicated_attributes, reason = "columns share a type")]
pub struct FlowerBackupSpec {
    /// A FlowerCluster in the same namespace.
    #[schemars(length(max = 40), regex(pattern = "^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("clusterName cannot change; create another FlowerBackup"))]
    pub cluster_name: String,
    /// Pins the state of all groups under this object's name, for a period such as 90d or 7y from
    /// the time of the backup. It can be added or raised later. Lowering or removing it, or deleting
    /// the object, does not end the pin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), regex(pattern = "^[1-9][0-9]*[smhdy]$"))]
    pub keep_for: Option<String>,
}

/// The phase of a FlowerBackup.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum BackupPhase {
    /// Waiting for the cluster.
    #[default]
    Pending,
    /// Snapshots are being uploaded.
    Running,
    /// Every group's snapshot is in the store.
    Completed,
    /// It failed and is not retried.
    Failed,
    /// The snapshots have left the recovery window, and no pin keeps them.
    Expired,
}

/// Progress and result of a FlowerBackup.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlowerBackupStatus {
    /// Generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready once it has completed, Stalled if it has failed, and Reconciling until then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Pending, Running, Completed, Failed or Expired.
    #[serde(default)]
    pub phase: BackupPhase,
    /// Progress, or the reason for waiting or failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The value for `spec.restore.clusterId`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// When the first upload started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// When the backup completed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<String>,
    /// The state that `keepFor` pins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<PinStatus>,
    /// The finished snapshots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupSnapshot>,
}

// `Condition` lacks `Eq`, although all its fields have it.
impl Eq for FlowerBackupStatus {}

/// One group's snapshot.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupSnapshot {
    /// Group number.
    #[schemars(with = "i32", range(min = 0))]
    pub group: GroupId,
    /// When its state was current.
    pub time: String,
    /// Its revision.
    #[schemars(with = "i64", range(min = 0))]
    pub revision: u64,
    /// Compressed size.
    #[schemars(with = "i64", range(min = 0))]
    pub bytes: u64,
}
