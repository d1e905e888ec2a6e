//! The longest gap between acknowledged writes when the leader is killed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream::FuturesUnordered};

use crate::host::TIMEOUT;
use crate::http::Protocol;
use crate::report::{Metric, Values};
use crate::systems::Group;
use crate::workload::{Call, Operation};

/// Writes start at this interval without waiting for earlier ones. A write that was forwarded to
/// the dead leader may hang for seconds, which would measure a timeout instead of the election.
const INTERVAL: Duration = Duration::from_millis(10);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Acknowledged writes before the kill and after it.
const WRITES: usize = 100;

/// Kills the leader under load, then restarts it.
pub async fn measure(group: &mut Group, protocol: Protocol, keys: u32) -> Result<Values> {
    let leader = group.leader().await?;
    let gap = tokio::time::timeout(TIMEOUT, longest_gap(group, leader, protocol, keys)).await;
    let gap = gap.context("writes did not resume after the leader was killed")??;
    group.processes[leader].restart()?;
    group.leader().await?;
    Ok(Values::from([(Metric::Seconds, gap.as_secs_f64())]))
}

async fn longest_gap(
    group: &Group,
    leader: usize,
    protocol: Protocol,
    keys: u32,
) -> Result<Duration> {
    let write = async |node| {
        let call = Call::new(Operation::Write, rand::random_range(0..keys));
        group.connect(node, protocol, 1).await?[0].call(&call).await
    };
    let mut ticks = tokio::time::interval(INTERVAL);
    let mut pending = FuturesUnordered::new();
    let mut acknowledged = Vec::new();
    let mut started = 0;
    while acknowledged.len() < 2 * WRITES {
        tokio::select! {
            _ = ticks.tick() => {
                started += 1;
                let follower = (leader + 1 + started % 2) % 3;
                pending.push(tokio::time::timeout(ATTEMPT_TIMEOUT, write(follower)));
            }
            Some(result) = pending.next() => if let Ok(Ok(())) = result {
                acknowledged.push(Instant::now());
                if acknowledged.len() == WRITES {
                    group.processes[leader].signal(libc::SIGKILL);
                }
            }
        }
    }
    ensure!(
        group.processes[leader].check().is_err(),
        "the leader is still running"
    );
    let gaps = acknowledged[WRITES - 1..]
        .windows(2)
        .map(|pair| pair[1] - pair[0]);
    Ok(gaps.max().unwrap_or_default())
}
