//! Staged deployments and rollbacks.

use serde::{Deserialize, Serialize};

use crate::{
    Revision,
    report::{BuildInfo, FailedBuildInfo},
};

/// Admin routes.
pub mod path {
    /// GET: [`Deployments`](super::Deployments).
    pub const DEPLOYMENTS: &str = "/v1/admin/deployments";
    /// POST [`Stage`](super::Stage): [`Deployed`](crate::admin::Deployed).
    pub const STAGE: &str = "/v1/admin/deployments/stage";
    /// POST [`Activate`](super::Activate): [`Deployed`](crate::admin::Deployed).
    pub const ACTIVATE: &str = "/v1/admin/deployments/activate";
}

/// The state of a staged deployment in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StageState {
    /// Its indexes and derived values are being backfilled.
    Backfilling,
    /// They are complete, and are kept up to date.
    Ready,
}

/// Starts backfilling a bundle without activating it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stage {
    /// One ES module.
    pub source: String,
}

/// Starts deploying a stored bundle: the staged one to activate it, the active one to abort the
/// staged one, or the previous one to roll back.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Activate {
    /// The bundle's hash.
    pub hash: String,
    /// [`Deployments::revision`]; the request fails if there has been a deployment since.
    pub revision: Option<Revision>,
}

/// The stored bundles, by hash.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Deployments {
    /// The revision of the latest deployment.
    pub revision: Option<Revision>,
    /// The bundle that `_` runs.
    pub active: Option<String>,
    /// The bundle that it ran before.
    pub previous: Option<String>,
    /// A bundle that is staged or is being backfilled.
    pub pending: Option<BuildInfo>,
    /// The last backfill, if it failed.
    pub failed: Option<FailedBuildInfo>,
    /// The progress of the named partitions, until they have all caught up with `_`.
    pub rollout: Option<String>,
    /// Why named partitions rejected the staged or the active bundle.
    pub rejection: Option<String>,
}
