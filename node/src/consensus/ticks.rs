//! Suspends openraft's timer while the group is healthy.
//!
//! It ticks five times per heartbeat interval, which would be most of an idle node's wake-ups. A
//! leader needs one tick per heartbeat, and a follower none until its leader falls silent.

use std::sync::Arc;

use openraft::{ServerState, async_runtime::watch::WatchReceiver};

use super::{Raft, Timing, failover::Failover};
use crate::env::{Env, Fatal};

/// Runs until the node stops.
pub(super) async fn run(
    env: Env,
    raft: Raft,
    failover: Arc<Failover>,
    timing: Timing,
) -> Result<(), Fatal> {
    let mut server = raft.server_metrics();
    loop {
        let leads = server.borrow_watched().state == ServerState::Leader;
        let now = env.clock.mono();
        // No election is due before then.
        let quiet_until = failover.last_heard().map(|at| at + timing.election_min);
        let quiet_until = quiet_until.filter(|until| !leads && *until > now);
        raft.runtime_config().tick(!leads && quiet_until.is_none());
        if leads {
            // Fails only if Raft has stopped.
            let _ = raft.trigger().heartbeat().await;
        }
        let next = match quiet_until {
            Some(until) => env.clock.sleep_until(until),
            None => env.tick(timing.heartbeat),
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            Ok(()) = server.changed() => {}
            () = next => {}
        }
    }
}
