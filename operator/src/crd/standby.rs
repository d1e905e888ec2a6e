//! Spec and status fields of a standby cluster.

use flower_api::ids::{ClusterId, GroupId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The wanted state of a standby.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub enum StandbyMode {
    /// Keeps applying the source's archive, and serves nothing.
    Follow,
    /// Stops the source's writes, waits for all of them, and takes over.
    Promote,
    /// Takes over with what has been archived.
    ForcePromote,
}

/// The stage that a standby has reached.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub enum StandbyPhase {
    /// It applies the source's archive.
    #[default]
    Following,
    /// It has told the source to stop, and can still go back to following.
    Promoting,
    /// The groups' last revisions are final.
    Promoted,
}

/// The progress of a standby.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// Following, Promoting or Promoted.
    #[serde(default)]
    pub phase: StandbyPhase,
    /// ID of the source cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<ClusterId>,
    /// The source, or the latest cluster in its store that was restored in its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_source: Option<ClusterId>,
    /// Why the standby cannot list its own backup store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_store_error: Option<String>,
    /// When `groups` was read. It is updated about once a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_at: Option<String>,
    /// The groups that have caught up with the archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<StandbyGroup>,
    /// The consequences of a forced promotion that need attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The progress of one group of a standby.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyGroup {
    /// Group number.
    #[schemars(with = "i32", range(min = 0))]
    pub group: GroupId,
    /// The last revision of the source that it has.
    #[schemars(with = "i64", range(min = 0))]
    pub revision: u64,
    /// The last revision at which its checksum matched the source's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 0))]
    pub verified_revision: Option<u64>,
    /// It has every write that the source acknowledged before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The age of `time`. It reaches a minute while the source is idle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>", range(min = 0))]
    pub lag_seconds: Option<u64>,
}
