//! Removal of groups from a cluster.

use serde::{Deserialize, Serialize};

use crate::admin::Preconditions;

/// Closes the groups numbered `groups` and above to new partitions, opens the others, and
/// unregisters the highest closed groups that are empty. Idempotent; the response is a [`Shrunk`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shrink {
    /// Precondition.
    pub fence: Preconditions,
    /// The number of groups to keep; at least 1.
    pub groups: u32,
}

/// The groups after a [`Shrink`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrunk {
    /// The number of registered groups. Each of them knows it, so the others can be stopped.
    pub groups: u32,
    /// Why the highest of them cannot be removed yet, if there are more than were asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<String>,
}
