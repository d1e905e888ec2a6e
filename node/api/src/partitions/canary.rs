//! Canaries: named partitions that run a bundle before the rest of the cluster does.

use serde::{Deserialize, Serialize};

use crate::{
    admin::Preconditions,
    ids::PartitionId,
    report::{BuildInfo, FailedBuildInfo},
};

/// Most partitions in one request.
pub const MAX_CANARIES: usize = 32;

/// Deploys a bundle to some partitions. They keep it until the canaries are stopped or the
/// cluster's bundle changes. Idempotent; the response is a [`CanaryList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StartCanaries {
    /// Precondition.
    pub fence: Preconditions,
    /// The partitions.
    pub partitions: Vec<String>,
    /// One ES module.
    pub source: String,
    /// Skips the check that all partitions of the cluster would accept the bundle.
    #[serde(default)]
    pub partial: bool,
}

/// Asks for a [`CanaryList`]. The partitions need not be canaries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InspectCanaries {
    /// The partitions.
    pub partitions: Vec<String>,
}

/// A partition's bundle and error rate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CanaryInfo {
    /// The partition.
    pub name: PartitionId,
    /// Hash of the bundle that it was given as a canary.
    pub canary: Option<String>,
    /// Hash of its active bundle.
    pub deployment: Option<String>,
    /// The backfill in progress.
    pub build: Option<BuildInfo>,
    /// Why it rejected a bundle.
    pub failed_build: Option<FailedBuildInfo>,
    /// Calls, timer runs and evaluations for watches in the last minute, on all nodes of its group.
    pub calls: f64,
    /// Those of them that the application failed. Declared faults are not errors.
    pub errors: f64,
    /// Those of the calls that ran an action or an endpoint.
    #[serde(default)]
    pub actions: f64,
    /// The errors among those.
    #[serde(default)]
    pub action_errors: f64,
}

/// The requested partitions, in order.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CanaryList {
    /// One entry for each.
    pub partitions: Vec<CanaryInfo>,
}
