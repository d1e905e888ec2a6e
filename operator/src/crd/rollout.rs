//! Spec and status fields for rollouts that are checked and rolled back.

use flower_api::ids::GroupId;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Rollout policies.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// Tries a new image on one group first, checks each member, and returns to the previous image
    /// if a check fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImagePolicy>,
}

/// The policy for a new image.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ImagePolicy {
    /// Time that a member gets to start and catch up, or to serve as leader, from 60 to 86400.
    #[serde(default = "ImagePolicy::default_timeout")]
    #[schemars(range(min = 60, max = 86_400))]
    pub timeout_seconds: i32,
}

impl ImagePolicy {
    fn default_timeout() -> i32 {
        600
    }
}

/// The stage of an image rollout.
#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, JsonSchema)]
pub enum RolloutPhase {
    /// Every group takes a snapshot.
    Backup,
    /// One group gets the image.
    Canary,
    /// All groups get the image.
    Spreading,
    /// A check failed, and all groups return to the previous image.
    RolledBack,
    /// A check failed, but going back is unsafe. No further member gets the image.
    Halted,
}

/// An image rollout that has not completed.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Its stage.
    pub phase: RolloutPhase,
    /// The new image.
    pub image: String,
    /// The last image that all members ran.
    pub previous_image: String,
    /// The highest feature level that the previous image supports.
    pub previous_feature_level: i32,
    /// The group that gets the image first.
    #[schemars(with = "i32")]
    pub canary_group: GroupId,
    /// The name of the snapshots that were requested first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The pods whose state matched that of another member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verified: Vec<String>,
    /// When the timeout of the current check began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since: Option<Time>,
    /// The term in which the canary group has a leader on the new image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i64>")]
    pub leader_term: Option<u64>,
    /// When that term was first seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_since: Option<Time>,
    /// Why the rollout failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}
