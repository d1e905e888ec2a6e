//! Suspends openraft's timer while the group is healthy.
//!
//! It ticks five times per heartbeat interval, which would be most of an idle node's wake-ups. A
//! leader needs one tick per heartbeat, and a follower none until its leader falls silent. While
//! entries flow, they take the place of heartbeats.

use std::{sync::Arc, time::Duration};

use openraft::{Instant, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};

use super::{Raft, Timing, failover::Failover, types::Types};
use crate::env::{Env, Fatal};

/// The interval of a leader without other members, which has nobody to send heartbeats to.
const SOLITARY_TICK: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn run(
    env: Env,
    raft: Raft,
    failover: Arc<Failover>,
    timing: Timing,
) -> Result<(), Fatal> {
    let mut server = raft.server_metrics();
    let mut last_index = None;
    loop {
        let leads = server.borrow_watched().state == ServerState::Leader;
        let members = server.borrow_watched().membership_config.nodes().count();
        let now = env.clock.mono();
        let quiet_until = if leads {
            postponement(&raft.metrics().borrow_watched(), &mut last_index, timing)
                .map(|delay| now + delay)
        } else {
            // No election is due before then.
            failover.last_contact().map(|at| at + timing.election_min)
        };
        let quiet_until = quiet_until.filter(|until| *until > now);
        raft.runtime_config().tick(!leads && quiet_until.is_none());
        if leads && quiet_until.is_none() {
            // Fails only if Raft has stopped.
            let _ = raft.trigger().heartbeat().await;
        }
        let next = match quiet_until {
            Some(until) => env.clock.sleep_until(until),
            None if leads && members == 1 => env.tick(SOLITARY_TICK),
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
