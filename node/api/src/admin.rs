//! The types and the trait of the admin API, which the operator and the CLI call on nodes.
//! [`crate::transport`] implements the trait on top of any request transport.

use serde::{Deserialize, Serialize};

use crate::{
    ids::{ClusterId, GroupId, MemberId, Revision},
    manifest::{DormantFields, Manifest},
    report::{BuildInfo, ConfigVersion, FailedBuildInfo, Identity},
    wire::Problem,
};

/// Paths of the admin API under port 7702. `GET` for identity and report, `POST` otherwise.
pub mod path {
    /// The node's identity.
    pub const IDENTITY: &str = "/v1/admin/identity";
    /// The node's full status report.
    pub const REPORT: &str = "/v1/admin/report";
    /// Creates a group with its first member.
    pub const BOOTSTRAP: &str = "/v1/admin/bootstrap";
    /// Adds a learner without waiting for it.
    pub const ADD_LEARNER: &str = "/v1/admin/add-learner";
    /// Makes a caught-up learner a voter.
    pub const PROMOTE: &str = "/v1/admin/promote";
    /// Removes a member.
    pub const REMOVE: &str = "/v1/admin/remove";
    /// Hands leadership to another voter.
    pub const TRANSFER: &str = "/v1/admin/transfer";
    /// Makes a bundle the active application.
    pub const DEPLOY: &str = "/v1/admin/deploy";
    /// Exports the state as NDJSON. Takes the query parameters `cells` and `read`.
    pub const EXPORT: &str = "/v1/admin/export";
    /// Explains a cell's value and dependencies.
    pub const EXPLAIN_CELL: &str = "/v1/admin/explain/cell";
    /// Explains a query's cost and reads.
    pub const EXPLAIN_QUERY: &str = "/v1/admin/explain/query";
    /// A step of an import.
    pub const IMPORT: &str = "/v1/admin/import";
    /// The deployment that this node has applied; `null` if there is none.
    pub const DEPLOYMENT: &str = "/v1/admin/deployment";
    /// Makes the state durable now.
    pub const CHECKPOINT: &str = "/v1/admin/checkpoint";
    /// Stores the replicated mark that the group has reached its size.
    pub const FORMED: &str = "/v1/admin/formed";
    /// Allows manual deployments again after a ConfigMap managed the application.
    pub const RELEASE_APP: &str = "/v1/admin/release-app";
    /// Previews the data that a recovery on this node would keep and lose.
    pub const RECOVERY: &str = "/v1/admin/recovery";
    /// Rebuilds the group from this node's data alone.
    pub const RECOVER: &str = "/v1/admin/recover";
    /// Turns a copied data directory into a new cluster.
    pub const FORK: &str = "/v1/admin/fork";
    /// Makes a lagging member catch up from a snapshot.
    pub const CATCH_UP: &str = "/v1/admin/catch-up";
    /// Schedules a compaction for the node's next start.
    pub const COMPACT: &str = "/v1/admin/compact";
    /// Starts a scrub of the node's state file.
    pub const SCRUB: &str = "/v1/admin/scrub";
    /// Changes the node's snapshot bandwidth limit.
    pub const TUNE: &str = "/v1/admin/tune";
    /// POST.
    pub const LOWER_MEMORY: &str = "/v1/admin/lower-memory";
    /// GET: the active bundle's text, as a JSON string.
    pub const SOURCE: &str = "/v1/admin/source";
    /// GET: the inputs of each versioned derived value.
    pub const DERIVED_INPUTS: &str = "/v1/admin/derived-inputs";
    /// Summarizes all timers, cron schedules and queues (`GET`).
    pub const JOBS: &str = "/v1/admin/jobs";
    /// Lists timers or messages.
    pub const JOBS_LIST: &str = "/v1/admin/jobs/list";
    /// Deletes timers or messages.
    pub const JOBS_CANCEL: &str = "/v1/admin/jobs/cancel";
    /// Makes timers or messages due now.
    pub const JOBS_RETRY: &str = "/v1/admin/jobs/retry";
    /// Ends the hold on the jobs of a restored or forked cluster.
    pub const JOBS_RELEASE: &str = "/v1/admin/jobs/release";
    /// The preStop hook: transfers leadership, turns unready, and responds when it is safe to stop.
    pub const PREPARE_STOP: &str = "/v1/admin/prepare-stop";
}

/// The preconditions of a mutating call. The node rejects a call whose preconditions are stale.
/// That fences off an operator that has lost its Lease, or whose Kubernetes API was restored from
/// an older copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Preconditions {
    /// The configuration that the caller saw; absent for calls that do not depend on it
    /// (bootstrap, deploy).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<ConfigVersion>,
    /// For a deployment: the last one that the caller saw
    /// ([`newest`](crate::report::DeploymentInfo::newest)). The call never replaces a later
    /// deployment, however long it is delayed. For an import into `_`: the active one, which it may
    /// replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<Revision>,
    /// The FlowerCluster's uid; empty for calls from the CLI.
    #[serde(default)]
    pub uid: String,
    /// Generation of the FlowerCluster.
    #[serde(default)]
    pub generation: i64,
    /// Takes the group over from a FlowerCluster with another uid, such as one that was deleted and
    /// recreated over the same volumes. Otherwise a different uid fails with `stale-spec`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
}

/// Creates a group's first member. Rejected if the node already has a cluster identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Bootstrap {
    /// Preconditions.
    pub fence: Preconditions,
    /// The new cluster's identity, saved by the caller beforehand.
    pub cluster: ClusterId,
    /// Group.
    pub group: GroupId,
    /// The addressed member; any other member refuses.
    pub member: MemberId,
    /// The member's own peer address, `host:port`.
    pub address: String,
    /// Size the group must reach before it accepts mutations; 1 accepts at once.
    pub size: u32,
}

/// Adds a learner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AddLearner {
    /// Preconditions.
    pub fence: Preconditions,
    /// The new member.
    pub member: MemberId,
    /// Its peer address, `host:port`.
    pub address: String,
}

/// A request to promote, remove or transfer leadership to a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct OfMember {
    /// Preconditions.
    pub fence: Preconditions,
    /// The member.
    pub member: MemberId,
}

/// Makes a bundle active.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Deploy {
    /// Preconditions.
    pub fence: Preconditions,
    /// One ES module.
    pub source: String,
    /// The ConfigMap (`namespace/name`) that manages the application. While there is one, manual
    /// deployments are rejected with its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
}

/// The result of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Deployed {
    /// SHA-256 of the bundle, hex.
    pub hash: String,
    /// False when this bundle was active already.
    pub changed: bool,
    /// Human-readable descriptions of the changes to the manifest.
    pub changes: Vec<String>,
}

/// The active deployment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ActiveDeployment {
    /// SHA-256 of the bundle, hex.
    pub hash: String,
    /// The revision that activated it, or that redeployed it to cancel another's backfill.
    pub revision: Revision,
    /// The ConfigMap that owns the application, if one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_by: Option<String>,
    /// The bundle's manifest.
    pub manifest: Manifest,
    /// The fields that rows keep after a rollback, and that the bundle does not see.
    #[serde(default, skip_serializing_if = "DormantFields::is_empty")]
    pub dormant: DormantFields,
    /// The hash of the previous bundle, if deploying it keeps the fields that this one has added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// The backfill of the next deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildInfo>,
    /// The last failed backfill, until the next deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_build: Option<FailedBuildInfo>,
}

/// Rebuilds a group from one survivor's data after a permanent loss of quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Recover {
    /// The addressed survivor; any other member refuses.
    pub member: MemberId,
    /// The index of the survivor's last log entry, which must match. Later entries that other
    /// members acknowledged are lost.
    pub accept_loss_after: u64,
}

/// Turns a copied data directory into the only member of a new cluster. The node exits after
/// responding and serves the new cluster from its next start. Safe to retry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Fork {
    /// The addressed member; any other member refuses.
    pub member: MemberId,
    /// Id of the new cluster. It must differ from the source's id.
    pub cluster: ClusterId,
}

/// A preview of the data that a recovery on a node would keep and lose.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Survey {
    /// The node.
    pub identity: Identity,
    /// The last entry of its log, all of which would be kept; absent for an empty log.
    pub last_log: Option<ConfigVersion>,
    /// The last entry known to be committed. Later entries are kept too, although clients may have
    /// received errors for them.
    pub committed: u64,
    /// Its revision.
    pub revision: Revision,
    /// The other members of the configuration that it knows.
    pub others: Vec<SurveyedMember>,
    /// Why a recovery is refused now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

/// Another member, as seen from the surviving node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SurveyedMember {
    /// The member.
    pub member: MemberId,
    /// Its peer address.
    pub address: String,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it responds with this member id.
    pub answers: bool,
    /// Its last log entry, if it reports one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_log: Option<ConfigVersion>,
    /// Why it does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The response to a successful call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Done {
    /// Configuration after the call.
    pub configuration: Option<ConfigVersion>,
}

/// Error codes, for `Problem::code`.
pub mod code {
    /// The configuration in the preconditions is not the current one.
    pub const STALE_CONFIGURATION: &str = "stale-configuration";
    /// Another application was deployed since the one in the preconditions.
    pub const STALE_DEPLOYMENT: &str = "stale-deployment";
    /// The group has seen a higher generation, or another FlowerCluster owns it.
    pub const STALE_SPEC: &str = "stale-spec";
    /// This node is not the leader; `detail` names the leader.
    pub const NOT_LEADER: &str = "not-leader";
    /// The step would be unsafe now.
    pub const UNSAFE: &str = "unsafe";
    /// The node already has a cluster identity.
    pub const ALREADY_INITIALIZED: &str = "already-initialized";
    /// The call is addressed to a different member.
    pub const WRONG_MEMBER: &str = "wrong-member";
    /// The learner has not caught up.
    pub const NOT_CAUGHT_UP: &str = "not-caught-up";
    /// The bundle was refused.
    pub const BAD_BUNDLE: &str = "bad-bundle";
    /// An import into `_` would replace the cluster's application, and its caller has not accepted that.
    pub const REPLACES_APPLICATION: &str = "replaces-application";
    /// An import requires an empty database, but there are rows or receipts.
    pub const NOT_EMPTY: &str = "not-empty";
    /// The export is malformed or does not match its application.
    pub const BAD_EXPORT: &str = "bad-export";
    /// The step is not the next one.
    pub const IMPORT_POSITION: &str = "import-position";
    /// The deployment was accepted and is being backfilled. Repeat the request to wait for it.
    pub const BUILDING: &str = "building";
    /// The request needs a feature level that not every member has confirmed.
    pub const UPGRADE_REQUIRED: &str = "upgrade-required";
    /// The application is owned by a ConfigMap.
    pub const APP_MANAGED: &str = "app-managed";
}

/// Why an admin call failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AdminError {
    /// The connection was refused, timed out or broke. The call may still have taken effect.
    #[error("{endpoint} is unreachable: {why}")]
    Unreachable {
        /// The node's endpoint.
        endpoint: String,
        /// The cause.
        why: String,
    },
    /// The node refused.
    #[error("refused: {0}")]
    Refused(Box<Problem>),
    /// The response is malformed.
    #[error("{endpoint} returned an invalid admin API response: {why}")]
    Garbled {
        /// The node's endpoint.
        endpoint: String,
        /// What is wrong with it.
        why: String,
    },
}

impl AdminError {
    /// The error code, if the node rejected the call.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused(problem) => Some(&problem.code),
            _ => None,
        }
    }
}

/// The base URL of a node's admin API, such as `http://db-g0-0.db-g0-peers.ns.svc:7702`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Endpoint(pub String);
