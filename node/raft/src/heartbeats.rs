//! Schedules a leader's heartbeats.
//!
//! openraft's own timer would wake an idle node more often: these ticks coincide with the node's
//! others, and a sole member needs none. While entries flow, they take the place of heartbeats.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::Fatal;
use openraft::{Instant, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};

use super::{local::LocalRaft, types::Types};
use crate::settings::Timing;

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalRaft>, timing: Timing) -> Result<(), Fatal> {
    let LocalRaft { env, raft, .. } = &*local;
    let server = raft.server_metrics();
    let mut changes = local.group_changes.subscribe();
    let mut last_index = None;
    loop {
        let has_followers = {
            let server = server.borrow_watched();
            let mut members = server.membership_config.nodes();
            server.state == ServerState::Leader && members.any(|(id, _)| *id != server.id)
        };
        let beat = async {
            let delay = postponement(&raft.metrics().borrow_watched(), &mut last_index, timing);
            if let Some(delay) = delay.filter(|delay| !delay.is_zero()) {
                return env.sleep(delay).await;
            }
            // Fails only if Raft has stopped.
            let _ = raft.trigger().heartbeat().await;
            env.tick(timing.heartbeat).await;
        };
        tokio::select! {
            biased;
            () = env.tasks.stopping() => return Ok(()),
            Ok(()) = changes.changed() => {}
            () = beat, if has_followers => {}
        }
    }
}

/// How long a leader can postpone its heartbeat if the log has grown past `last_index`.
fn postponement(
    metrics: &RaftMetrics<Types>,
    last_index: &mut Option<u64>,
    timing: Timing,
) -> Option<Duration> {
    if std::mem::replace(last_index, metrics.last_log_index) == metrics.last_log_index {
        return None;
    }
    let followers = metrics.heartbeat.iter().flatten();
    let silences = followers
        .filter(|(id, _)| **id != metrics.id)
        .map(|(_, acknowledged)| acknowledged.as_ref().map(|sent| sent.elapsed()));
    time_left(silences, timing.longest_silence())
}

/// The time until the longest silence reaches `limit`. `None` if it has, or if a follower has
/// never responded.
fn time_left(
    silences: impl Iterator<Item = Option<Duration>>,
    limit: Duration,
) -> Option<Duration> {
    let left = silences.map(|silence| limit.checked_sub(silence?));
    left.min().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_follower_with_the_longest_silence_decides_the_next_heartbeat() {
        let ms = |ms: Option<u64>| ms.map(Duration::from_millis);
        for (silences, expected) in [
            (&[Some(5), Some(60)][..], Some(115)),
            (&[Some(5), Some(176)], None),
            (&[Some(5), None], None),
            (&[], None),
        ] {
            let limit = Timing::default().longest_silence();
            let left = time_left(silences.iter().copied().map(ms), limit);
            assert_eq!(left, ms(expected), "{silences:?}");
        }
    }
}
