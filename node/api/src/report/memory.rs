//! A node's estimate of the memory that it needs, as part of its report.

use serde::{Deserialize, Serialize};

/// The limits for which a node predicts disk reads, in percent of its own.
pub const CURVE_PERCENTS: [u64; 8] = [25, 50, 75, 100, 150, 200, 300, 400];
/// Less memory is recommended only after this long, which outlasts a quiet weekend.
pub const SETTLED_SECONDS: u64 = 3 * 86_400;

/// Whether a recommendation of `from` bytes should fall to `to`. Small savings are not worth a resize.
pub fn is_worth_lowering(from: u64, to: u64) -> bool {
    to <= from / 5 * 4
}

/// What a node has learned about its memory. Limits are values for the container's hard limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MemoryAdvice {
    /// The estimate for the last minutes.
    pub recent: Estimate,
    /// The estimate with the highest need of the last week.
    pub peak: Estimate,
    /// The time since `peak`.
    pub peak_age_seconds: u64,
    /// The time since the start, or since the last estimate that was not conclusive.
    pub observed_seconds: u64,
    /// What the node has waited for in the last minutes.
    pub waits: Waits,
}

impl MemoryAdvice {
    /// Whether the node has seen enough to recommend less memory.
    pub fn is_settled(&self) -> bool {
        self.observed_seconds >= SETTLED_SECONDS
    }

    /// The limit to set. It is the present one unless there is a reason to change it.
    pub fn recommended_bytes(&self) -> u64 {
        let limit = self.recent.limit_bytes;
        let needed = self.peak.needed_bytes;
        match self.is_settled() && is_worth_lowering(limit, needed) {
            true => needed,
            false => needed.max(limit),
        }
    }
}

/// The memory that one load needs. A read is one page of 4 KiB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Estimate {
    /// The limit under which the load ran.
    pub limit_bytes: u64,
    /// The smallest limit that holds the work and, if the basis is conclusive, meets the goal.
    pub needed_bytes: u64,
    /// What decides that limit.
    pub basis: Basis,
    /// The peak demand outside the caches, including refused work.
    pub work_bytes: u64,
    /// Queries and applied mutations.
    pub calls_per_second: u64,
    /// The most disk reads that calls should cause.
    pub goal_reads_per_second: u64,
    /// The disk reads that they did cause.
    pub measured_reads_per_second: u64,
    /// The prediction for each of [`CURVE_PERCENTS`].
    pub curve: [CurvePoint; CURVE_PERCENTS.len()],
}

/// The predicted disk reads under one limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CurvePoint {
    /// The limit.
    pub limit_bytes: u64,
    /// Absent if the node's settings do not fit in the limit.
    pub reads_per_second: Option<u64>,
}

/// What decides the memory that a node needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Basis {
    /// The least that its settings allow is enough.
    Settings,
    /// Connections, watches, actions and other work.
    Work,
    /// The pages that calls read repeatedly.
    Reads,
    /// Even four times the limit would not halve the disk reads.
    OutOfReach,
    /// Calls read too many pages for the first time to tell how often they return to them.
    #[default]
    #[serde(other)]
    NotEnoughData,
}

impl Basis {
    /// Whether the estimate includes the cache that the load needs.
    pub fn is_conclusive(self) -> bool {
        matches!(self, Self::Settings | Self::Work | Self::Reads)
    }
}

/// Shares of time, in thousandths. Those that the kernel does not report are absent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Waits {
    /// Calls waited for disk reads. It is a sum over threads, and can exceed 1,000.
    pub disk_read_permille: u64,
    /// The CPU limit stopped the node in this share of the scheduler's periods.
    pub throttled_permille: Option<u64>,
    /// Some thread waited for a CPU.
    pub cpu_pressure_permille: Option<u64>,
    /// Some thread waited for memory.
    pub memory_pressure_permille: Option<u64>,
    /// Some thread waited for I/O.
    pub io_pressure_permille: Option<u64>,
    /// Whether the pressure is that of the whole host, as under cgroup v1.
    pub host_wide: bool,
}

/// How full the memory account is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccountUsage {
    /// The usage up to which any work is admitted.
    pub budget_bytes: u64,
    /// Reservations, caches and other measured memory.
    pub used_bytes: u64,
    /// The reservations alone.
    pub reserved_bytes: u64,
}
