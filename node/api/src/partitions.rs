//! Admin API for partitions and for clusters of several Raft groups.

mod canary;
mod quota;
mod restore;
mod shrink;
mod space;

use serde::{Deserialize, Serialize};

use crate::{
    admin::Preconditions,
    ids::{GroupId, PartitionId},
    report::{BuildInfo, FailedBuildInfo},
};

pub use canary::{CanaryInfo, CanaryList, InspectCanaries, MAX_CANARIES, StartCanaries};
pub use quota::{MAX_QUOTA, Quota, QuotaSet, SetQuota, TenantInfo, TenantList, Usage};
pub use restore::{
    ArchiveSearch, MAX_OMITTED_TIMERS, OfRestore, PartitionRestore, RestorePartition,
    RestorePartitionFrom, RestorePhase, RestoreReport, check_restore_id,
};
pub use shrink::{Shrink, Shrunk};
pub use space::{CopySize, SPACE_SETTING, Volume};

/// Most groups in a cluster.
pub const MAX_GROUPS: u32 = 64;
/// Most named partitions in a group.
pub const MAX_PER_GROUP: u64 = 20_000;
/// Longest partition name, in bytes.
pub const MAX_NAME_BYTES: usize = 63;

/// Response header of proxied requests: the group that serves the partition.
pub const GROUP_HEADER: &str = "flower-group";

/// Paths on the admin port. Any node of any group accepts them.
pub mod path {
    /// `GET` lists the groups; `POST` takes [`SetGroups`](super::SetGroups).
    pub const GROUPS: &str = "/v1/admin/groups";
    /// `GET` lists the partitions; `POST` takes [`Create`](super::Create).
    pub const PARTITIONS: &str = "/v1/admin/partitions";
    /// Takes [`Delete`](super::Delete).
    pub const DELETE: &str = "/v1/admin/partitions/delete";
    /// Takes [`Move`](super::Move).
    pub const MOVE: &str = "/v1/admin/partitions/move";
    /// Takes [`SetQuota`](super::SetQuota).
    pub const QUOTA: &str = "/v1/admin/partitions/quota";
    /// Takes [`RestorePartition`](super::RestorePartition).
    pub const RESTORE: &str = "/v1/admin/partitions/restore";
    /// Takes [`RestorePartitionFrom`](super::RestorePartitionFrom).
    pub const RESTORE_FROM: &str = "/v1/admin/partitions/restore/from";
    /// Takes [`OfRestore`](super::OfRestore), and returns the replaced data to the partition.
    pub const UNDO_RESTORE: &str = "/v1/admin/partitions/restore/undo";
    /// Takes [`OfRestore`](super::OfRestore), and deletes the replaced data.
    pub const DISCARD_UNDO: &str = "/v1/admin/partitions/restore/discard";
    /// Takes [`OfRestore`](super::OfRestore), and keeps a restore that has not run from running.
    pub const CANCEL_RESTORE: &str = "/v1/admin/partitions/restore/cancel";
    /// Takes [`Shrink`](super::Shrink).
    pub const SHRINK: &str = "/v1/admin/groups/shrink";
    /// Takes [`StartCanaries`](super::StartCanaries).
    pub const START_CANARIES: &str = "/v1/admin/canaries/start";
    /// Takes [`InspectCanaries`](super::InspectCanaries).
    pub const INSPECT_CANARIES: &str = "/v1/admin/canaries/inspect";
    /// Returns all canaries to the cluster's bundle. Takes no body.
    pub const STOP_CANARIES: &str = "/v1/admin/canaries/stop";
    /// Prefix of the admin routes for a single partition.
    pub const SCOPE: &str = "/v1/admin/p/";

    /// The form of an export, import, explain, jobs or deployment route for one partition.
    pub fn scoped(partition: &str, path: &str) -> String {
        format!("{SCOPE}{partition}{}", path.trim_start_matches("/v1/admin"))
    }
}

/// The prefix of a warning among the changes of a deployment.
pub const WARNING: &str = "warning: ";

/// Error codes.
pub mod code {
    /// The partition is being moved or restored. Repeat the request to wait for that.
    pub const MOVING: &str = "partition-moving";
    /// Another operation on the partition must finish first.
    pub const BUSY: &str = "partition-busy";
    /// The request contradicts the cluster's partitions or groups.
    pub const CONFLICT: &str = "partition-conflict";
    /// The move was aborted, and the partition remains in its group.
    pub const MOVE_FAILED: &str = "move-failed";
    /// Some partitions' rows do not fit the application. If `data.deployed` is false, nothing has
    /// changed; otherwise those partitions keep their previous version.
    pub const REJECTED: &str = "partitions-rejected";
    /// No node of the group responded.
    pub const GROUP_UNAVAILABLE: &str = "group-unavailable";
    /// The group is being removed, and accepts no partitions.
    pub const GROUP_CLOSED: &str = "group-closed";
    /// No restore with this id has run in the partition.
    pub const UNKNOWN_RESTORE: &str = "unknown-restore";
    /// The write would take the partition above its quota of stored bytes.
    pub const STORAGE_QUOTA: &str = "storage-quota-exceeded";
    /// The partition has used its quota of calls per second on this node.
    pub const CALL_QUOTA: &str = "call-quota-exceeded";
    /// The partition has used its quota of open watches on this node.
    pub const WATCH_QUOTA: &str = "watch-quota-exceeded";
}

/// Checks the name of a partition other than `_`.
///
/// # Errors
/// A message that states the naming rules.
pub fn check_name(name: &str) -> Result<(), String> {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let valid = name.len() <= MAX_NAME_BYTES
        && name.bytes().next().is_some_and(plain)
        && name.bytes().all(|b| plain(b) || b == b'-' || b == b'_');
    if valid {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME_BYTES + 1).collect();
    Err(format!(
        "invalid partition name {shown:?}: use 1 to {MAX_NAME_BYTES} lowercase letters, digits, \
         '-' and '_', starting with a letter or digit"
    ))
}

/// The addresses of one node, each as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// Client port.
    pub client: String,
    /// Admin port.
    pub admin: String,
}

/// The nodes of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupAddresses {
    /// The group.
    pub group: GroupId,
    /// Its nodes.
    pub nodes: Vec<NodeAddress>,
}

/// Registers groups or updates their addresses. Every group must have been bootstrapped with
/// group 0's cluster id and tokens. Idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetGroups {
    /// Precondition.
    pub fence: Preconditions,
    /// All groups, numbered from 0. Only [`Shrink`] removes a registered group.
    pub groups: Vec<GroupAddresses>,
}

/// The part of a node's report that concerns partitions and groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Partitioning {
    /// The registered groups; empty until the first [`SetGroups`].
    pub groups: Vec<GroupAddresses>,
    /// Named partitions in this node's group.
    pub partitions: u64,
    /// Those of them that are still switching to the cluster's application.
    pub deploying: u64,
    /// Those of them that rejected it and keep their previous version.
    pub failed: u64,
    /// Those of them that run a canary's bundle.
    pub canaries: u64,
    /// Whether the group is being removed, and accepts no partitions.
    pub closed: bool,
}

/// Creates a partition. Idempotent; the response is a [`Placement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Create {
    /// Its name.
    pub name: String,
    /// Its group; by default the one with the fewest partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupId>,
    /// Leaves it without an application, so that no cron schedule writes to it before an import.
    #[serde(default, rename = "forImport")]
    pub for_import: bool,
}

/// Deletes a partition and all its data. The response is its last [`Placement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delete {
    /// Its name.
    pub name: String,
    /// Must repeat the name.
    #[serde(default)]
    pub confirm: String,
}

/// Moves a partition. The response is [`code::MOVING`] until the move is complete, and then a
/// [`Placement`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Move {
    /// Its name.
    pub name: String,
    /// The destination.
    pub group: GroupId,
}

/// The location of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The partition.
    pub name: PartitionId,
    /// Its group.
    pub group: GroupId,
    /// False if the request changed nothing.
    pub changed: bool,
}

/// The state of a partition within one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    /// Serves requests.
    Active,
    /// Serves requests while it is copied to another group.
    Outgoing,
    /// Paused for the last step of a move or a restore.
    Frozen,
    /// Being copied from another group.
    Incoming,
    /// Deleted or moved away; its data is being removed.
    Removing,
}

/// One row of the partition list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionInfo {
    /// The partition.
    pub name: PartitionId,
    /// Its group.
    pub group: GroupId,
    /// Its state in that group.
    pub state: PartitionState,
    /// Hash of its active bundle.
    pub deployment: Option<String>,
    /// The backfill in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildInfo>,
    /// Why it rejected the cluster's application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_build: Option<FailedBuildInfo>,
}

/// All partitions, `_` included, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionList {
    /// The partitions of the groups that responded.
    pub partitions: Vec<PartitionInfo>,
    /// The groups that did not.
    pub unavailable: Vec<GroupId>,
}

#[cfg(test)]
mod tests {
    use super::check_name;

    #[test]
    fn names_are_safe_in_keys_and_urls() {
        for name in ["a", "0", "acme-eu_2", &"a".repeat(63)] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", "_", "-a", "A", "a/b", "a\0", "..", "é", &"a".repeat(64)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}

/// Takes the names of all partitions that FlowerPartitions declare. Applications cannot delete those.
pub const DECLARED_PATH: &str = "/v1/admin/partitions/declared";

/// A [`Placement`] with the warning that a creation can have.
#[derive(Debug, Serialize, Deserialize)]
pub struct PlacementReport {
    /// The partition and its group.
    #[serde(flatten)]
    pub placement: Placement,
    /// Present if the name belonged to a deleted partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
