//! Staged deployments and rollbacks.

use serde::{Deserialize, Serialize};

use crate::{
    Revision, errors,
    report::{BuildInfo, FailedBuildInfo},
    wire::Problem,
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

/// The consequences that the user accepts, and for which a deployment is otherwise refused. They are
/// query parameters, which older nodes ignore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Accepted {
    /// Partitions whose rows do not fit keep their previous version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Existing rows expire at once.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept_expiry: bool,
    /// A migration leaves rows out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accept_unmigrated: bool,
}

/// Ends the refusal of a deployment that lacks [`Accepted::accept_expiry`].
pub const ACCEPT_EXPIRY: &str =
    "To accept that, pass --accept-expiry, or set spec.app.acceptExpiry";
/// Ends the refusal of a deployment that lacks [`Accepted::accept_unmigrated`].
pub const ACCEPT_UNMIGRATED: &str =
    "To accept that, pass --accept-unmigrated, or set spec.app.acceptUnmigrated";

/// The error for a deployment whose consequence the user has not accepted.
pub fn not_accepted(consequence: &str, advice: &str) -> Problem {
    errors::BAD_BUNDLE.problem(format!("nothing was changed: {consequence}. {advice}"))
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
