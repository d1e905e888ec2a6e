//! Shared by Flower's own programs. Not part of the public API.

use serde::{Deserialize, Serialize};

use super::Placement;

/// Takes the names of all partitions that FlowerPartitions declare. Applications cannot delete those.
pub const DECLARED_PATH: &str = "/v1/admin/partitions/declared";

/// A [`Placement`] with the warning that a creation can have.
#[derive(Debug, Serialize, Deserialize)]
pub struct PlacementReport {
    /// The partition and its group.
    #[serde(flatten)]
    pub placement: Placement,
    /// Present if the name belonged to a deleted partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
