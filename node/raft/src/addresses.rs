//! Keeps every member's name resolved. Followers do not connect to each other until an election,
//! which must not depend on DNS being up.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::Fatal;

use crate::local::LocalRaft;

/// Interval between lookups. A restarted pod keeps its name but changes its address.
const REFRESH_EVERY: Duration = Duration::from_secs(5);

/// Resolves the members' names periodically, and whenever the membership or the leader changes.
pub(crate) async fn refresh(local: Arc<LocalRaft>) -> Result<(), Fatal> {
    let env = &local.env;
    let mut changes = local.group_changes.subscribe();
    loop {
        let metrics = local.metrics();
        for (id, peer) in metrics.membership_config.nodes() {
            if *id != metrics.id {
                env.net.prefetch(&peer.address);
            }
        }
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            () = env.tick(REFRESH_EVERY) => {}
            Ok(()) = changes.changed() => {}
        }
    }
}
