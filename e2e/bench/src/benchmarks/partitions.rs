//! The cost of many small partitions, compared with the same rows in a single one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use http::Method;
use serde_json::json;

use crate::host::usage;
use crate::http::{Http, Protocol, metrics::Metrics};
use crate::load::Load;
use crate::options::Options;
use crate::report::summary::{Summary, results};
use crate::report::{
    Measurement, Metric, Samples, Values, number, targets::Check, wording::describe,
};
use crate::systems::flower::{
    self, Setup,
    sharded::{KEYS_PER_SHARD, Shard},
};
use crate::systems::{Client, Group};
use crate::workload::Operation;

const SINGLE: &str = "Flower, single";
const MANY: &str = "Flower, many";
const RATIO: &str = "Flower, many / single";
const IDLE: &str = "idle after loading";
const BOUNDED: &str = "idle after loading, 128 MiB limit";
const RESTARTED: &str = "idle after a restart";
const LOADERS: usize = 32;
/// Settings that keep the caches too small for the data, as in any database larger than memory.
const SMALL_CACHES: &[(&str, &str)] = &[
    ("FLOWER_PROFILE", "small"),
    ("FLOWER_MEMORY_LIMIT_BYTES", "128Mi"),
];

/// Each workload's name and operation, and whether it uses the keys of all partitions or of one.
const CASES: [(&str, Operation, bool); 4] = [
    ("reads of one tenant", Operation::Read, false),
    ("reads of all tenants", Operation::Read, true),
    ("writes to one tenant", Operation::Write, false),
    ("writes to all tenants", Operation::Write, true),
];

pub(super) struct Database {
    label: &'static str,
    pub group: Group,
    shards: Arc<[Shard]>,
}

/// Loads two one-node groups with the same rows, and alternates between them.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let tenants = options.size(10_000, 200);
    let mut databases = Vec::new();
    for (label, partitions) in [(SINGLE, 1), (MANY, tenants)] {
        let load = |settings| Database::load(options, label, settings, tenants, partitions);
        samples.add(BOUNDED, label, load(SMALL_CACHES).await?.1);
        let (mut database, idle) = load(&[]).await?;
        samples.add(IDLE, label, idle);
        let start = Instant::now();
        database.group.processes[0].restart()?;
        database.group.leader().await?;
        samples.add(RESTARTED, label, database.idle(start, partitions).await?);
        databases.push(database);
    }
    let mut ratios = Vec::new();
    for (case, operation, all) in CASES {
        let load = Load::new(
            operation,
            KEYS_PER_SHARD * if all { tenants as u32 } else { 1 },
        );
        // A write run must span many checkpoints.
        let long = operation == Operation::Write && all;
        let duration = options.duration() * if long { options.size(4, 1) } else { 1 };
        for _ in 0..options.rounds() {
            let mut sides = Vec::new();
            for database in &databases {
                sides.push((&database.group, database.connect(load.clients).await?));
            }
            let measured = load.alternate(sides, duration).await?;
            // Two medians could come from rounds with different machine speeds.
            let cost = |side: usize| measured[side][&Metric::ServerMicrosPerCall];
            ratios.push((case, cost(1) / cost(0)));
            for (database, values) in databases.iter().zip(measured) {
                samples.add(case, database.label, values);
            }
        }
    }
    // Added last, so that they form one table.
    for (case, ratio) in ratios {
        samples.add(case, RATIO, Values::from([(Metric::CpuRatio, ratio)]));
    }
    Ok(())
}

fn name(index: usize) -> String {
    format!("tenant-{index:05}")
}

impl Database {
    /// Starts a node and spreads `tenants` over `partitions`. Also returns its idle figures.
    pub async fn load(
        options: &Options,
        label: &'static str,
        settings: &'static [(&'static str, &'static str)],
        tenants: usize,
        partitions: usize,
    ) -> Result<(Self, Values)> {
        let mut setup = Setup::new(options, flower::KV)?;
        (setup.nodes, setup.settings) = (1, settings);
        let database = Self {
            label,
            group: setup.start().await?,
            shards: (0..tenants)
                .map(|index| Shard::new(&name(index % partitions)))
                .collect(),
        };
        let start = Instant::now();
        try_join_all((0..LOADERS).map(|first| database.create(first, partitions))).await?;
        try_join_all((0..LOADERS).map(|first| database.fill(first))).await?;
        let idle = database.idle(start, partitions).await?;
        Ok((database, idle))
    }

    async fn create(&self, first: usize, partitions: usize) -> Result<()> {
        let mut http = Http::connect(self.group.admin_ports[0], Protocol::Http1).await?;
        let route = flower::route(Method::POST, "/v1/admin/partitions", None, None);
        for index in (first..partitions).step_by(LOADERS) {
            let request = json!({ "name": name(index) }).to_string();
            http.send(&route, None, request.into()).await?;
        }
        Ok(())
    }

    async fn fill(&self, first: usize) -> Result<()> {
        let mut http = Http::connect(self.group.ports[0], Protocol::Http1).await?;
        for index in (first..self.shards.len()).step_by(LOADERS) {
            self.shards[index].fill(&mut http, index as u32).await?;
        }
        Ok(())
    }

    /// The time since `start`, and the memory after a checkpoint and a pause.
    async fn idle(&self, start: Instant, partitions: usize) -> Result<Values> {
        let (seconds, port) = (start.elapsed().as_secs_f64(), self.group.admin_ports[0]);
        flower::admin::checkpoint(port).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let wakeups = usage::wakeups(&self.group.processes, Duration::from_secs(1)).await?;
        let found = Metrics::scrape(port).await?.get("flower_partitions")?;
        ensure!(
            found == partitions as f64,
            "the node has {found} partitions instead of {partitions}"
        );
        Ok(Values::from([
            (Metric::Seconds, seconds),
            (Metric::Partitions, found),
            (
                Metric::ResidentMib,
                usage::resident_mib(&self.group.processes[0])?,
            ),
            (Metric::DataMib, flower::file_mib(&self.group).await?),
            (Metric::WakeupsPerSecond, wakeups),
        ]))
    }

    async fn connect(&self, count: usize) -> Result<Vec<Client>> {
        let all = Http::connect_many(self.group.ports[0], Protocol::H2c, count).await?;
        let client = |http| Client::Sharded(http, self.shards.clone());
        Ok(all.into_iter().map(client).collect())
    }
}

/// Limits the memory of an idle partition and the extra CPU time of a call.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let get = |case, label, metric| crate::report::find_labelled(all, case, label, metric);
    let memory = [BOUNDED, RESTARTED, IDLE].map(|case| {
        let extra = |metric| Some(get(case, MANY, metric)? - get(case, SINGLE, metric)?);
        let each = extra(Metric::ResidentMib)
            .zip(extra(Metric::Partitions))
            .map(|(mib, count)| mib.max(0.0) * 1024.0 / count);
        Check {
            // Without a limit, nothing is evicted, so the figure includes each partition's records.
            required: case != IDLE,
            ..Check::at_most(&format!("KiB per partition, {case}"), each, 2.0)
        }
    });
    let cost = CASES.map(|(case, _, all_tenants)| {
        let ratio = get(case, RATIO, Metric::CpuRatio);
        // Each change of partition resets the JavaScript heap.
        Check::at_most(
            &format!("CPU per call, {case}"),
            ratio,
            if all_tenants { 1.5 } else { 1.1 },
        )
        .times("a single partition", Some(1.0))
        .goal()
    });
    memory.into_iter().chain(cost).collect()
}

/// The figures for the performance page.
pub fn summary(all: &[Measurement]) -> Summary {
    results(
        checks(all)
            .into_iter()
            .map(|check| match check.relative_to {
                Some(_) => (check.title, describe(Metric::CpuRatio, check.value)),
                None => (
                    format!("Extra memory in {}", check.title),
                    check.value.map(number),
                ),
            }),
    )
    .into()
}
