//! A standby cluster: a restore that keeps replaying its source's log until it is promoted.
//!
//! One empty node of each group holds the state in `state.redb.incoming`. It runs neither Raft nor
//! application code. The followers keep their states [in order](ordering), so that a promotion can
//! take them as they are, even if the archive is gone by then.

mod decide;
pub(crate) mod follower;
mod ordering;
pub(crate) mod peers;
mod reader;
pub(crate) mod replica;

use std::sync::{Arc, atomic::AtomicBool};

use anyhow::Result;
use flower_api::backup::{
    moved::Moved,
    standby::{Follow, FollowerStatus},
};
use flower_runtime::env::{Env, ThreadId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use peers::{Inspection, InspectionRequest, PATH as INSPECT_PATH};
use replica::Replica;

/// The state that a follower shares with the admin API.
pub(crate) struct Standby {
    pub(crate) env: Env,
    pub(crate) call: watch::Sender<Follow>,
    pub(crate) status: Mutex<FollowerStatus>,
    /// Whether the error in the status is that another standby has precedence.
    pub(crate) has_rival: AtomicBool,
    /// The mark of the archive that the replica has its state from.
    pub(crate) source_moved: Mutex<Option<Moved>>,
    /// Locked only on the disk thread.
    pub(crate) replica: Arc<Mutex<Option<Replica>>>,
    pub(crate) stop: CancellationToken,
    pub(crate) stopped: CancellationToken,
}

impl Standby {
    /// Runs `work` on the disk thread.
    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Option<Replica>) -> T + Send + 'static,
    ) -> Result<T> {
        let replica = self.replica.clone();
        let locked = move || work(&mut replica.lock());
        Ok(self.env.run_on(ThreadId::Backup, locked).await?)
    }

    pub(crate) fn status(&self) -> FollowerStatus {
        let mut status = self.status.lock().clone();
        let now_ms = self.env.clock.wall_ms();
        status.lag_ms = status.time_ms.map(|ms| now_ms.saturating_sub(ms));
        if let Some(moved) = &*self.source_moved.lock() {
            status.warnings.push(format!(
                "the source {moved}; a promotion lacks its later writes, and does not stop it"
            ));
        }
        status
    }
}
