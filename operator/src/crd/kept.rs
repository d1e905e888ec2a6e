//! Spec and status fields for kept snapshots and the second backup store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::Store;

/// How many snapshots are kept beyond the recovery window. Each is the state of all groups at a
/// midnight, in UTC. Lowering a count affects only later snapshots.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, Default, PartialEq, Eq, JsonSchema)]
pub struct Keep {
    /// The number of days.
    #[serde(default)]
    #[schemars(with = "i32", range(min = 0, max = 1000))]
    pub daily: u32,
    /// The number of months whose first snapshot is kept.
    #[serde(default)]
    #[schemars(with = "i32", range(min = 0, max = 1200))]
    pub monthly: u32,
    /// The number of years whose first snapshot is kept.
    #[serde(default)]
    #[schemars(with = "i32", range(min = 0, max = 100))]
    pub yearly: u32,
}

/// A second store that receives a copy of the archive.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct BackupCopy {
    /// Where the copy is written. Its credentials need no permission to delete.
    pub store: Store,
}

/// The snapshots that are kept beyond the recovery window.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
pub struct KeptSnapshots {
    /// Their number.
    #[schemars(with = "i64", range(min = 0))]
    pub count: u64,
    /// Time of the oldest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<String>,
    /// Time of the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<String>,
    /// Why one is damaged, or could not be made or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// One group's copy in the second store.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CopyStatus {
    /// Age of the oldest write that only the first store has, rounded down to whole minutes.
    #[schemars(with = "i64", range(min = 0))]
    pub lag_seconds: u64,
    /// Snapshots that are still to be copied.
    #[schemars(with = "i64", range(min = 0))]
    pub pending_snapshots: u64,
    /// Whether a restore from the copy is possible.
    pub restorable: bool,
    /// Why copying is failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The state that a FlowerBackup pins.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
pub struct PinStatus {
    /// Its time: the value for `spec.time` of a FlowerRestore.
    pub time: String,
    /// When the pin ends, unless it is released. Absent until the state is in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}
