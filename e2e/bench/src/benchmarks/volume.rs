//! Data several times the memory limit, on an imitated network volume, beside PostgreSQL.

mod calls;
mod catch_up;
mod data;
mod followers;
mod results;
mod servers;
mod traffic;
mod whole_reads;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum, value_parser};

use crate::host::{scratch, volume::Speed};
use crate::options::Options;
use crate::report::Samples;
use crate::systems::{System, postgres, records::Table};
pub use results::{checks, summary};
use servers::{Disk, Servers};

/// The options of the volume benchmark.
#[derive(Clone, Args)]
#[group(id = "volume")]
#[command(next_help_heading = "Volume benchmark")]
pub struct Settings {
    /// The parts to run, separated by commas [default: all but catch-up]
    #[arg(long, value_delimiter = ',', conflicts_with = "publish")]
    pub volume_parts: Vec<Part>,
    /// The size of the table, in rows of 850 bytes [default: 1250000, or 30000 with --quick]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(30_000..=10_000_000))]
    pub volume_rows: Option<u32>,
    /// Where the loaded data stays for later runs [default: bench-data in the target folder]
    #[arg(long, value_name = "DIR", conflicts_with = "publish")]
    pub volume_data: Option<PathBuf>,
}

/// A part of the volume benchmark.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Part {
    /// Lookups of random rows
    Lookups,
    /// Calls on cached rows beside two scans of cold ones
    Scans,
    /// Updates of random rows, and their longest pause
    Updates,
    /// The first write after a crash, with an empty file cache
    Restart,
    /// The speed of an export; Flower only
    Export,
    /// The speed of a snapshot for a new member; Flower only
    Snapshot,
    /// The lag of followers under full load, and a failover then; Flower only
    Followers,
    /// Predicted and measured times of a return and a rebuild, also on the local disk; Flower only
    CatchUp,
}

impl Part {
    /// The parts that run on a system, in their order.
    fn selected(options: &Options, system: System) -> Vec<Self> {
        let all = Self::value_variants().iter().copied();
        all.filter(|part| part.runs(options, system)).collect()
    }

    fn runs(self, options: &Options, system: System) -> bool {
        let chosen = &options.volume.volume_parts;
        let is_flower_only = matches!(
            self,
            Self::Export | Self::Snapshot | Self::Followers | Self::CatchUp
        );
        options.systems.contains(&system)
            && (chosen.is_empty() && self != Self::CatchUp || chosen.contains(&self))
            && (system == System::Flower || !is_flower_only)
    }
}

/// Runs the selected parts on one system after the other.
pub async fn run(options: &Options, samples: &mut Samples) -> Result<()> {
    // A missing PostgreSQL should not be noticed only after Flower's turn.
    if !Part::selected(options, System::Postgres).is_empty() {
        postgres::programs(options)?;
    }
    let rows = options.volume.volume_rows;
    let table = Table {
        rows: rows.unwrap_or(options.size(1_250_000, 30_000)),
    };
    // Published figures come from data that the published binary has written.
    let temporary = scratch(&options.data_dir)?;
    let kept = match &options.volume.volume_data {
        Some(directory) => directory.clone(),
        None if options.publish => temporary.path().into(),
        None => target_folder()?.join("bench-data"),
    };
    for _ in 0..options.rounds_or(1) {
        for system in [System::Flower, System::Postgres] {
            let parts = Part::selected(options, system);
            if !parts.is_empty() {
                let data = data::prepare(options, system, table, &kept).await?;
                run_parts(options, system, table, &data, &parts, samples).await?;
            }
        }
    }
    Ok(())
}

fn target_folder() -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let folder = program.ancestors().nth(2);
    Ok(folder.context("set --volume-data")?.into())
}

async fn run_parts(
    options: &Options,
    system: System,
    table: Table,
    data: &Path,
    parts: &[Part],
    samples: &mut Samples,
) -> Result<()> {
    let mut running = None;
    for part in parts {
        // The snapshot leaves a learner in the group, so the followers need a new one.
        if matches!(part, Part::Followers | Part::CatchUp) {
            running = None;
        }
        if *part == Part::CatchUp {
            let mut local = Servers::start(options, system, table, data, Disk::Local).await?;
            run_part(options, *part, &mut local, samples).await?;
            local.check_memory()?;
        }
        let servers = match &mut running {
            Some(servers) => servers,
            None => {
                running.insert(Servers::start(options, system, table, data, Disk::Volume).await?)
            }
        };
        let result = run_part(options, *part, servers, samples).await;
        servers.check_memory()?;
        result?;
    }
    Ok(())
}

async fn run_part(
    options: &Options,
    part: Part,
    servers: &mut Servers,
    samples: &mut Samples,
) -> Result<()> {
    let system = servers.group.system.name();
    let mut record = |case: &str, values| samples.add(case, system, values);
    let seconds = |default| options.duration_or(default);
    match part {
        Part::Lookups => {
            record(
                results::LOOKUPS,
                calls::lookups(servers, Speed::Basic, seconds(10)).await?,
            );
            record(
                results::FAST_LOOKUPS,
                calls::lookups(servers, Speed::Fast, seconds(10)).await?,
            );
        }
        Part::Scans => {
            let mixed = calls::beside_scans(servers, seconds(15)).await?;
            record(results::SCANS, mixed.scans);
            record(results::HOT_CALLS, mixed.hot_calls);
        }
        Part::Updates => {
            record(
                results::UPDATES,
                calls::updates(servers, Speed::Basic, seconds(40)).await?,
            );
            record(
                results::FAST_UPDATES,
                calls::updates(servers, Speed::Fast, seconds(40)).await?,
            );
        }
        Part::Restart => {
            // Flower writes a checkpoint every ten seconds, so this leaves the most to replay.
            let duration = seconds(9).min(Duration::from_secs(9));
            record(results::RESTART, calls::restart(servers, duration).await?);
        }
        Part::Export => record(
            results::EXPORT,
            whole_reads::export(servers, seconds(10)).await?,
        ),
        Part::Snapshot => {
            let values = whole_reads::snapshot(options, servers, seconds(10)).await?;
            record(results::SNAPSHOT, values);
        }
        Part::Followers => {
            servers.add_followers(options).await?;
            let leader = servers.group.leader().await?;
            record(
                results::GROUP_UPDATES,
                followers::lag(servers, leader, seconds(60)).await?,
            );
            record(
                results::FAILOVER,
                followers::failover(servers, leader).await?,
            );
        }
        Part::CatchUp => {
            let disk = if servers.volumes.is_empty() {
                "local disk"
            } else {
                "volume"
            };
            let record = |case: &str, values| record(&format!("{disk}: {case}"), values);
            catch_up::run(options, servers, seconds(20), record).await?;
        }
    }
    Ok(())
}
