//! Spec fields for snapshot catch-up, volume growth and compaction.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::amount::Amount;

/// Automatic snapshot catch-up.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CatchUp {
    /// Sends a snapshot to a follower beyond either threshold, if that is clearly faster than a replay.
    /// With the default thresholds, also below them, if it is twice as fast and saves five seconds.
    pub enabled: bool,
    /// Lag threshold in log entries.
    #[schemars(with = "i64", range(min = 1))]
    pub lag_entries: u64,
    /// Lag threshold in estimated log bytes.
    pub lag_bytes: Amount,
}

impl Default for CatchUp {
    fn default() -> Self {
        Self {
            enabled: true,
            lag_entries: 10_000,
            lag_bytes: "32Mi".into(),
        }
    }
}

/// Automatic volume expansion.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoGrow {
    /// Claims are not expanded automatically beyond this size.
    pub max_size: Amount,
    /// A volume that is more than half used grows if it is forecast to fill within this many days.
    #[serde(default = "AutoGrow::default_within_days")]
    #[schemars(with = "i32", range(min = 1, max = 3650))]
    pub within_days: u32,
}

impl AutoGrow {
    fn default_within_days() -> u32 {
        7
    }
}

/// Automatic compaction of the state file.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Compaction {
    /// Compacts by rolling restart. Has no effect with one replica.
    pub enabled: bool,
    /// A file is compacted when it exceeds its stored bytes by this factor.
    #[schemars(range(min = 1))]
    pub ratio: f64,
    /// Smaller files are not compacted automatically.
    pub min_file_size: Amount,
}

// JSON cannot express NaN.
impl Eq for Compaction {}

impl Default for Compaction {
    fn default() -> Self {
        Self {
            enabled: true,
            ratio: 4.0,
            min_file_size: "64Mi".into(),
        }
    }
}
