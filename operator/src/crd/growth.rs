//! Status fields for the disk space that a new bundle needs.

use flower_api::{ids::GroupId, partitions::CopySize};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The predicted growth of the stored data, until the bundle is deployed.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppGrowthStatus {
    /// SHA-256 of the bundle.
    pub hash: String,
    /// Time of the prediction.
    pub at: Time,
    /// The groups that grow.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupGrowthStatus>,
    /// The volumes have room, or `spec.app.ignoreDiskSpace` is set.
    #[serde(default)]
    pub accepted: bool,
}

/// What a deployment adds to one group.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupGrowthStatus {
    /// Group number.
    #[schemars(with = "i32")]
    pub group: GroupId,
    /// Bytes of the new keys and values.
    pub stored_bytes: i64,
    /// Their size in a dense state file.
    pub dense_bytes: i64,
}

impl AppGrowthStatus {
    pub(crate) fn size(&self, group: GroupId) -> Option<CopySize> {
        let found = self.groups.iter().find(|one| one.group == group)?;
        Some(CopySize {
            plain_bytes: found.stored_bytes.unsigned_abs(),
            dense_bytes: found.dense_bytes.unsigned_abs(),
        })
    }
}
