//! Open-loop load: calls arrive at random, whether or not earlier ones have returned.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Failures, Latencies};
use crate::host::usage::Usage;
use crate::host::{TIMEOUT, process::Process};
use crate::http::Protocol;
use crate::report::{Metric, Values};
use crate::systems::{Client, Group};
use crate::workload::{Call, Operation};

/// Calls in flight at most. Further ones wait, and that counts toward their latency.
pub const CLIENTS: usize = 128;

/// Poisson arrivals of writes and uncached reads.
#[derive(Clone, Copy)]
pub struct Arrivals {
    /// Calls per second.
    pub rate: f64,
    /// The share of reads, from 0 to 1.
    pub reads: f64,
}

#[derive(Default)]
struct Tally {
    writes: Latencies,
    reads: Latencies,
    failed: Failures,
}

impl Arrivals {
    /// Connects to the leader, warms up for a tenth of `duration`, and measures.
    pub async fn measure(
        self,
        group: &Group,
        protocol: Protocol,
        keys: u32,
        duration: Duration,
    ) -> Result<Values> {
        let leader = group.leader().await?;
        let clients = group.connect(leader, protocol, CLIENTS).await?;
        self.measure_with(group, clients, keys, duration).await
    }

    /// Measures through connected clients.
    pub async fn measure_with(
        self,
        group: &Group,
        mut clients: Vec<Client>,
        keys: u32,
        duration: Duration,
    ) -> Result<Values> {
        let warm_up = self.drive(&mut clients, keys, duration / 10).await?;
        let before = Usage::now(&group.processes, group.directory.path())?;
        let tally = self.drive(&mut clients, keys, duration).await?;
        let after = Usage::now(&group.processes, group.directory.path())?;
        group.processes.iter().try_for_each(Process::check)?;

        let (writes, reads) = (tally.writes.0.len(), tally.reads.0.len());
        ensure!(writes > 0, "every write to {} failed", group.system.name());
        let cpu = (after.server - before.server) * 1e6 / (writes + reads) as f64;
        let [written, read] = [&tally.writes, &tally.reads].map(Latencies::values);
        let failed = warm_up.failed.count + tally.failed.count;
        let mut values = Values::from([
            (Metric::AcknowledgedMs, written[&Metric::P50Ms]),
            (Metric::WriteP99Ms, written[&Metric::P99Ms]),
            (Metric::ServerMicrosPerCall, cpu),
            (Metric::Failed, failed.into()),
        ]);
        if reads > 0 {
            values.insert(Metric::ReadP50Ms, read[&Metric::P50Ms]);
            values.insert(Metric::ReadP99Ms, read[&Metric::P99Ms]);
        }
        Ok(values)
    }

    /// The offsets at which calls arrive.
    pub(super) fn schedule(self, duration: Duration) -> impl Iterator<Item = Duration> {
        let mut at = Duration::ZERO;
        std::iter::from_fn(move || {
            at += Duration::from_secs_f64(-(1.0 - rand::random::<f64>()).ln() / self.rate);
            (at < duration).then_some(at)
        })
    }

    /// Sends each call's scheduled time when it is due. This needs a thread, because tokio's
    /// timers would round every arrival up to a millisecond.
    fn start(self, duration: Duration) -> mpsc::UnboundedReceiver<Instant> {
        let (send, arrivals) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            let start = Instant::now();
            self.schedule(duration).try_for_each(|offset| {
                std::thread::sleep(offset.saturating_sub(start.elapsed()));
                send.send(start + offset)
            })
        });
        arrivals
    }

    async fn drive(self, idle: &mut Vec<Client>, keys: u32, duration: Duration) -> Result<Tally> {
        let (mut arrivals, mut waiting) = (self.start(duration), VecDeque::new());
        let (mut calls, mut tally) = (JoinSet::new(), Tally::default());
        let run = async {
            loop {
                tokio::select! {
                    Some(scheduled) = arrivals.recv() => waiting.push_back(scheduled),
                    Some(done) = calls.join_next() => {
                        let (client, operation, result) = done?;
                        idle.push(client);
                        tally.add(operation, result);
                    }
                    else => return Ok(()),
                }
                let ready = waiting.len().min(idle.len());
                for (scheduled, client) in
                    waiting.drain(..ready).zip(idle.drain(idle.len() - ready..))
                {
                    calls.spawn(self.call(client, keys, scheduled));
                }
            }
        };
        let finished: Result<Result<()>, _> = tokio::time::timeout(duration + TIMEOUT, run).await;
        finished.context("the server stopped responding")??;
        Ok(tally)
    }

    async fn call(
        self,
        mut client: Client,
        keys: u32,
        scheduled: Instant,
    ) -> (Client, Operation, Result<Duration>) {
        let call = random_call(self.reads, keys);
        let result = client.call(&call).await.map(|()| scheduled.elapsed());
        (client, call.operation, result)
    }
}

/// A call on a random key: an uncached read with the probability `reads`, or else a write.
pub(super) fn random_call(reads: f64, keys: u32) -> Call {
    let operation = match rand::random_bool(reads) {
        true => Operation::Read,
        false => Operation::Write,
    };
    Call::new(operation, rand::random_range(0..keys))
}

impl Tally {
    fn add(&mut self, operation: Operation, result: Result<Duration>) {
        match result {
            Ok(latency) if operation == Operation::Write => self.writes.record(latency),
            Ok(latency) => self.reads.record(latency),
            Err(error) => self.failed.add(&error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrivals_have_the_given_rate_and_exponential_gaps() {
        let arrivals = Arrivals {
            rate: 1_000.0,
            reads: 0.0,
        };
        let times: Vec<_> = arrivals.schedule(Duration::from_secs(100)).collect();
        let is_long = |pair: &&[Duration]| pair[1] - pair[0] > Duration::from_millis(1);
        let long = times.windows(2).filter(is_long).count();
        // Both bounds are more than nine standard deviations wide.
        assert!((97_000..103_000).contains(&times.len()));
        assert!((34_800..38_800).contains(&long), "1/e of the gaps");
    }
}
