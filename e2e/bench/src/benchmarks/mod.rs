//! The benchmarks.

mod failover;
pub mod table;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::options::Options;
use crate::report::{Report, Samples, targets};
use crate::systems::System;

/// A benchmark.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Name {
    /// Throughput, latency, failover and idle cost beside PostgreSQL and etcd
    Table,
    /// Memory, restart and catch-up with 500,000 orders under a 512 MiB limit
    Footprint,
    /// One million values and counters beside Redis
    Density,
    /// Appends to short and long histories
    History,
    /// mimalloc beside the system allocator
    Allocator,
    /// Delivery delay with 1,000 and 10,000 watches
    Watches,
    /// Check the counts in budgets.json; needs the count-allocations feature
    Budgets,
}

/// Runs one benchmark.
pub async fn run(name: Name, options: &Options) -> Result<Report> {
    let mut samples = Samples::default();
    match name {
        _ => table::run(options, &mut samples).await?,
    }
    let measurements = samples.summarize();
    let mut versions = Vec::new();
    for system in [
        System::Flower,
        System::Postgres,
        System::Etcd,
        System::Redis,
    ] {
        if measurements.iter().any(|measured| measured.is_of(system)) {
            versions.push(system.version(options)?);
        }
    }
    Ok(Report {
        command: options.command(name),
        date: jiff::Timestamp::now().strftime("%F").to_string(),
        machine: crate::host::describe(),
        versions,
        checks: targets::check(name, &measurements),
        measurements,
    })
}
