//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum, value_parser};

use crate::benchmarks::{Name, density, overload, table::Row, volume};
use crate::garden::settings::{Settings, Target};
use crate::host::cgroup::CpuQuota;
use crate::http::Protocol;
use crate::report::page;
use crate::systems::System;

/// The options that do not apply to a comparison of two binaries.
const NOT_PAIRED: [&str; 6] = [
    "publish",
    "preview",
    "gate",
    "systems",
    "url",
    "flower_baseline",
];

/// Benchmarks the Flower server beside PostgreSQL, etcd, Redis and workerd.
#[derive(Clone, Parser)]
#[command(version, args_override_self = true)]
pub struct Options {
    /// Benchmarks to run [default: all except pgo, soak and budgets]
    pub names: Vec<Name>,
    /// Use small data sets and one short round
    #[arg(long)]
    pub quick: bool,
    /// Exit with status 1 if a required target is missed or a call fails
    #[arg(long)]
    pub gate: bool,
    /// Format of the results; progress goes to standard error
    #[arg(long, default_value = "table")]
    pub output: Output,
    /// Put the results of the plain release build on the performance page; without names, those that it lacks
    #[arg(long, conflicts_with_all = ["quick", "rows", "systems", "protocols", "url"])]
    pub publish: bool,
    /// Write the page to this directory instead, for any binary and options
    #[arg(long, value_name = "DIR", conflicts_with = "publish")]
    pub preview: Option<PathBuf>,
    /// Only rewrite the performance page from the recorded results
    #[arg(long, conflicts_with_all = ["names", "publish", "against"])]
    pub render: bool,
    /// Rows of the table benchmark, separated by commas [default: all]
    #[arg(long, value_delimiter = ',')]
    pub rows: Vec<Row>,
    /// Systems to compare in the benchmarks that have peers
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "flower,postgres,node,etcd,redis,workerd,echo"
    )]
    pub systems: Vec<System>,
    /// Protocols for Flower in the table benchmark; the latency benchmark and --against use the first
    #[arg(long, value_delimiter = ',', default_value = "http1,h2c")]
    pub protocols: Vec<Protocol>,
    /// Duration of each run [default: 2 or 3; 9 to 60 in the volume benchmark; 1 with --quick]
    #[arg(long, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: Option<u64>,
    /// Runs of each workload and system [default: 3 to 9, depending on the benchmark; 1 with --quick]
    #[arg(long, value_parser = value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Environment variable for the Flower nodes; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = variable)]
    pub env: Vec<(String, String)>,
    /// Flower's memory limit in the density benchmark
    #[arg(long, default_value_t = density::LIMIT_MIB, value_name = "MIB", value_parser = value_parser!(u64).range(16..=1 << 20))]
    pub density_limit: u64,
    /// The largest size in the footprint and absence benchmarks [default: 5000000; 1000000 to publish absence; 50000 with --quick]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(50_000..))]
    orders: Option<u32>,
    /// The most connections to each node in the overload benchmark
    #[arg(long, default_value_t = overload::CONNECTIONS, value_name = "COUNT", value_parser = value_parser!(u32).range(overload::CLIENTS as i64..=10_000))]
    pub overload_connections: u32,
    /// Directory for temporary data; it must be on a disk for fsync to be measured
    #[arg(long, default_value = "/var/tmp", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// The flower binary [default: the one beside this program]
    #[arg(long, value_name = "PATH")]
    flower: Option<PathBuf>,
    /// Compare --flower with this binary in alternating rounds of notes (the default), latency or table
    #[arg(long, value_name = "PATH", conflicts_with_all = NOT_PAIRED)]
    pub against: Option<PathBuf>,
    /// With --against, features, latency, lists, notes, overload or value-cache, run only the workloads whose names contain this text
    #[arg(long, value_name = "TEXT", conflicts_with = "publish")]
    pub only: Option<String>,
    /// A flower binary built with --no-default-features, for the allocator benchmark
    #[arg(long, value_name = "PATH")]
    pub flower_system_allocator: Option<PathBuf>,
    /// A release build without the optimization profile, for the pgo and allocator benchmarks
    #[arg(long, value_name = "PATH")]
    pub flower_plain: Option<PathBuf>,
    /// An earlier flower binary to measure beside it in the watches benchmark
    #[arg(long, value_name = "PATH")]
    pub flower_baseline: Option<PathBuf>,
    /// The etcd binary
    #[arg(long, default_value = "etcd", value_name = "PATH")]
    pub etcd: PathBuf,
    /// The bin directory of PostgreSQL 15 or later [default: the newest in /usr/lib/postgresql]
    #[arg(long, value_name = "DIR")]
    pub postgres: Option<PathBuf>,
    /// The Redis binary
    #[arg(long, default_value = "redis-server", value_name = "PATH")]
    pub redis: PathBuf,
    /// Run the echo server on this port
    #[arg(long, hide = true)]
    pub serve_echo: Option<u16>,
    /// Serve the imitated volume that has this directory
    #[arg(long, hide = true)]
    pub serve_volume: Option<PathBuf>,
    /// The cores that the servers may use. The latency benchmark sets it for some rows.
    #[arg(skip)]
    pub cpu_quota: Option<CpuQuota>,
    /// The time added to each server's fsyncs. The notes benchmark sets it for some rows.
    #[arg(skip)]
    pub fsync_delay_micros: Option<u32>,
    /// The parts and the data of the volume benchmark.
    #[command(flatten)]
    pub volume: volume::Settings,
    /// The workload of the garden benchmark.
    #[command(flatten)]
    pub garden: Settings,
    /// Its cluster and files.
    #[command(flatten)]
    pub target: Target,
}

/// A format for results.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Output {
    /// Aligned Markdown tables
    Table,
    /// One JSON document
    Json,
}

fn variable(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    Ok((name.into(), value.into()))
}

/// The command-line spelling of a value.
pub fn spelling(value: &impl ValueEnum) -> String {
    value
        .to_possible_value()
        .expect("no value is skipped")
        .get_name()
        .to_owned()
}

/// The flag that selects `chosen`, unless that is the default of all values.
fn selection<T: ValueEnum + PartialEq>(flag: &str, chosen: &[T]) -> Option<String> {
    let is_default = chosen.is_empty() || chosen == T::value_variants();
    let names: Vec<_> = chosen.iter().map(spelling).collect();
    (!is_default).then(|| format!("{flag} {}", names.join(",")))
}

impl Options {
    /// Chooses between the full size and the size for `--quick`.
    pub fn size<T>(&self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    /// The duration of each run.
    pub fn duration(&self) -> Duration {
        self.duration_or(3)
    }

    /// Like [`Self::duration`], for a run that needs another default, in seconds.
    pub fn duration_or(&self, default: u64) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(self.size(default, 1)))
    }

    /// The number of runs of each workload and system.
    pub fn rounds(&self) -> u32 {
        self.rounds_or(3)
    }

    /// Like [`Self::rounds`], for a benchmark whose noise calls for another default.
    pub fn rounds_or(&self, default: u32) -> u32 {
        self.rounds.unwrap_or(self.size(default, 1))
    }

    /// A benchmark's largest number of orders, unless it is the default. A publication loads the
    /// full number only once, to save time.
    pub fn orders(&self, name: Name) -> Option<u32> {
        let is_shortened = self.publish && name == Name::Absence;
        self.orders.or(is_shortened.then_some(1_000_000))
    }

    /// The directory of the performance page.
    pub fn page_directory(&self) -> &Path {
        self.preview.as_deref().unwrap_or(page::DIRECTORY.as_ref())
    }

    /// Whether results go to the performance page or to a preview of it.
    pub fn writes_page(&self) -> bool {
        self.publish || self.preview.is_some()
    }

    /// The `flower` binary.
    pub fn flower(&self) -> Result<PathBuf> {
        match &self.flower {
            Some(path) => Ok(path.clone()),
            None => Ok(std::env::current_exe()?.with_file_name("flower")),
        }
    }

    /// The same options with another `flower` binary.
    pub fn with_flower(&self, path: PathBuf) -> Self {
        Self {
            flower: Some(path),
            ..self.clone()
        }
    }

    /// Whether `--only` admits a workload.
    pub fn selects(&self, workload: &str) -> bool {
        let text = self.only.as_deref().unwrap_or_default();
        workload.to_lowercase().contains(&text.to_lowercase())
    }

    /// Fails if `--rows`, `--volume-parts` or `--only` would have no effect on these benchmarks.
    pub fn check_selection(&self, names: &[Name]) -> Result<()> {
        ensure!(
            self.rows.is_empty() || names.contains(&Name::Table),
            "--rows applies only to the table benchmark"
        );
        ensure!(
            self.volume.volume_parts.is_empty() || names.contains(&Name::Volume),
            "--volume-parts applies only to the volume benchmark"
        );
        let filters = |name: &Name| {
            matches!(
                name,
                Name::Features
                    | Name::Latency
                    | Name::Lists
                    | Name::Notes
                    | Name::Overload
                    | Name::ValueCache
            )
        };
        ensure!(
            self.only.is_none() || self.against.is_some() || names.iter().all(filters),
            "--only applies only to --against, features, latency, lists, notes, overload and value-cache"
        );
        Ok(())
    }

    /// The command that repeats a benchmark with the same sizes and settings.
    pub fn command(&self, name: Name) -> String {
        let mut words = vec![format!("cargo e2e bench {}", spelling(&name))];
        words.extend(self.quick.then(|| "--quick".into()));
        words.push("--".into());
        if name == Name::Table {
            words.extend(selection("--rows", &self.rows));
            words.extend(selection("--protocols", &self.protocols));
        }
        words.extend(selection("--systems", &self.systems));
        words.extend(self.seconds.map(|seconds| format!("--seconds {seconds}")));
        words.extend(self.rounds.map(|rounds| format!("--rounds {rounds}")));
        words.extend(
            (self.density_limit != density::LIMIT_MIB)
                .then(|| format!("--density-limit {}", self.density_limit)),
        );
        words.extend(
            self.env
                .iter()
                .map(|(name, value)| format!("--env {name}={value}")),
        );
        words.extend(self.only.iter().map(|text| format!("--only {text:?}")));
        if matches!(name, Name::Footprint | Name::Absence) {
            words.extend(self.orders(name).map(|orders| format!("--orders {orders}")));
        }
        if name == Name::Volume {
            words.extend(selection("--volume-parts", &self.volume.volume_parts));
            let rows = self.volume.volume_rows;
            words.extend(rows.map(|rows| format!("--volume-rows {rows}")));
        }
        if name == Name::Overload && self.overload_connections != overload::CONNECTIONS {
            words.push(format!(
                "--overload-connections {}",
                self.overload_connections
            ));
        }
        if name == Name::Watches && self.flower_baseline.is_some() {
            words.push("--flower-baseline PATH".into());
        }
        if name == Name::Garden {
            words.extend(self.garden.changed_flags(self.quick));
            if let Some(admin) = &self.target.admin_url {
                words.push(format!(
                    "--url {} --admin-url {admin}",
                    self.target.url.join(",")
                ));
            }
        }
        words.join(" ").trim_end_matches(" --").into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_command_repeats_the_selection() {
        let command = |line: &str| Options::parse_from(line.split(' ')).command(Name::Table);
        assert_eq!(command("compare table"), "cargo e2e bench table");
        assert_eq!(
            command("compare --systems flower,etcd --rows write-1,idle --protocols h2"),
            "cargo e2e bench table -- --rows write-1,idle --protocols h2c --systems flower,etcd"
        );
        let published = Options::parse_from(["compare", "--publish"]);
        assert_eq!(
            [Name::Absence, Name::Footprint].map(|name| published.command(name)),
            [
                "cargo e2e bench absence -- --orders 1000000",
                "cargo e2e bench footprint"
            ]
        );
    }
}
