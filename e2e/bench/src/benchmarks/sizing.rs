//! The memory recommendation beside the truth: a node predicts from one limit, and the same load then
//! runs under real limits.

mod traffic;

use std::cell::Cell;
use std::fs::File;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use flower_api::report::memory::{Basis, MemoryAdvice};
use serde_json::json;
use tokio::time::sleep;

use crate::host::{MIB, cgroup::Cgroup, usage};
use crate::http::metrics::Metrics;
use crate::options::Options;
use crate::report::{Measurement, Metric, Samples, Values, find_labelled, targets::Check};
use crate::systems::Group;
use crate::systems::flower::{Setup, admin};
use traffic::{CYCLE, Shape};

const APPLICATION: &str = include_str!("../../apps/sizing.js");
const PREDICT_FROM_MIB: u64 = 512;
/// In descending order, so that only the first must warm its caches.
const LIMITS_MIB: [u64; 12] = [896, 768, 704, 640, 576, 512, 448, 416, 384, 352, 320, 256];
const SETTLE: Duration = Duration::from_secs(3);
/// How much longer the load runs while the node says that it has not enough data.
const ADVICE_WAIT: Duration = Duration::from_secs(600);
const ADVICE: &str = "Flower, advice";
const BACKUP: &str = "Flower, backup";
const SMALLEST: &str = "Flower, smallest";

/// Loads one node, and restarts it with cold caches for each load.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    let cgroups = [Cgroup::create(PREDICT_FROM_MIB)?];
    let (_directory, url) = super::backup::archive(options)?;
    let settings = [("FLOWER_BACKUP_URL", url.as_str())];
    let mut setup = Setup::new(options, APPLICATION)?;
    setup.nodes = 1;
    setup.cgroups = &cgroups;
    setup.settings = &settings;
    let mut group = setup.start().await?;
    let rows = traffic::fill(&group, options.size(400.0, 20.0)).await?;
    eprintln!("  loaded {rows} rows");
    for shape in Shape::ALL.into_iter().take(options.size(3, 1)) {
        admin::checkpoint(group.admin_ports[0]).await?;
        group.processes[0].stop();
        usage::evict(&File::open(group.directory.path().join("0/state.redb"))?)?;
        cgroups[0].set_memory_limit(PREDICT_FROM_MIB)?;
        group.processes[0].restart()?;
        group.leader().await?;
        let trial = Trial {
            group: &group,
            cgroup: &cgroups[0],
            case: shape.name(),
            calls: Cell::new(0),
        };
        let result = tokio::select! {
            result = traffic::drive(&group, shape, rows, &trial.calls) => result,
            result = trial.run(options, samples) => result,
        };
        cgroups[0].check()?;
        result?;
    }
    Ok(())
}

/// The measurements of one load.
struct Trial<'a> {
    group: &'a Group,
    cgroup: &'a Cgroup,
    case: &'static str,
    calls: Cell<u64>,
}

impl Trial<'_> {
    async fn run(&self, options: &Options, samples: &mut Samples) -> Result<()> {
        sleep(Duration::from_secs(options.size(45, 36))).await;
        let start = Instant::now();
        let max_wait = options.size(ADVICE_WAIT, Duration::ZERO);
        while self.advice().await?.recent.basis == Basis::NotEnoughData
            && start.elapsed() < max_wait
        {
            sleep(CYCLE).await;
        }
        let waited = start.elapsed().as_secs_f64();
        let mut values = self.rates(sleep(CYCLE)).await?.0;
        values.insert(Metric::Seconds, waited);
        let estimate = self.record_advice(ADVICE, values, samples).await?.recent;

        let backup = super::backup::job(self.group, "backup", json!({ "name": self.case }));
        let (mut values, job) = self.rates(backup).await?;
        values.insert(Metric::Seconds, job?[&Metric::Seconds]);
        sleep(SETTLE).await;
        self.record_advice(BACKUP, values, samples).await?;

        self.cgroup.set_memory_limit(LIMITS_MIB[0])?;
        sleep(Duration::from_secs(options.size(15, 0))).await;
        let mut smallest = None;
        for mib in LIMITS_MIB.into_iter().take(options.size(usize::MAX, 2)) {
            self.cgroup.set_memory_limit(mib)?;
            sleep(SETTLE).await;
            let mut values = self.rates(sleep(CYCLE)).await?.0;
            if values[&Metric::CallReads] <= estimate.goal_reads_per_second as f64 {
                smallest = Some((Metric::LimitMib, mib as f64));
            }
            let point = (estimate.curve.iter()).find(|point| point.limit_bytes == mib << 20);
            let predicted = point.and_then(|point| point.reads_per_second);
            values.extend(predicted.map(|reads| (Metric::PredictedReads, reads as f64)));
            samples.add(self.case, &format!("Flower, {mib} MiB"), values);
        }
        samples.add(self.case, SMALLEST, smallest.into_iter().collect());
        Ok(())
    }

    async fn advice(&self) -> Result<MemoryAdvice> {
        let resources = admin::report(self.group.admin_ports[0]).await?.resources;
        let advice = resources.and_then(|resources| resources.memory_advice);
        advice.context("the node gives no memory advice")
    }

    /// An estimate that is not conclusive covers only the work, so it is recorded without a limit.
    async fn record_advice(
        &self,
        label: &str,
        mut values: Values,
        samples: &mut Samples,
    ) -> Result<MemoryAdvice> {
        let advice = self.advice().await?;
        let goal = advice.recent.goal_reads_per_second;
        values.insert(Metric::GoalReads, goal as f64);
        if advice.recent.basis.is_conclusive() {
            values.insert(Metric::LimitMib, advice.peak.needed_bytes as f64 / MIB);
        } else {
            eprintln!("  {}: no advice ({:?})", self.case, advice.recent.basis);
        }
        samples.add(self.case, label, values);
        Ok(advice)
    }

    /// The rates of calls and reads while `work` runs, and its result.
    async fn rates<T>(&self, work: impl Future<Output = T>) -> Result<(Values, T)> {
        let before = self.totals().await?;
        let start = Instant::now();
        let result = work.await;
        let mut values = self.totals().await?;
        for (metric, value) in &mut values {
            *value = (*value - before[metric]) / start.elapsed().as_secs_f64();
        }
        Ok((values, result))
    }

    async fn totals(&self) -> Result<Values> {
        let metrics = Metrics::scrape(self.group.admin_ports[0]).await?;
        let of_calls = metrics.get("flower_call_disk_reads_total")?;
        let of_process = metrics.get("flower_disk_read_bytes_total")? / 4_096.0;
        Ok(Values::from([
            (Metric::CallsPerSecond, self.calls.get() as f64),
            (Metric::CallReads, of_calls),
            (Metric::ProcessReads, of_process),
        ]))
    }
}

/// The advice should be within 25% of the smallest limit that met its goal, also after a backup.
pub fn checks(all: &[Measurement]) -> Vec<Check> {
    let mut checks = Vec::new();
    for case in Shape::ALL.map(Shape::name) {
        let limit = |label| find_labelled(all, case, label, Metric::LimitMib);
        for (label, suffix) in [(ADVICE, ""), (BACKUP, " with a backup")] {
            let limits = limit(label).zip(limit(SMALLEST));
            let error = limits.map(|(advice, smallest)| (advice / smallest - 1.0).abs() * 100.0);
            let title = format!("Error of the advice, {case}{suffix}, %");
            checks.push(Check::at_most(&title, error, 25.0).goal());
        }
    }
    checks
}
