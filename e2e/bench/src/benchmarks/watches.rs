//! The delay between a write and its delivery to open watches.

use std::fmt::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use h2::RecvStream;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::host::{TIMEOUT, cgroup::Cgroup, usage};
use crate::http::{Protocol, http2, metrics::Metrics, socket::Socket};
use crate::load::Latencies;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, number, targets::Check};
use crate::systems::{Group, System, flower};
use crate::workload::{Call, Operation};

const WATCHES_PER_CONNECTION: u32 = 100;
const LIMIT_MIB: u64 = 512;
const BASELINE: &str = "Flower, baseline";

/// Measures watches that each have their own key, and watches that all share one.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let mut setup = flower::Setup::new(options, flower::KV)?;
    setup.settings = &[
        ("FLOWER_LIMIT_WATCHES", "10000"),
        ("FLOWER_LIMIT_WATCH_OPENS", "100000"),
    ];
    let mut programs = vec![(System::Flower.name(), options.flower()?)];
    programs.extend(options.flower_baseline.clone().map(|path| (BASELINE, path)));
    for &count in options.size::<&[u32]>(&[1_000, 10_000], &[1_000]) {
        for (keys, shape) in [(count, "one key each"), (1, "same key")] {
            let mut sides = Vec::new();
            for (label, program) in &programs {
                setup.program = program.clone();
                let group = setup.start().await?;
                group.fill(keys).await?;
                let leader = group.leader().await?;
                let watches = Watches::open(group.ports[leader], count, keys).await?;
                check_open(&group, leader, count).await?;
                sides.push((label, group, leader, watches));
            }
            let case = format!("{} watches, {shape}", number(count.into()));
            for _ in 0..options.rounds_or(5) {
                for (label, group, leader, watches) in &mut sides {
                    let values = watches.measure(group, *leader, options.duration()).await?;
                    samples.add(&case, label, values);
                }
            }
        }
    }
    let cgroups = [Cgroup::create(LIMIT_MIB)?];
    let values = browsers(options, &cgroups).await;
    cgroups[0].check()?;
    samples.add(
        "own connections and keys, 512 MiB limit",
        System::Flower.name(),
        values?,
    );
    Ok(())
}

async fn check_open(group: &Group, node: usize, count: u32) -> Result<()> {
    let open = Metrics::scrape(group.admin_ports[node])
        .await?
        .get("flower_watches")?;
    ensure!(
        open == f64::from(count),
        "{open} of {count} watches are open"
    );
    Ok(())
}

/// The memory of a node with default settings, once each watch has its own HTTP/1.1 connection.
async fn browsers(options: &Options, cgroups: &[Cgroup]) -> Result<Values> {
    let mut setup = flower::Setup::new(options, flower::KV)?;
    (setup.nodes, setup.cgroups) = (1, cgroups);
    let (group, count) = (setup.start().await?, options.size(10_000, 3_000));
    group.fill(count).await?;
    let mut open = Vec::new();
    while open.len() < count as usize {
        let key = Call::new(Operation::Read, open.len() as u32).key;
        let body = json!({ "queries": [{ "name": "get", "args": { "k": key } }] }).to_string();
        let mut socket = Socket::connect(group.ports[0]).await?;
        let head =
            "POST /v1/p/_/watch HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json";
        write!(
            socket.output,
            "{head}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )?;
        socket.flush().await?;
        match &socket.line().await?[..] {
            line if line.starts_with(b"HTTP/1.1 200") => open.push(socket),
            // The limit on the opening rate.
            line if line.starts_with(b"HTTP/1.1 429") => {
                let limit = Metrics::scrape(group.admin_ports[0])
                    .await?
                    .get("flower_watch_limit")?;
                ensure!(
                    limit >= f64::from(count),
                    "the node allows only {limit} watches"
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            line => bail!("a watch was refused: {}", line.escape_ascii()),
        }
    }
    check_open(&group, 0, count).await?;
    let mut values = super::memory(&group.processes[0])?;
    values.insert(Metric::Keys, count.into());
    Ok(values)
}

/// Compares the largest fan-out with the baseline's, if there is one.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let delay = |label: &str| {
        let mut cases = all
            .iter()
            .filter(|measured| measured.case.ends_with("same key"));
        cases
            .rfind(|measured| measured.system == label)?
            .get(Metric::P50Ms)
    };
    let check = Check::at_most(
        "Delay of one update to all watchers",
        delay(System::Flower.name()),
        0.5,
    );
    let compared = delay(BASELINE).map(|before| check.times("the baseline", Some(before)));
    compared.into_iter().collect()
}

struct Delivery {
    key: u32,
    value: String,
    at: Instant,
}

struct Watches {
    count: u32,
    keys: u32,
    readers: JoinSet<Result<()>>,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
}

impl Watches {
    /// Opens `count` watches spread over `keys` keys, and checks their initial results.
    async fn open(port: u16, count: u32, keys: u32) -> Result<Self> {
        let (sender, deliveries) = mpsc::unbounded_channel();
        let mut watches = Self {
            count,
            keys,
            readers: JoinSet::new(),
            deliveries,
        };
        for first in (0..count).step_by(WATCHES_PER_CONNECTION as usize) {
            let mut connection = http2::Connection::open(port).await?;
            for index in first..count.min(first + WATCHES_PER_CONNECTION) {
                let args = json!({ "k": Call::new(Operation::Read, index % keys).key });
                let events = flower::DEFAULT.watch(&mut connection, args).await?;
                let reader = read(events, index % keys, sender.clone());
                watches.readers.spawn(reader);
            }
        }
        for _ in 0..count {
            let delivery = watches.next().await?;
            Call::new(Operation::Read, delivery.key).check(delivery.value.as_bytes())?;
        }
        Ok(watches)
    }

    async fn next(&mut self) -> Result<Delivery> {
        tokio::select! {
            biased;
            Some(delivery) = self.deliveries.recv() => Ok(delivery),
            Some(ended) = self.readers.join_next() => {
                ended??;
                bail!("the server closed a watch")
            }
            () = tokio::time::sleep(TIMEOUT) => bail!("a watch did not receive its update"),
        }
    }

    /// Writes one key at a time and waits for all its watchers.
    async fn measure(&mut self, group: &Group, node: usize, duration: Duration) -> Result<Values> {
        let mut writer = group.connect(node, Protocol::Http1, 1).await?.remove(0);
        let [mut writes, mut after_request, mut after_response] = <[Latencies; 3]>::default();
        let start = Instant::now();
        while start.elapsed() < duration {
            let key = rand::random_range(0..self.keys);
            let call = Call::new(Operation::Write, key);
            let sent = Instant::now();
            writer.call(&call).await?;
            let acknowledged = Instant::now();
            writes.record(acknowledged - sent);
            for _ in 0..self.count / self.keys {
                let delivery = self.next().await?;
                ensure!(
                    delivery.key == key && delivery.value == call.value,
                    "a watch received a wrong value: {}",
                    delivery.value
                );
                after_request.record(delivery.at - sent);
                after_response.record(delivery.at.saturating_duration_since(acknowledged));
            }
        }
        let mut values = after_request.values();
        values.extend([
            (Metric::AcknowledgedMs, writes.values()[&Metric::P50Ms]),
            (
                Metric::AfterAcknowledgedMs,
                after_response.values()[&Metric::P50Ms],
            ),
            (
                Metric::ResidentMib,
                usage::resident_mib(&group.processes[node])?,
            ),
        ]);
        Ok(values)
    }
}

/// Forwards the values of one event stream with their arrival times.
async fn read(
    mut stream: RecvStream,
    key: u32,
    deliveries: mpsc::UnboundedSender<Delivery>,
) -> Result<()> {
    let mut buffer = BytesMut::new();
    while let Some(chunk) = http2::chunk(&mut stream).await? {
        let at = Instant::now();
        buffer.extend_from_slice(&chunk);
        while let Some(end) = buffer.windows(2).position(|pair| pair == b"\n\n") {
            for Change { value } in changes(str::from_utf8(&buffer.split_to(end + 2))?)? {
                deliveries.send(Delivery { key, value, at })?;
            }
        }
    }
    Ok(())
}

#[derive(Deserialize)]
struct Step {
    changes: Vec<Change>,
}

#[derive(Deserialize)]
struct Change {
    value: String,
}

fn changes(event: &str) -> Result<Vec<Change>> {
    let field = |name| {
        event
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .map(str::trim)
    };
    match field("event:") {
        Some("step") => Ok(serde_json::from_str::<Step>(
            field("data:").context("an update has no data")?,
        )?
        .changes),
        Some("error") => bail!("a watch failed: {event}"),
        _ => Ok(Vec::new()),
    }
}
