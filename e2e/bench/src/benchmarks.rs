//! The benchmarks.

mod absence;
mod allocator;
mod backup;
mod budgets;
pub mod density;
mod failover;
mod features;
mod footprint;
mod history;
pub mod latency;
mod lists;
pub mod notes;
pub mod overload;
mod partitions;
mod pgbench;
mod pgo;
mod search;
mod sizing;
mod soak;
mod streams;
pub mod table;
mod tls;
mod totals;
mod traceparent;
mod upkeep;
mod value_cache;
pub mod volume;
mod watches;
mod workerd;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::garden;
use crate::host::{process::Process, usage};
use crate::options::Options;
use crate::report::summary::Summary;
use crate::report::targets::Check;
use crate::report::{Measurement, Metric, Report, Samples, Values};
use crate::systems::System;

/// A benchmark.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Name {
    /// Signed-in users of many tenants and a bundle with libraries, beside Node and PostgreSQL
    Notes,
    /// The same users on one node, beside workerd with Durable Objects
    Workerd,
    /// A plain release build beside the profile-guided one; runs only when named
    Pgo,
    /// Latency at fixed arrival rates beside PostgreSQL and etcd
    Latency,
    /// Throughput, latency, failover and idle cost beside PostgreSQL and etcd
    Table,
    /// Twice the calls that a group can serve, for 30 seconds
    Overload,
    /// Memory, cold updates, restart and catch-up with 5,000,000 orders under a 128 MiB limit
    Footprint,
    /// The return of a member after a minute, with 500,000 and 5,000,000 orders
    Absence,
    /// 1.4 GB under a 256 MiB limit on an imitated network volume, beside PostgreSQL
    Volume,
    /// The memory recommendation beside the disk reads under real limits
    Sizing,
    /// The automatic size of the value cache beside fixed ones
    ValueCache,
    /// One million values and counters beside Redis
    Density,
    /// Appends to short and long histories
    History,
    /// Maintained counts and sums at a thousand and a million rows
    Totals,
    /// mimalloc beside the system allocator
    Allocator,
    /// Delivery delay with 1,000 and 10,000 watches
    Watches,
    /// The cost of a write while each user watches a list of their own
    Lists,
    /// An audited application with timers and queues on 16 tenants and 8 Raft groups
    Garden,
    /// Memory and call cost with 10,000 partitions
    Partitions,
    /// Archiving lag and cost; backup and restore under a 128 MiB limit
    Backup,
    /// Throughput with and without TLS
    Tls,
    /// Disk space, import and lookups of pgbench's accounts under 128 MiB, beside PostgreSQL
    Accounts,
    /// The TPC-B transaction of pgbench beside PostgreSQL
    TpcB,
    /// The cost of receipts, deployments and metrics scrapes in small and large databases
    Upkeep,
    /// Text search in 10,000 and 1,000,000 rows beside PostgreSQL
    Search,
    /// The CPU time of about a hundred jobs that users do, each at two sizes
    Features,
    /// Bytes through a JavaScript stream per core-second
    Streams,
    /// The cost of a traceparent header while tracing is off
    Traceparent,
    /// Memory, open files and disk space over 30 minutes of mixed load; runs only when named or published
    Soak,
    /// Check the counts in budgets.json; needs a debug build of flower
    Budgets,
}

impl Name {
    /// The benchmarks that run if none is named.
    pub fn defaults(publish: bool) -> impl Iterator<Item = Self> {
        let all = Self::value_variants().iter().copied();
        all.filter(move |name| name.is_default(publish))
    }

    /// Whether it runs if none is named.
    pub fn is_default(self, publish: bool) -> bool {
        match publish {
            // The allocator benchmark costs another release build, which is not shipped.
            true => self.is_published() && self != Self::Allocator,
            false => !matches!(self, Self::Budgets | Self::Pgo | Self::Soak),
        }
    }

    /// Whether the performance page shows its results.
    pub fn is_published(self) -> bool {
        self.summarizer().is_some()
    }

    /// The figures that the performance page shows.
    pub fn summary(self, all: &[Measurement]) -> Summary {
        self.summarizer()
            .map_or_else(Summary::default, |summarize| summarize(all))
    }

    fn summarizer(self) -> Option<fn(&[Measurement]) -> Summary> {
        Some(match self {
            Self::Notes => notes::summary,
            Self::Workerd => workerd::summary,
            Self::Latency => latency::summary,
            Self::Table => table::summary,
            Self::Overload => overload::summary,
            Self::Footprint => footprint::summary,
            Self::Absence => absence::summary,
            Self::Volume => volume::summary,
            Self::Density => density::summary,
            Self::History => history::summary,
            Self::Allocator => allocator::summary,
            Self::Lists => lists::summary,
            Self::Garden => garden::summary,
            Self::Partitions => partitions::summary,
            Self::Backup => backup::summary,
            Self::Tls => tls::summary,
            Self::Search => search::summary,
            Self::Streams => streams::summary,
            Self::Soak => soak::summary,
            Self::Accounts | Self::TpcB => pgbench::summary,
            Self::Budgets
            | Self::Features
            | Self::Pgo
            | Self::Sizing
            | Self::Totals
            | Self::Traceparent
            | Self::Upkeep
            | Self::ValueCache
            | Self::Watches => return None,
        })
    }

    /// Compares this benchmark's measurements with its targets.
    pub fn checks(self, all: &[Measurement]) -> Result<Vec<Check>> {
        Ok(match self {
            Self::Notes => notes::checks(all),
            Self::Latency => latency::checks(all),
            Self::Overload => overload::checks(all),
            Self::Table => table::checks(all),
            Self::Footprint => footprint::checks(all),
            Self::Absence => absence::checks(all),
            Self::Volume => volume::checks(all),
            Self::Sizing => sizing::checks(all),
            Self::Density => density::checks(all),
            Self::History => history::checks(all),
            Self::Totals => totals::checks(all),
            Self::Garden => garden::checks(all),
            Self::Partitions => partitions::checks(all),
            Self::Backup => backup::checks(all),
            Self::Tls => tls::checks(all),
            Self::Budgets => budgets::checks(all)?,
            Self::Accounts | Self::TpcB => pgbench::checks(all),
            Self::Features => features::checks(all),
            Self::Upkeep => upkeep::checks(all),
            Self::Streams => streams::checks(all),
            Self::Search => search::checks(all),
            Self::Traceparent => traceparent::checks(all),
            Self::Soak => soak::checks(all),
            Self::Watches => watches::checks(all),
            Self::Lists => lists::checks(all),
            Self::ValueCache => value_cache::checks(all),
            Self::Allocator | Self::Pgo | Self::Workerd => Vec::new(),
        })
    }
}

/// Runs one benchmark.
pub async fn run(name: Name, options: &Options) -> Result<Report> {
    let build = build(options)?;
    let mut samples = Samples::default();
    let mut garden = None;
    match name {
        Name::Notes => notes::run(options, &mut samples).await?,
        Name::Workerd => workerd::run(options, &mut samples).await?,
        Name::Pgo => pgo::run(options, &mut samples).await?,
        Name::Latency => latency::run(options, &mut samples).await?,
        Name::Overload => overload::run(options, &mut samples).await?,
        Name::Table => table::run(options, &mut samples).await?,
        Name::Footprint => footprint::run(options, &mut samples).await?,
        Name::Absence => absence::run(options, &mut samples).await?,
        Name::Volume => volume::run(options, &mut samples).await?,
        Name::Sizing => sizing::run(options, &mut samples).await?,
        Name::Density => density::run(options, &mut samples).await?,
        Name::History => history::run(options, &mut samples).await?,
        Name::Totals => totals::run(options, &mut samples).await?,
        Name::Allocator => allocator::run(options, &mut samples).await?,
        Name::Watches => watches::run(options, &mut samples).await?,
        Name::Lists => lists::run(options, &mut samples).await?,
        Name::ValueCache => value_cache::run(options, &mut samples).await?,
        Name::Garden => garden = Some(garden::run(options, &mut samples).await?),
        Name::Partitions => partitions::run(options, &mut samples).await?,
        Name::Backup => backup::run(options, &mut samples).await?,
        Name::Tls => tls::run(options, &mut samples).await?,
        Name::Accounts => pgbench::accounts(options, &mut samples).await?,
        Name::TpcB => pgbench::tpc_b(options, &mut samples).await?,
        Name::Features => features::run(options, &mut samples)?,
        Name::Upkeep => upkeep::run(options, &mut samples).await?,
        Name::Streams => streams::run(options, &mut samples).await?,
        Name::Search => search::run(options, &mut samples).await?,
        Name::Traceparent => traceparent::run(options, &mut samples).await?,
        Name::Soak => soak::run(options, &mut samples).await?,
        Name::Budgets => budgets::run(options, &mut samples).await?,
    }
    let measurements = samples.summarize();
    let mut versions = Vec::new();
    for system in [System::Flower].into_iter().chain(System::PEERS) {
        let local = options.target.url.is_empty();
        if local && measurements.iter().any(|measured| measured.is_of(system)) {
            versions.push(system.version(options)?);
        }
    }
    Ok(Report {
        command: options.command(name),
        date: jiff::Timestamp::now().strftime("%F").to_string(),
        machine: crate::host::describe(),
        build,
        versions,
        checks: name.checks(&measurements)?,
        measurements,
        garden,
    })
}

/// Identifies the measured binary.
pub fn build(options: &Options) -> Result<String> {
    if !options.target.url.is_empty() {
        return Ok(String::new());
    }
    let path = options.flower()?;
    let binary = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(hex::encode(&Sha256::digest(binary)[..6]))
}

/// A server's resident memory, its own part of that, and its highest resident memory.
fn memory(process: &Process) -> Result<Values> {
    Ok(Values::from([
        (Metric::ResidentMib, usage::status_mib(process, "VmRSS:")?),
        (Metric::OwnMib, usage::own_mib(process)?),
        (Metric::PeakMib, usage::status_mib(process, "VmHWM:")?),
    ]))
}
