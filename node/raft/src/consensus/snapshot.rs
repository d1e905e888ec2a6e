//! Snapshot transfers.

pub(super) mod catch_up;
pub(super) mod receive;
pub(super) mod refusals;
pub(crate) mod restore;
pub(super) mod speed;
pub(super) mod transfer;

use std::sync::Arc;

use super::{
    lag::CatchUps,
    local::LocalRaft,
    members::membership::Members,
    storage::{space::Space, unarchived::Unarchived},
};

/// Sends snapshots on request, and installs restored ones.
pub struct Snapshots {
    pub(super) local: Arc<LocalRaft>,
    pub(super) members: Arc<Members>,
    pub(super) space: Space,
    pub(super) unarchived: Unarchived,
    pub(super) catch_ups: Arc<CatchUps>,
    /// The size at which the log is purged.
    pub(super) usual_log_bytes: u64,
    /// Held while writing `state.redb.incoming`.
    pub(super) incoming: Arc<tokio::sync::Mutex<()>>,
}
