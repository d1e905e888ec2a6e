//! Spec and status fields for autoscaling and for the removal of groups.

use flower_api::{ids::GroupId, partitions::MAX_GROUPS};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FlowerCluster;
use crate::amount::Amount;

/// Autoscaling settings. Decisions are recorded in `status.scaling`, never in the spec.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Autoscaling {
    /// Adds and removes groups, starting from `spec.groups`. Requires `spec.rebalancing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<GroupScaling>,
    /// Applies the memory recommendation, starting from `spec.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<MemoryScaling>,
}

/// Bounds and targets for the number of groups.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.min <= self.max").message("min must not exceed max"))]
pub struct GroupScaling {
    /// Fewest groups.
    #[serde(default = "defaults::min_groups")]
    #[schemars(with = "i32", range(min = 1, max = MAX_GROUPS))]
    pub min: u32,
    /// Most groups.
    #[schemars(with = "i32", range(min = 1, max = MAX_GROUPS))]
    pub max: u32,
    /// Stored bytes that the average group should stay below, in percent of its volume.
    #[serde(default = "defaults::volume_percent")]
    #[schemars(with = "i32", range(min = 1, max = 50))]
    pub target_volume_percent: u32,
    /// CPU time of the application that the average group should stay below, in percent of a core.
    #[serde(default = "defaults::cpu_percent")]
    #[schemars(with = "i32", range(min = 1, max = 25_600))]
    pub target_cpu_percent: u32,
    /// How long a target must be exceeded before a group is added.
    #[serde(default = "defaults::scale_up_seconds")]
    #[schemars(with = "i32", range(min = 60, max = 86_400))]
    pub scale_up_seconds: u32,
    /// How long one group fewer must have sufficed before a group is removed.
    #[serde(default = "defaults::scale_down_seconds")]
    #[schemars(with = "i32", range(min = 60, max = 2_592_000))]
    pub scale_down_seconds: u32,
}

/// Bounds for the memory limit.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemoryScaling {
    /// Lowest limit.
    pub min: Amount,
    /// Highest limit.
    pub max: Amount,
    /// Pause after a change of the limit.
    #[serde(default = "defaults::cooldown_seconds")]
    #[schemars(with = "i32", range(min = 60, max = 2_592_000))]
    pub cooldown_seconds: u32,
}

mod defaults {
    pub(super) fn min_groups() -> u32 {
        1
    }
    pub(super) fn volume_percent() -> u32 {
        35
    }
    pub(super) fn cpu_percent() -> u32 {
        100
    }
    pub(super) fn scale_up_seconds() -> u32 {
        600
    }
    pub(super) fn scale_down_seconds() -> u32 {
        86_400
    }
    pub(super) fn cooldown_seconds() -> u32 {
        3_600
    }
}

/// The decisions of autoscaling, and the removal of groups.
#[derive(Serialize, Deserialize, Debug, Clone, Default, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalingStatus {
    /// The number of groups that autoscaling has chosen. It replaces `spec.groups`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<i32>", range(min = 1, max = MAX_GROUPS))]
    pub groups: Option<u32>,
    /// The memory limit that autoscaling has chosen. It replaces that of `spec.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<String>,
    /// When it chose that limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_since: Option<Time>,
    /// The limit in `spec.resources`, up to `max`, by which the operator notices that it is raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec_memory: Option<String>,
    /// Why the partitions of the surplus groups cannot be moved to the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// Groups that have left the cluster, until their objects are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<i32>")]
    pub removed_groups: Vec<GroupId>,
}

impl ScalingStatus {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl FlowerCluster {
    pub(crate) fn group_scaling(&self) -> Option<&GroupScaling> {
        self.spec.autoscaling.as_ref()?.groups.as_ref()
    }

    pub(crate) fn memory_scaling(&self) -> Option<&MemoryScaling> {
        self.spec.autoscaling.as_ref()?.memory.as_ref()
    }

    /// The number of groups that the cluster should end up with.
    pub(crate) fn wanted_groups(&self) -> u32 {
        match self.status.as_ref().zip(self.group_scaling()) {
            Some((status, _)) => {
                let existing = status.groups.len() as u32;
                status
                    .scaling
                    .groups
                    .unwrap_or(self.spec.groups.max(existing))
            }
            None => self.spec.groups,
        }
    }
}
