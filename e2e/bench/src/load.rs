//! Closed-loop load: each client sends its next call when the previous one returns.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use crate::host::usage::{self, Usage};
use crate::host::{TIMEOUT, process::Process};
use crate::http::Protocol;
use crate::report::{Metric, Values};
use crate::systems::{Client, Counters, Group};
use crate::workload::{Call, Operation};

mod alternating;
pub mod arrivals;
pub mod proxy;

/// A distribution of durations, with three significant digits.
pub struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new_with_max(3_600_000_000, 3).expect("valid bounds"))
    }
}

impl Latencies {
    /// Adds a duration.
    pub fn record(&mut self, duration: Duration) {
        self.0.saturating_record(duration.as_micros() as u64);
    }

    /// The median and the 99th percentile.
    pub fn values(&self) -> Values {
        let milliseconds = |quantile| self.0.value_at_quantile(quantile) as f64 / 1e3;
        Values::from([
            (Metric::P50Ms, milliseconds(0.5)),
            (Metric::P99Ms, milliseconds(0.99)),
        ])
    }
}

/// Counts failed calls, and prints the first error of each kind.
#[derive(Default)]
pub struct Failures {
    /// The number of failed calls.
    pub count: u32,
    kinds: HashSet<String>,
}

impl Failures {
    const PRINTED_KINDS: usize = 20;

    /// Adds a failure. Errors that differ only in numbers or ids are of one kind.
    pub fn add(&mut self, error: &anyhow::Error) {
        self.count += 1;
        let text = format!("{error:#}");
        let words = text.split(|c: char| !c.is_alphanumeric());
        let kind = words.filter(|word| !word.chars().all(|c| c.is_ascii_hexdigit()));
        let kind = kind.filter(|word| !word.contains(char::is_numeric));
        if self.kinds.len() < Self::PRINTED_KINDS && self.kinds.insert(kind.collect()) {
            let now = jiff::Timestamp::now();
            eprintln!("warning: a call failed at {now:.3}: {text}");
        }
    }
}

/// The outcomes of calls.
#[derive(Default)]
pub struct Tally {
    /// The successful ones.
    pub latencies: Latencies,
    /// The others.
    pub failed: Failures,
}

impl Tally {
    /// The rate, latency and failures of calls that were made during `elapsed`.
    pub fn values(&self, elapsed: Duration) -> Values {
        let mut values = self.latencies.values();
        let rate = self.latencies.0.len() as f64 / elapsed.as_secs_f64();
        values.insert(Metric::CallsPerSecond, rate);
        values.insert(Metric::Failed, self.failed.count.into());
        values
    }
}

/// A workload.
#[derive(Clone, Copy)]
pub struct Load {
    /// The kind of call.
    pub operation: Operation,
    /// Concurrent clients.
    pub clients: usize,
    /// Calls choose uniformly among this many keys.
    pub keys: u32,
    /// Whether the clients connect to a follower instead of the leader.
    pub follower: bool,
}

/// The indexes of the nodes that take a workload's calls.
pub struct Nodes {
    /// The node that the clients connect to.
    pub receiver: usize,
    /// The node that runs the calls.
    pub executor: usize,
}

impl Load {
    /// 64 clients on the leader.
    pub fn new(operation: Operation, keys: u32) -> Self {
        Self {
            operation,
            clients: 64,
            keys,
            follower: false,
        }
    }

    /// The nodes of a group that take these calls.
    pub async fn nodes(self, group: &Group) -> Result<Nodes> {
        let leader = group.leader().await?;
        let receiver = (leader + usize::from(self.follower)) % group.ports.len();
        let writes = self.operation == Operation::Write;
        let executor = if writes { leader } else { receiver };
        Ok(Nodes { receiver, executor })
    }

    /// Connects, warms up for a tenth of `duration`, and measures.
    pub async fn measure(
        self,
        group: &Group,
        protocol: Protocol,
        duration: Duration,
    ) -> Result<Values> {
        let Nodes { receiver, executor } = self.nodes(group).await?;
        let clients = group.connect(receiver, protocol, self.clients).await?;
        self.measure_with(group, executor, clients, duration).await
    }

    /// Measures through connected clients, whose calls run on node `executor`.
    pub async fn measure_with(
        self,
        group: &Group,
        executor: usize,
        mut clients: Vec<Client>,
        duration: Duration,
    ) -> Result<Values> {
        self.fill_cache(&mut clients).await?;
        let warm_up = self.drive(&mut clients, duration / 10).await?;

        let counters = group.counters(executor, &mut clients).await?;
        let before = Usage::now(&group.processes, group.directory.path())?;
        let start = Instant::now();
        let mut tally = self.drive(&mut clients, duration).await?;
        let elapsed = start.elapsed();
        let after = Usage::now(&group.processes, group.directory.path())?;

        group.processes.iter().try_for_each(Process::check)?;
        let calls = tally.latencies.0.len() as f64;
        ensure!(calls > 0.0, "every call to {} failed", group.system.name());
        let (server, driver) = (after.server - before.server, after.driver - before.driver);
        let other = (after.machine - before.machine - server - driver).max(0.0);
        tally.failed.count += warm_up.failed.count;
        let mut values = tally.values(elapsed);
        values.extend([
            (Metric::ServerMicrosPerCall, server * 1e6 / calls),
            (Metric::DriverMicrosPerCall, driver * 1e6 / calls),
            (Metric::SystemMib, usage::proportional_mib(&group.processes)),
            (Metric::OtherCores, other / elapsed.as_secs_f64()),
            (
                Metric::ResidentMib,
                usage::resident_mib(&group.processes[executor])?,
            ),
        ]);
        if self.operation == Operation::Write {
            values.extend(disk_values(&before, &after, calls));
        }
        values.extend(self.counted(
            &counters,
            &group.counters(executor, &mut clients).await?,
            calls,
        )?);
        Ok(values)
    }

    /// Fills the query cache, if the calls are meant to hit it. The clients take turns, because
    /// a server closes connections that send no request.
    async fn fill_cache(self, clients: &mut [Client]) -> Result<()> {
        if self.operation == Operation::CachedRead {
            // A large cache admits a result only when its query is repeated.
            for key in (0..self.keys).flat_map(|key| [key; 2]) {
                let client = &mut clients[key as usize % clients.len()];
                client.call(&Call::new(self.operation, key)).await?;
            }
        }
        Ok(())
    }

    /// The figures that come from the server's counters. Fails if the query cache was not used as intended.
    fn counted(self, before: &Counters, after: &Counters, calls: f64) -> Result<Values> {
        let per_call = |counter: fn(&Counters) -> Option<f64>| {
            Some((counter(after)? - counter(before)?) / calls)
        };
        let mut values = vec![(Metric::AllocationsPerCall, per_call(|c| c.allocations))];
        if self.operation == Operation::Write {
            let entries = per_call(|c| c.entries).filter(|entries| *entries > 0.0);
            let batch = per_call(|c| c.mutations)
                .zip(entries)
                .map(|(mutations, entries)| mutations / entries);
            values.push((Metric::MutationsPerEntry, batch));
            values.push((Metric::FsyncsPerCall, per_call(|c| c.fsyncs)));
        } else if let Some(hits) = per_call(|c| c.cache_hits) {
            let percent = hits * 100.0;
            let expected = if self.operation == Operation::CachedRead {
                100.0
            } else {
                0.0
            };
            ensure!(
                (percent - expected).abs() <= 1.0,
                "{percent:.1}% of the reads hit the query cache; expected {expected}%"
            );
            values.push((Metric::CacheHitPercent, Some(percent)));
        }
        Ok(values
            .into_iter()
            .filter_map(|(metric, value)| Some((metric, value?)))
            .collect())
    }

    async fn drive(self, clients: &mut Vec<Client>, duration: Duration) -> Result<Tally> {
        let tally = Arc::new(Mutex::new(Tally::default()));
        let end = Instant::now() + duration;
        let tasks: JoinSet<_> = clients
            .drain(..)
            .map(|client| self.repeat(client, end, tally.clone()))
            .collect();
        let finished = tokio::time::timeout(duration + TIMEOUT, tasks.join_all()).await;
        *clients = finished.context("the server stopped responding")?;
        Ok(std::mem::take(
            &mut tally.lock().expect("no client panicked"),
        ))
    }

    async fn repeat(self, mut client: Client, end: Instant, tally: Arc<Mutex<Tally>>) -> Client {
        let mut start = Instant::now();
        while start < end {
            let call = Call::new(self.operation, rand::random_range(0..self.keys));
            let result = client.call(&call).await;
            if result.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let now = Instant::now();
            let mut tally = tally.lock().expect("no client panicked");
            match result {
                Ok(()) => tally.latencies.record(now - start),
                Err(error) => tally.failed.add(&error),
            }
            start = now;
        }
        client
    }
}

/// Bytes written per call, by all replicas together.
pub fn disk_values(before: &Usage, after: &Usage, calls: f64) -> Values {
    let mut values = Values::from([(
        Metric::DirtiedBytesPerCall,
        (after.dirtied - before.dirtied) / calls,
    )]);
    if let Some((after, before)) = after.device.zip(before.device) {
        values.insert(Metric::DiskBytesPerCall, (after - before) / calls);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_error_does_not_hide_another() {
        let mut failures = Failures::default();
        for n in 0..100 {
            failures.add(&anyhow::anyhow!("/v1/p/tenant-{n}/files/{n:x}: Not Found"));
        }
        failures.add(&anyhow::anyhow!("a watch ended"));
        assert_eq!((failures.count, failures.kinds.len()), (101, 2));
    }

    #[test]
    fn reads_must_use_the_query_cache_as_intended() {
        let hits = |count| Counters {
            cache_hits: Some(count),
            ..Counters::default()
        };
        let accepted = |operation, count| {
            Load::new(operation, 1)
                .counted(&hits(50.0), &hits(count), 100.0)
                .is_ok()
        };
        assert!(accepted(Operation::Read, 50.0));
        assert!(!accepted(Operation::Read, 60.0));
        assert!(accepted(Operation::CachedRead, 150.0));
        assert!(!accepted(Operation::CachedRead, 140.0));
    }
}
