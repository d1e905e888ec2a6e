//! Snapshot transfers.

pub(crate) mod catch_up;
pub(crate) mod restore;

use std::sync::Arc;

use super::{lag::CatchUps, local::LocalRaft, members::membership::Members, storage::space::Space};
use crate::upkeep::unarchived::Unarchived;

/// Sends snapshots on request, and installs restored ones.
pub struct Snapshots {
    pub(crate) local: Arc<LocalRaft>,
    pub(crate) members: Arc<Members>,
    pub(crate) space: Space,
    pub(crate) unarchived: Unarchived,
    pub(crate) catch_ups: Arc<CatchUps>,
    /// The size at which the log is purged.
    pub(crate) usual_log_bytes: u64,
    /// Held while writing `state.redb.incoming`.
    pub(crate) incoming: Arc<tokio::sync::Mutex<()>>,
}
