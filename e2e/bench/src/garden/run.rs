//! One run against Flower: load, leader kills, drain and audit.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::actors::Shared;
use super::audit::Findings;
use super::cluster::Cluster;
use super::results::{GroupResult, Lifecycle, NodeResult, Run};
use super::servers::{self, Failover, Meter, Resources};
use super::settings::Settings;
use super::tally::Tally;
use super::workload::Window;
use crate::host::usage;
use crate::options::Options;
use crate::systems::Group;

/// The measurements of the processes. The lists are by group, or empty if they do not apply.
struct Measured {
    failovers: Vec<Failover>,
    resources: Vec<Resources>,
    driver_cpu_seconds: f64,
}

/// Runs the workload on new tenants.
pub async fn run(
    name: &str,
    options: &Options,
    settings: Settings,
    application: &str,
) -> Result<Run> {
    let Cluster {
        mut groups,
        client,
        tenants,
    } = Cluster::prepare(options, &settings, application).await?;
    usage::settle().await;
    let shared = Arc::new(Shared {
        window: Window::after_warmup(&settings),
        tallies: (0..settings.groups).map(|_| Mutex::default()).collect(),
        counters: (0..settings.groups).map(|_| Mutex::default()).collect(),
        drained: false.into(),
        settings,
        client,
        tenants,
    });
    eprintln!("  {name}: load started for {} s", shared.settings.duration);
    let couriers = 0..shared.settings.groups * shared.settings.workers;
    let couriers: JoinSet<_> = couriers
        .map(|index| shared.clone().courier(index))
        .collect();
    let measured = load(&shared, &mut groups).await?;
    shared.drain().await;
    couriers.join_all().await;
    conclude(name, &shared, &groups, measured).await
}

async fn load(shared: &Arc<Shared>, groups: &mut [Group]) -> Result<Measured> {
    let Window { start, end } = shared.window;
    let driver = || usage::cpu_seconds(std::process::id()).context("cannot read the CPU clock");
    let customers = 0..shared.settings.customers();
    let customers: JoinSet<_> = customers
        .map(|index| shared.clone().customer(index))
        .collect();
    sleep_until(start.into()).await;
    let before = driver()?;
    let mut meters = groups
        .iter_mut()
        .map(Meter::start)
        .collect::<Result<Vec<_>>>()?;
    let mut failovers = Vec::new();
    if shared.settings.chaos {
        sleep_until((start + (end - start) / 2).into()).await;
        let meters = meters.iter_mut().enumerate();
        failovers =
            try_join_all(meters.map(|(index, meter)| meter.kill_leader(shared, index))).await?;
    }
    customers.join_all().await;
    Ok(Measured {
        failovers,
        driver_cpu_seconds: driver()? - before,
        resources: meters
            .into_iter()
            .map(Meter::finish)
            .collect::<Result<_>>()?,
    })
}

/// Audits every tenant and summarizes the run.
async fn conclude(
    name: &str,
    shared: &Shared,
    groups: &[Group],
    measured: Measured,
) -> Result<Run> {
    let settings = &shared.settings;
    let (mut failovers, mut resources) = (
        measured.failovers.into_iter(),
        measured.resources.into_iter(),
    );
    let (mut total, mut all_orders, mut all_audits) =
        (Tally::default(), Lifecycle::default(), Findings::default());
    let mut results = Vec::new();
    for (index, tenants) in shared.tenants.chunks(settings.tenants).enumerate() {
        let (mut orders, mut audits) = (Lifecycle::default(), Findings::default());
        let failover = failovers.next();
        for tenant in tenants {
            let stored = tenant.stored(&shared.client).await;
            let stored = stored.with_context(|| format!("cannot audit {}", tenant.name))?;
            audits.merge(&tenant.ledger.lock().audit(&stored));
            orders.add(&stored.orders, settings.bake_ms, failover.as_ref());
            all_orders.add(&stored.orders, settings.bake_ms, failover.as_ref());
        }
        if let Some(group) = groups.get(index) {
            audits.replicas(&servers::checksums(group).await?);
        }
        let tally = shared.tallies[index].lock();
        total.merge(&tally);
        all_audits.merge(&audits);
        results.push(GroupResult {
            tenants: tenants.iter().map(|tenant| tenant.name.clone()).collect(),
            calls: tally.calls(),
            orders: orders.summary(),
            counters: shared.counters[index].lock().clone(),
            resources: resources.next(),
            audits,
            failover,
        });
    }
    let nodes = shared.client.nodes.iter().map(|node| NodeResult {
        address: node.endpoint.to_string(),
        attempts: node.attempts.load(Relaxed),
        failures: node.failures.load(Relaxed),
        proxied: node.proxied.load(Relaxed),
    });
    Ok(Run {
        name: name.into(),
        started: format!(
            "{:.0}",
            jiff::Timestamp::now() - shared.window.start.elapsed()
        ),
        settings: settings.clone(),
        calls: total.calls(),
        histogram: total.all().buckets(),
        timeline: total.timeline,
        orders: all_orders.summary(),
        audits: all_audits,
        driver_cpu_seconds: measured.driver_cpu_seconds,
        driver_peak_mib: usage::field(&usage::read("/proc/self/status"), "VmHWM:")
            .map(|kib| kib / 1024.0),
        groups: results,
        nodes: nodes.collect(),
    })
}
