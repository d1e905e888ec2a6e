//! The cost of a write while each user watches a list of their own.

mod summary;
mod users;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::json;
use tokio::time::sleep;

use crate::host::{TIMEOUT, cgroup::Cgroup, usage};
use crate::http::{Http, Protocol, metrics::Metrics};
use crate::load::Latencies;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, targets::Check};
use crate::systems::Group;
use crate::systems::flower::{self, Partition, Session, Setup};
pub use summary::summary;
use users::Users;

const APPLICATION: &str = include_str!("../../apps/lists.js");
const LIMITS_MIB: [u64; 3] = [256, 512, 1_024];
/// The limit under which few and many watches are compared.
const COMPARISON_MIB: u64 = 1_024;
/// The name, the tenants and the rows of each list.
const SHAPES: [(&str, usize, usize); 4] = [
    ("50 rows", 1, 50),
    ("1,000 tenants", 1_000, 50),
    ("5 rows", 1, 5),
    ("500 rows", 1, 500),
];
const FEW_WATCHES: usize = 100;
const WRITES: u32 = 200;
const FILL_ROWS: usize = 2_000;
const FEW: &str = "Flower, few";
const MANY: &str = "Flower, many";
const FULL: &str = "Flower, at the limit";
const RELIEVED: &str = "Flower, after pressure";
const RECONNECTING: &str = "Flower, reconnecting";

/// Fills a node up to each watch limit, and compares few watches with many for each shape.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    for mib in LIMITS_MIB.into_iter().take(options.size(3, 1)) {
        if options.selects(&limit_case(mib)) {
            let cgroups = [Cgroup::create(mib)?];
            let result = at_the_limit(options, &cgroups, &limit_case(mib), samples).await;
            cgroups[0].check().and(result)?;
        }
    }
    for (case, tenants, rows) in SHAPES.into_iter().take(options.size(4, 1)) {
        if options.selects(case) {
            let cgroups = [Cgroup::create(COMPARISON_MIB)?];
            let node = Node::start(options, &cgroups, tenants).await?;
            let users = options.size(10_000, 1_000);
            node.fill(users, rows).await?;
            for (label, count) in [(FEW, FEW_WATCHES), (MANY, users)] {
                let (mut users, memory) = node.watch(count).await?;
                for _ in 0..options.rounds() {
                    let mut values = node.write(&mut users).await?;
                    values.extend(memory.clone());
                    samples.add(case, label, values);
                }
            }
        }
    }
    Ok(())
}

fn limit_case(mib: u64) -> String {
    format!("{mib} MiB")
}

async fn at_the_limit(
    options: &Options,
    cgroups: &[Cgroup],
    case: &str,
    samples: &mut Samples,
) -> Result<()> {
    let mut node = Node::start(options, cgroups, 1).await?;
    let count = node.metric("flower_watch_limit").await? as usize;
    node.fill(count, 50).await?;
    let (mut users, mut values) = node.watch(count).await?;
    values.extend(node.write(&mut users).await?);
    samples.add(case, FULL, values);

    node.cause_pressure().await?;
    samples.add(case, RELIEVED, node.write(&mut users).await?);

    node.group.processes[0].restart()?;
    let admitted = users.count();
    drop(users);
    node.group.leader().await?;
    let start = Instant::now();
    let mut latencies = Latencies::default();
    tokio::select! {
        opened = Users::open(node.group.ports[0], &node.tenants, admitted) => drop(opened?),
        failed = node.call_steadily(count, &mut latencies) => failed?,
    }
    let mut values = latencies.values();
    values.insert(Metric::Seconds, start.elapsed().as_secs_f64());
    samples.add(case, RECONNECTING, values);
    Ok(())
}

/// A single node with default settings.
struct Node {
    group: Group,
    tenants: Vec<String>,
}

impl Node {
    async fn start(options: &Options, cgroups: &[Cgroup], tenants: usize) -> Result<Self> {
        let mut setup = Setup::new(options, APPLICATION)?;
        (setup.nodes, setup.cgroups) = (1, cgroups);
        let group = setup.start().await?;
        let tenants = Vec::from_iter((0..tenants).map(|index| format!("tenant-{index}")));
        let mut http = Http::connect(group.admin_ports[0], Protocol::Http1).await?;
        let route = flower::route(Method::POST, "/v1/admin/partitions", None, None);
        for name in &tenants {
            let request = json!({ "name": name }).to_string();
            http.send(&route, None, request.into()).await?;
        }
        Ok(Self { group, tenants })
    }

    async fn metric(&self, name: &str) -> Result<f64> {
        Metrics::scrape(self.group.admin_ports[0]).await?.get(name)
    }

    async fn fill(&self, users: usize, rows: usize) -> Result<()> {
        let users = users.div_ceil(self.tenants.len());
        for tenant in &self.tenants {
            let mut session = Session::open_in(&self.group, tenant).await?;
            for from in (0..users * rows).step_by(FILL_ROWS) {
                let to = (from + FILL_ROWS).min(users * rows);
                let args = json!({ "from": from, "to": to, "users": users });
                session.mutate("fill", args).await?;
            }
        }
        flower::admin::checkpoint(self.group.admin_ports[0]).await
    }

    /// Opens watches, and measures their memory.
    async fn watch(&self, count: usize) -> Result<(Users, Values)> {
        let outside_caches = async || -> Result<f64> {
            let metrics = Metrics::scrape(self.group.admin_ports[0]).await?;
            let caches = ["query_cache", "value_cache", "javascript_heap"];
            let caches = caches.map(|name| metrics.get(&format!("flower_{name}_bytes")));
            let caches: f64 = caches.into_iter().sum::<Result<_>>()?;
            Ok(metrics.get("flower_resident_own_bytes")? - caches)
        };
        let before = outside_caches().await?;
        let users = Users::open(self.group.ports[0], &self.tenants, count).await?;
        let each = |bytes: f64| bytes.max(0.0) / 1_024.0 / users.count() as f64;
        let read_sets = self.metric("flower_watch_read_set_bytes").await?;
        let mut values = Values::from([(Metric::ReadSetKibPerWatch, each(read_sets))]);
        if count > FEW_WATCHES {
            values.insert(Metric::KibPerWatch, each(outside_caches().await? - before));
        }
        Ok((users, values))
    }

    /// Changes the lists of random users, one at a time, and waits for each update.
    async fn write(&self, users: &mut Users) -> Result<Values> {
        let mut http = Http::connect(self.group.ports[0], Protocol::Http1).await?;
        let cpu = || usage::cpu_seconds(self.group.processes[0].id()).context("no CPU time");
        let evaluations = self.metric("flower_query_evaluations_total").await?;
        let before = cpu()?;
        for serial in 0..WRITES {
            let index = rand::random_range(0..users.count());
            let (tenant, user) = users.name(index);
            let route = Partition(tenant, None).mutation(["add", "edit"][serial as usize % 2]);
            let text = format!("{:060}", rand::random::<u64>());
            let args = json!({ "user": user, "text": text }).to_string();
            flower::send_mutation(&mut http, &route, args.into()).await?;
            users.wait_for(index, &text).await?;
        }
        let seconds = cpu()? - before;
        let evaluations = self.metric("flower_query_evaluations_total").await? - evaluations;
        Ok(Values::from([
            (Metric::Watches, self.metric("flower_watches").await?),
            (Metric::EvaluationsPerCall, evaluations / f64::from(WRITES)),
            (
                Metric::ServerMicrosPerCall,
                seconds * 1e6 / f64::from(WRITES),
            ),
        ]))
    }

    /// Leaves large results unread until the node halves its caches once more, or refuses one.
    async fn cause_pressure(&self) -> Result<()> {
        let sheds = async || self.metric("flower_cache_sheds_total").await;
        let (before, start) = (sheds().await?, Instant::now());
        let mut stalled = Vec::new();
        while sheds().await? == before {
            ensure!(start.elapsed() < 4 * TIMEOUT, "memory never became short");
            let path = format!("/v1/p/{}/q/report", self.tenants[0]);
            let args = json!({ "nonce": stalled.len() });
            let (socket, status) = users::post(self.group.ports[0], &path, &args).await?;
            stalled.push(socket);
            if status.starts_with(b"HTTP/1.1 429") {
                break;
            }
        }
        drop(stalled);
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }

    /// Alternates uncached reads and writes until one fails.
    async fn call_steadily(&self, users: usize, latencies: &mut Latencies) -> Result<()> {
        let mut session = Session::open_in(&self.group, &self.tenants[0]).await?;
        for nonce in 0_u64.. {
            let (user, start) = (rand::random_range(0..users), Instant::now());
            match nonce % 2 {
                0 => {
                    session
                        .query("first", json!({ "user": user, "nonce": nonce }))
                        .await?
                }
                _ => {
                    session
                        .mutate("edit", json!({ "user": user, "text": "" }))
                        .await?
                }
            };
            latencies.record(start.elapsed());
            sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }
}

/// A write should cost what it changes, however many users watch.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let mut checks = Vec::new();
    for case in LIMITS_MIB.map(limit_case) {
        for (label, suffix) in [(FULL, ""), (RELIEVED, " after pressure")] {
            let evaluations = find_labelled(all, &case, label, Metric::EvaluationsPerCall);
            let title = format!("Evaluations per write, {case}{suffix}");
            checks.push(Check::at_most(&title, evaluations, 2.0));
        }
        let latency = find_labelled(all, &case, RECONNECTING, Metric::P99Ms);
        let title = format!("p99 of other calls while all reconnect, {case}, ms");
        checks.push(Check::at_most(&title, latency, 1_000.0).goal());
    }
    for (case, ..) in SHAPES {
        let cpu = |label| find_labelled(all, case, label, Metric::ServerMicrosPerCall);
        let check = Check::at_most(&format!("CPU per write, {case}"), cpu(MANY), 1.5);
        checks.push(check.times("that with 100 watches", cpu(FEW)).goal());
    }
    checks
}
