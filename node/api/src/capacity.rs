//! Capacity management: the node's sizing report, and the calls that the operator makes from it.

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    MemberId,
    limits::{GIB, MIB},
};

/// Default limit on outgoing snapshot transfers, in bytes per second.
pub const SNAPSHOT_BANDWIDTH_BYTES: u64 = 256 * MIB;
/// Allowed values of that limit.
pub const SNAPSHOT_BANDWIDTH: RangeInclusive<u64> = MIB..=100 * GIB;

/// A node's sizing state. A node that reports it follows its memory limit while running, and
/// supports the `catch-up`, `compact` and `tune` calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Capacity {
    /// Running JavaScript workers.
    pub workers: u32,
    /// Workers that a restart would give under the current CPU and memory limits.
    pub target_workers: u32,
    /// The memory limit that autoscaling should set; absent until the node has seen enough to say.
    pub recommended_memory_bytes: Option<u64>,
    /// Disk forecast; absent for the first half minute after a start.
    pub forecast: Option<Forecast>,
    /// Bytes of the entries in the Raft log, from `positions.purged` to `positions.lastLog`.
    pub log_bytes: u64,
    /// Limit on outgoing snapshot transfers, in bytes per second.
    pub snapshot_bandwidth_bytes: u64,
    /// Estimated time left for the snapshot that this node is sending.
    pub snapshot_seconds_left: Option<u64>,
    /// State of compaction.
    pub compaction: Compaction,
    /// Free space that a compaction needs for its second copy of the state.
    pub compaction_needs_bytes: u64,
}

/// Projected use of the data volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    /// Current growth of the used space.
    pub growth_bytes_per_day: u64,
    /// Time until mutations are refused; absent if the volume is not filling up.
    pub seconds_until_full: Option<u64>,
    /// Length of the period that was measured.
    pub measured_seconds: u64,
}

/// The encoding of records in a node's state file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StorageFormat {
    /// One entry per record. All releases read it.
    Plain,
    /// Delta-encoded blocks of records.
    Dense,
}

impl StorageFormat {
    /// The value of `FLOWER_STORAGE_FORMAT`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Dense => "dense",
        }
    }
}

/// A node's storage format, and the limits that follow its memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    /// The state file's format; absent while it is empty.
    pub storage_format: Option<StorageFormat>,
    /// Whether the file is plain, and `FLOWER_STORAGE_FORMAT` demands a dense one.
    pub conversion_pending: bool,
    /// The lowest memory limit that the node can take without a restart.
    pub min_memory_bytes: Option<u64>,
    /// The current limit on open watches.
    pub watch_limit: u64,
    /// How often memory pressure has halved the caches.
    pub cache_sheds: u64,
    /// The size of the stored keys and values after encoding, if the state file is dense.
    pub encoded_bytes: Option<u64>,
    /// The figures that decide whether a partition's copy fits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<crate::partitions::Volume>,
    /// The memory that the node needs. Absent in its first half minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_advice: Option<crate::report::memory::MemoryAdvice>,
    /// The memory account, if the node enforces one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_account: Option<crate::report::memory::AccountUsage>,
}

/// Compaction of the state file, which runs when the node starts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Compaction {
    /// The next start compacts.
    pub pending: bool,
    /// The latest attempt on this volume.
    pub last: Option<CompactionResult>,
}

/// Outcome of one compaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompactionResult {
    /// Start time, in milliseconds since 1970.
    pub at_ms: u64,
    /// The disk space of the file before.
    pub before_bytes: u64,
    /// Its disk space after.
    pub after_bytes: u64,
    /// Keys and values stored at that time.
    pub stored_bytes: u64,
    /// Why it failed. The old file is then still in use.
    pub error: Option<String>,
}

/// Schedules a compaction for the addressed node's next start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Compact {
    /// The addressed member; any other member refuses.
    pub member: MemberId,
}

/// Changes settings of the addressed node until it restarts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Tune {
    /// The addressed member; any other member refuses.
    pub member: MemberId,
    /// Limit on outgoing snapshot transfers, within [`SNAPSHOT_BANDWIDTH`].
    pub snapshot_bandwidth_bytes: u64,
}

/// Makes the addressed node fit a lower memory limit before that is applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LowerMemory {
    /// The addressed member; any other member refuses.
    pub member: MemberId,
    /// The coming limit.
    pub limit_bytes: u64,
}
