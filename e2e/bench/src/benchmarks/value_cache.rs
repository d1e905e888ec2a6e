//! The automatic size of the value cache beside fixed ones.

use std::cell::Cell;
use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::distr::{Alphanumeric, SampleString};
use serde_json::json;
use tokio::time::sleep;

use crate::host::{MIB, cgroup::Cgroup, usage};
use crate::http::metrics::Metrics;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, targets::Check};
use crate::systems::Group;
use crate::systems::flower::{self, Session, Setup, admin};

const APPLICATION: &str = include_str!("../../apps/sizing.js");
const LIMIT_MIB: u64 = 256;
/// With the default heaps, this limit would leave the value cache nothing to grow into.
const SETTINGS: [(&str, &str); 1] = [("FLOWER_LIMIT_HEAP", "8Mi")];
const ROWS: [(&str, usize); 2] = [("small", 200), ("large", 3_900)];
/// The size of the state file, in limits.
const DATA: [f64; 3] = [0.5, 1.0, 4.0];
const LOADS: [(&str, Choose); 2] = [("uniform", uniform), ("skewed", skewed)];
const AUTOMATIC: &str = "Flower, automatic";
/// The second is the most that the automatic size can reach.
const FIXED: [(&str, &str); 2] = [("Flower, 4 MiB", "4Mi"), ("Flower, 40 MiB", "40Mi")];
const BATCH_BYTES: usize = 400_000;
const CLIENTS: usize = 8;
const ROWS_PER_QUERY: usize = 10;

/// Chooses one of so many rows.
type Choose = fn(u64) -> u64;

fn uniform(rows: u64) -> u64 {
    rand::random_range(0..rows)
}

/// Zipf's law, with the popular rows spread over all pages.
fn skewed(rows: u64) -> u64 {
    const PRIME: u64 = 2_654_435_761;
    let rank = (rows as f64).powf(rand::random()) as u64;
    rank * PRIME % rows
}

fn case(size: &str, data: f64, load: &str) -> String {
    format!("{size} rows, {data}×, {load}")
}

/// Grows the data of one node for each row size, and restarts it for each load and cache.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    for (size, text_bytes) in ROWS.into_iter().take(options.size(2, 1)) {
        let cgroups = [Cgroup::create(LIMIT_MIB)?];
        let mut setup = Setup::new(options, APPLICATION)?;
        (setup.nodes, setup.cgroups, setup.settings) = (1, &cgroups, &SETTINGS);
        let mut node = Node {
            group: setup.start().await?,
            text_bytes,
            rows: 0,
        };
        for data in DATA.into_iter().take(options.size(3, 1)) {
            for (load, choose) in LOADS {
                let case = case(size, data, load);
                if !options.selects(&case) {
                    continue;
                }
                node.fill(data * options.size(LIMIT_MIB, 32) as f64).await?;
                let fixed = FIXED.map(|(label, bytes)| (label, Some(bytes)));
                for (label, bytes) in [(AUTOMATIC, None)].into_iter().chain(fixed) {
                    node.restart(bytes).await?;
                    let values = node.measure(options, choose).await;
                    cgroups[0].check()?;
                    samples.add(&case, label, values?);
                }
            }
        }
    }
    Ok(())
}

struct Node {
    group: Group,
    text_bytes: usize,
    rows: u64,
}

impl Node {
    async fn fill(&mut self, mib: f64) -> Result<()> {
        let mut session = Session::open(&self.group).await?;
        while flower::state_mib(&self.group) < mib {
            let text = |_| Alphanumeric.sample_string(&mut rand::rng(), self.text_bytes);
            let texts = Vec::from_iter((0..BATCH_BYTES / self.text_bytes).map(text));
            let args = json!({ "from": self.rows, "texts": texts });
            session.mutate("add", args).await?;
            self.rows += texts.len() as u64;
        }
        admin::checkpoint(self.group.admin_ports[0]).await
    }

    /// Restarts with cold caches, and a value cache of this size or an automatic one.
    async fn restart(&mut self, bytes: Option<&str>) -> Result<()> {
        self.group.processes[0].stop();
        usage::evict(&File::open(
            self.group.directory.path().join("0/state.redb"),
        )?)?;
        self.group.processes[0].restart_with(&[
            ("FLOWER_CACHE_MODE", bytes.map_or("auto", |_| "fixed")),
            ("FLOWER_PAGE_CACHE_BYTES", bytes.map_or("", |_| "16Mi")),
            ("FLOWER_VALUE_CACHE_BYTES", bytes.unwrap_or_default()),
        ])?;
        self.group.leader().await.map(drop)
    }

    async fn measure(&self, options: &Options, choose: Choose) -> Result<Values> {
        let calls = Cell::new(0.0);
        let clients = [(); CLIENTS].map(|()| self.call(choose, &calls));
        let totals = async || -> Result<_> {
            let metrics = Metrics::scrape(self.group.admin_ports[0]).await?;
            let cpu = usage::cpu_seconds(self.group.processes[0].id()).context("no CPU time")?;
            let reads = metrics.get("flower_call_disk_reads_total")?;
            Ok(([calls.get(), cpu, reads], metrics))
        };
        let measure = async {
            let duration = options.duration_or(10);
            sleep(options.size(2 * duration, Duration::ZERO)).await;
            let ((before, _), start) = (totals().await?, Instant::now());
            sleep(duration).await;
            let (after, metrics) = totals().await?;
            let [calls, cpu, reads] = [0, 1, 2].map(|at| after[at] - before[at]);
            let cached = metrics.get("flower_value_cache_bytes")?;
            Ok(Values::from([
                (
                    Metric::CallsPerSecond,
                    calls / start.elapsed().as_secs_f64(),
                ),
                (Metric::ServerMicrosPerCall, cpu * 1e6 / calls),
                (Metric::ValueCacheMib, cached / MIB),
                (Metric::ReadsPerCall, reads / calls),
            ]))
        };
        tokio::select! {
            values = measure => values,
            failed = futures::future::try_join_all(clients) => failed.map(|_| Values::new()),
        }
    }

    /// Makes and counts calls until one fails.
    async fn call(&self, choose: Choose, calls: &Cell<f64>) -> Result<()> {
        let mut session = Session::open(&self.group).await?;
        loop {
            let keys = [(); ROWS_PER_QUERY].map(|()| choose(self.rows));
            let length = session.query("length", json!({ "keys": keys })).await?;
            ensure!(
                length == ROWS_PER_QUERY * self.text_bytes,
                "rows are missing"
            );
            calls.set(calls.get() + 1.0);
        }
    }
}

/// The automatic size should be at most 10% slower than the best fixed one.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let automatic = all.iter().filter(|measured| measured.system == AUTOMATIC);
    let check = |measured: &Measurement| {
        let rate = |label| find_labelled(all, &measured.case, label, Metric::CallsPerSecond);
        let best = FIXED.iter().filter_map(|(label, _)| rate(*label));
        let title = format!("Calls/s, {}", measured.case);
        let check = Check::at_least(&title, rate(AUTOMATIC), 0.9);
        check
            .times("the best fixed size", best.reduce(f64::max))
            .goal()
    };
    automatic.map(check).collect()
}
