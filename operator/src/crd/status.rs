//! The status types of a FlowerCluster. They hold only values that rarely change. Log positions and
//! lag are metrics instead, or every database write would trigger a reconciliation.

use flower_api::ids::{ClusterId, GroupId, MemberId};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    autoscaling::ScalingStatus,
    backup::{ArchiveStatus, RecoverableWindow, RestoreStatus},
    expose::Route,
    maintenance::MaintenanceStatus,
    rollout::{AppRolloutStatus, RolloutStatus},
    security::TlsStatus,
};

/// Observed state of the cluster.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct FlowerClusterStatus {
    /// Generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Accepted, Available, Progressing, Degraded, QuorumAtRisk, StorageAtRisk,
    /// StaleSpec, AppDeployed, Archiving, BackupVerified, SnapshotsKept, BackupCopied,
    /// ReferencesResolved, CertificateValid,
    /// VolumesExpandable, MemoryAtRisk, BackupsSuspended, DeletionProtected, RouteAccepted,
    /// SidecarsHealthy, FileStoreReady, Following, BackupsAtRisk, ScalingLimited, Reconciling, Stalled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Unique ID of the database, generated at bootstrap or fork and stored on every volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// Last image that was rolled out. Used when `spec.image` is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The image rollout under `spec.rollout.image`, until it completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// The application rollout under `spec.rollout.app`, until it completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_rollout: Option<AppRolloutStatus>,
    /// The predicted growth of the stored data, until a new bundle is deployed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_growth: Option<super::growth::AppGrowthStatus>,
    /// The restarts under `spec.maintenance`, until they are complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<MaintenanceStatus>,
    /// The decisions of `spec.autoscaling`, and the removal of groups.
    #[serde(default, skip_serializing_if = "ScalingStatus::is_empty")]
    pub scaling: ScalingStatus,
    /// Number of pods in all groups.
    #[serde(default)]
    pub replicas: i32,
    /// Number of pods in the group that is furthest from `spec.replicas`, for the scale subresource.
    #[serde(default)]
    pub replicas_per_group: i32,
    /// Number of ready pods.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Capacity of the smallest bound volume claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,
    /// Forecast days until the first volume is full, as a decimal number. Absent if none is filling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub days_until_full: Option<String>,
    /// Memory limit for the highest load that the members have measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended_memory: Option<String>,
    /// The snapshot transfer in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<SnapshotStatus>,
    /// Number of OOM kills of database containers that the operator has observed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub oom_kills: i32,
    /// Selector of the pods, for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Number of Raft groups.
    #[serde(default)]
    pub group_count: i32,
    /// Names of the leaders' pods, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaders: Option<String>,
    /// Status of each Raft group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["group".into()]))]
    pub groups: Vec<GroupStatus>,
    /// Hashes of the active and the desired bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppStatus>,
    /// Memory and disk usage, rounded to 5% and updated at most once a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub footprint: Option<FootprintStatus>,
    /// The TLS stage, CA bundle and certificate expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsStatus>,
    /// The routes of `spec.expose` that may exist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposed: Vec<Route>,
    /// The times to which all groups can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<RecoverableWindow>,
    /// The source, time and revision that were restored, and warnings about other archives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// The progress of a standby, and the revisions at which it was promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::standby::StandbyStatus>,
    /// Number of groups that come from a backup. Groups added later start empty.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub restored_groups: i32,
    /// The archive and target that `spec.restore` named when the restore began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_request: Option<String>,
    /// Whether `spec.disableTls` has ever been applied. Removing it then turns TLS on at once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_was_disabled: bool,
    /// The operator's next step, or the reason it is waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<PlanStatus>,
}

impl FlowerClusterStatus {
    /// What it says of a group.
    pub fn group(&self, group: GroupId) -> Option<&GroupStatus> {
        self.groups.iter().find(|one| one.group == group)
    }

    /// … to be changed, begun when it says nothing yet.
    pub fn group_mut(&mut self, group: GroupId) -> &mut GroupStatus {
        let known = self.groups.iter().position(|one| one.group == group);
        let at = known.unwrap_or_else(|| {
            self.groups.push(GroupStatus {
                group,
                ..GroupStatus::default()
            });
            self.groups.len() - 1
        });
        &mut self.groups[at]
    }
}

/// A Raft group.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupStatus {
    /// Group number.
    #[schemars(with = "i32")]
    pub group: GroupId,
    /// The member that the group was bootstrapped from, saved before the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_member: Option<MemberId>,
    /// Whether the group has existed. If so, it is never bootstrapped again.
    #[serde(default)]
    pub bootstrapped: bool,
    /// Whether all initial replicas have joined, so that mutations are accepted.
    #[serde(default)]
    pub formed: bool,
    /// Number of recoveries with `flower recover`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub recoveries: i32,
    /// UIDs of the claims excluded by the last recovery. Each is replaced with an empty one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_up_claims: Vec<String>,
    /// The fork requested with the `flowerdb.dev/fork` annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<ForkStatus>,
    /// Name of the leader's pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Current Raft term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub term: Option<u64>,
    /// Number of voters.
    #[serde(default)]
    pub voters: i32,
    /// Whether group 0 routes requests to this group. Absent in a cluster of one group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub registered: bool,
    /// Number of named partitions.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub partitions: i32,
    /// Partitions that are still switching to the current application.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub deploying_partitions: i32,
    /// Partitions that rejected the current application and keep their previous version.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failed_partitions: i32,
    /// The next step or hold of this group. Absent in a cluster of one group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<PlanStatus>,
    /// The state of this group's backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<ArchiveStatus>,
    /// Pods and members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberStatus>,
    /// A voter that is down, until it returns or has been rebuilt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_member: Option<LostMember>,
    /// The last rebuild of a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_rebuild: Option<RebuildStatus>,
}

/// A voter that is down.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct LostMember {
    /// Its pod.
    pub pod: String,
    /// Its member ID.
    pub member: MemberId,
    /// When the operator first missed it.
    pub since: Time,
}

/// A member that was rebuilt on an empty volume.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RebuildStatus {
    /// When it became a voter.
    pub at: Time,
    /// The time from the loss of its predecessor until then.
    pub seconds: i64,
    /// The group's keys and values at that time.
    pub stored_bytes: i64,
}

fn is_zero(number: &i32) -> bool {
    *number == 0
}

/// State of a member, for people.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub enum MemberState {
    /// The pod has not started.
    Pending,
    /// It does not answer the operator.
    Unreachable,
    /// It has no cluster yet.
    Uninitialized,
    /// It is being added.
    Joining,
    /// It is in the configuration.
    Member,
    /// It was removed.
    Removed,
    /// Its data cannot be read.
    Broken,
}

/// A pod and the member that it runs.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The pod.
    pub pod: String,
    /// Member ID. A new data directory gets a new ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberId>,
    /// Leader, Follower, Learner or None.
    pub role: String,
    /// Lifecycle state of the member.
    pub state: MemberState,
    /// Whether the member is reachable and within 1,024 entries of the commit index.
    pub caught_up: bool,
    /// Flower version that the pod reported last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Time of the last observed OOM kill of this pod, in RFC 3339 format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_oom_kill: Option<String>,
}

/// Hashes of the active and the desired bundle.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppStatus {
    /// SHA-256 of the active bundle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
    /// Hash of the bundle in the ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wanted_hash: Option<String>,
    /// Up to five bundles that were active before, the latest last. Returning to one needs no canary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous_hashes: Vec<String>,
    /// Sources that have left `spec.app.envFrom`, and stay mounted while an active bundle needs them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retained_sources: Vec<String>,
}

/// Memory and disk of all replicas, rounded to 5 %.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FootprintStatus {
    /// Time of the measurement.
    pub at: Time,
    /// Short summary of resident and stored bytes.
    pub summary: String,
    /// Total resident memory of all replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resident_bytes: Option<i64>,
    /// Key and value bytes on the largest replica, summed over the groups.
    pub stored_bytes: i64,
    /// Disk space of the files of all replicas.
    pub file_bytes: i64,
    /// Disk space of the largest replica as a percentage of its stored bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_percent_of_stored: Option<i64>,
    /// Resident memory of the largest replica as a percentage of its stored bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resident_percent_of_stored: Option<i64>,
}

/// What the operator does next.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlanStatus {
    /// The next step; absent when there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Reason the operator is waiting, if it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<String>,
    /// Human-readable explanation of the hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// A fork of copied volumes, saved before any node is asked to fork.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ForkStatus {
    /// `NAMESPACE/NAME` of the FlowerCluster that requested the fork.
    pub target: String,
    /// ID of the cluster that the volumes were copied from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<ClusterId>,
    /// Ordinal of the pod whose copy becomes the new cluster.
    #[schemars(with = "i32", range(min = 0))]
    pub ordinal: u32,
    /// Member whose copy becomes the new cluster.
    pub member: MemberId,
    /// Whether the new cluster has had a leader.
    #[serde(default)]
    pub completed: bool,
}

/// A snapshot transfer.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStatus {
    /// The receiving pod.
    pub pod: String,
    /// Percentage sent, in steps of 5.
    pub percent: i32,
    /// Estimated time left when `percent` last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<i64>,
}
