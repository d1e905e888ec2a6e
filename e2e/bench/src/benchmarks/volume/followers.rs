//! How far followers fall behind a leader at full load, and what that costs in a failover.
//!
//! The lag is measured as a client would see it, so it does not depend on a version's metrics:
//! the leader stores a rising number, and local reads show which one each follower has.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, stream::FuturesUnordered};

use super::calls::connect_warm;
use super::servers::Servers;
use super::traffic::drive;
use crate::host::{TIMEOUT, volume::Speed};
use crate::http::{Http, Protocol};
use crate::report::{Metric, Values};
use crate::systems::flower::{self, DEFAULT};
use crate::systems::records::{Access, Client};

const TICK_INTERVAL: Duration = Duration::from_millis(100);
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// After the kill, writes start at this interval without waiting for earlier ones.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The times at which the leader acknowledged the ticks 1, 2 and so on.
#[derive(Default)]
struct Ticks(Vec<Instant>);

impl Ticks {
    /// The age of the oldest tick that a follower lacked, if its last one `at` that time was `seen`.
    fn lag(&self, seen: usize, at: Instant) -> Duration {
        let missing = self.0.get(seen);
        missing.map_or(Duration::ZERO, |tick| at.saturating_duration_since(*tick))
    }
}

/// Updates random rows through the leader. The lags are those of the follower that is further behind.
pub async fn lag(servers: &Servers, leader: usize, duration: Duration) -> Result<Values> {
    let [first, second] = followers(leader);
    for node in [first, second] {
        connect_warm(servers, node, Speed::Basic, duration).await?;
    }
    let mut clients = connect_warm(servers, leader, Speed::Basic, duration).await?;
    let ports = &servers.group.ports;
    let ticks = RefCell::default();
    let before = servers.volumes[leader].traffic()?;
    let end = Instant::now() + duration;
    let load = async {
        tokio::try_join!(
            drive(&mut clients, Access::Update, servers.table.rows, duration),
            write_ticks(ports[leader], &ticks, end),
            read_lags(ports[first], &ticks, end),
            read_lags(ports[second], &ticks, end),
        )
    };
    let finished = tokio::time::timeout(duration + TIMEOUT, load).await;
    let (outcome, (), first, second) = finished.context("a node stopped responding")??;
    let mut values = outcome.values_with(servers.volumes[leader].traffic()?.since(before));
    values.extend([
        (
            Metric::LagSeconds,
            first.last.max(second.last).as_secs_f64(),
        ),
        (
            Metric::PeakLagSeconds,
            first.peak.max(second.peak).as_secs_f64(),
        ),
    ]);
    Ok(values)
}

fn followers(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

async fn write_ticks(port: u16, ticks: &RefCell<Ticks>, end: Instant) -> Result<()> {
    let mut http = Http::connect(port, Protocol::Http1).await?;
    let route = DEFAULT.mutation("tick");
    while Instant::now() < end {
        let body = format!(r#"{{"number":{}}}"#, ticks.borrow().0.len() + 1);
        flower::send_mutation(&mut http, &route, body.into()).await?;
        ticks.borrow_mut().0.push(Instant::now());
        tokio::time::sleep_until(end.min(Instant::now() + TICK_INTERVAL).into()).await;
    }
    Ok(())
}

#[derive(Default)]
struct Lags {
    last: Duration,
    peak: Duration,
}

async fn read_lags(port: u16, ticks: &RefCell<Ticks>, end: Instant) -> Result<Lags> {
    let mut http = Http::connect(port, Protocol::Http1).await?;
    let route = DEFAULT.query("lastTick", "local");
    let mut lags = Lags::default();
    while Instant::now() < end {
        tokio::time::sleep_until(end.min(Instant::now() + READ_INTERVAL).into()).await;
        let body = format!(r#"{{"n":{}}}"#, rand::random::<u32>() >> 1);
        let seen = serde_json::from_slice(&http.send(&route, None, body.into()).await?)?;
        // A late response counts as lag, so that a stalled follower cannot look current.
        lags.last = ticks.borrow().lag(seen, Instant::now());
        lags.peak = lags.peak.max(lags.last);
    }
    Ok(lags)
}

/// The time from the leader's death until a follower acknowledges a write.
pub async fn failover(servers: &Servers, leader: usize) -> Result<Values> {
    let write = async |node| {
        let mut client = Client::connect(&servers.group, node, servers.table).await?;
        client.access(Access::Update, 0).await
    };
    let start = Instant::now();
    servers.group.processes[leader].stop();
    let first_write = async {
        let mut interval = tokio::time::interval(WRITE_INTERVAL);
        let mut targets = followers(leader);
        let mut pending = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = interval.tick() => {
                    targets.reverse();
                    pending.push(tokio::time::timeout(WRITE_TIMEOUT, write(targets[0])));
                }
                Some(result) = pending.next() => if matches!(result, Ok(Ok(()))) {
                    return;
                }
            }
        }
    };
    let resumed = tokio::time::timeout(3 * TIMEOUT, first_write).await;
    resumed.context("writes did not resume after the leader was killed")?;
    Ok([(Metric::Seconds, start.elapsed().as_secs_f64())].into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_oldest_missing_tick() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let ticks = Ticks(vec![at(1), at(2), at(7)]);
        // A follower can have a tick whose acknowledgement is still on its way.
        let lags = [0, 1, 2, 3, 4].map(|seen| ticks.lag(seen, at(10)).as_secs());
        assert_eq!(lags, [9, 8, 3, 0, 0]);
    }
}
