//! The options of the garden benchmark.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::builder::RangedU64ValueParser;
use clap::{ArgAction, Args, Parser, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::options::Options;

/// The workload. It is recorded in the report.
#[derive(Args, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[command(next_help_heading = "Garden workload")]
pub struct Settings {
    /// Raft groups; 2 with --quick
    #[arg(long, default_value_t = 8, default_value_if("quick", "true", "2"), value_parser = count(64))]
    pub groups: usize,
    /// Replicas per group
    #[arg(long, default_value_t = 3, value_parser = count(7))]
    pub nodes: usize,
    /// Tenants per group
    #[arg(long, default_value_t = 2, value_parser = count(100))]
    pub tenants: usize,
    /// Shops per tenant
    #[arg(long, alias = "stores", default_value_t = 4, value_parser = count(100))]
    pub shops: usize,
    /// Hot shops per tenant
    #[arg(long, default_value_t = 1, value_parser = count(100))]
    pub hot_shops: usize,
    /// Share of calls that choose among the hot shops; the rest choose among all
    #[arg(long, default_value_t = 0.8, value_parser = share)]
    pub hot_probability: f64,
    /// Share of customer calls that are reads
    #[arg(long, default_value_t = 0.7, value_parser = share)]
    pub read_rate: f64,
    /// Customers per group; by default 32 per core up to 512, or 4 with --quick
    #[arg(long, default_value_t = (32 * crate::host::cores()).min(512), default_value_if("quick", "true", "4"), value_parser = count(4096))]
    pub concurrency: usize,
    /// Customer calls per second in total; 0 sends each call when the previous one returns
    #[arg(long, default_value_t = 0)]
    pub offered_rate: u32,
    /// Couriers per group
    #[arg(long, default_value_t = 4, value_parser = count(256))]
    pub workers: usize,
    /// Orders per group, spread evenly over the run; 32 with --quick
    #[arg(long, default_value_t = 96, default_value_if("quick", "true", "32"), value_parser = count(10_000))]
    pub max_orders: usize,
    /// Seconds of load in the main run; 4 with --quick
    #[arg(long, default_value_t = 60, default_value_if("quick", "true", "4"), value_parser = value_parser!(u64).range(1..=3600))]
    pub duration: u64,
    /// Seconds of load in each comparison run, or 0 to skip them; 2 with --quick
    #[arg(long, default_value_t = 10, default_value_if("quick", "true", "2"), value_parser = value_parser!(u64).range(..=3600))]
    pub comparison_duration: u64,
    /// Seconds of unmeasured load before each comparison run; 1 with --quick
    #[arg(long, default_value_t = 5, default_value_if("quick", "true", "1"), value_parser = value_parser!(u64).range(..=3600))]
    pub comparison_warmup: u64,
    /// Seconds of unmeasured load before the main run
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(..=3600))]
    pub warmup: u64,
    /// Seconds to wait for outstanding deliveries after the load
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..=3600))]
    pub drain: u64,
    /// Delay of the baking timer
    #[arg(long, default_value_t = 250, value_parser = milliseconds())]
    pub bake_ms: u64,
    /// Duration of a courier's lease
    #[arg(long, default_value_t = 2000, value_parser = milliseconds())]
    pub lease_ms: u64,
    /// Share of mutations that are replayed with the same idempotency key
    #[arg(long, default_value_t = 0.1, value_parser = share)]
    pub duplicate_rate: f64,
    /// Share of orders whose first lease is abandoned
    #[arg(long, default_value_t = 0.1, value_parser = share)]
    pub abandon_rate: f64,
    /// A courier's pause after an empty claim
    #[arg(long, default_value_t = 150, value_parser = milliseconds())]
    pub poll_ms: u64,
    /// Time limit of one attempt
    #[arg(long, default_value_t = 2000, value_parser = milliseconds())]
    pub request_timeout_ms: u64,
    /// How long a call is retried before it counts as failed
    #[arg(long, default_value_t = 15_000, value_parser = milliseconds())]
    pub retry_budget_ms: u64,
    /// Seed of the customers' and couriers' choices
    #[arg(long, default_value_t = 42)]
    pub seed: u64,
    /// Routing in the main run
    #[arg(long, default_value = "direct")]
    pub routing: Routing,
    /// The nodes that serve reads under direct routing
    #[arg(long, default_value = "replicas")]
    pub query_routing: QueryRouting,
    /// Read class of customer reads
    #[arg(long, default_value = "local")]
    pub read_consistency: Consistency,
    /// Kill the leader of every group halfway through the main run
    #[arg(long, default_value_t = true, action = ArgAction::Set)]
    pub chaos: bool,
}

/// The cluster to drive, and the files to read and write.
#[derive(Args, Clone)]
#[command(next_help_heading = "Garden cluster and files")]
pub struct Target {
    /// Drive an existing cluster through these client URLs, without leader kills or comparisons
    #[arg(
        long,
        value_delimiter = ',',
        requires = "admin_url",
        conflicts_with = "publish"
    )]
    pub url: Vec<String>,
    /// Admin URL of a node in its group 0
    #[arg(long, requires = "url", value_name = "URL")]
    pub admin_url: Option<String>,
    /// Its client token
    #[arg(long, env = "FLOWER_TOKEN", hide_env_values = true)]
    pub token: Option<String>,
    /// Its admin token
    #[arg(
        long,
        env = "FLOWER_ADMIN_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    pub admin_token: Option<String>,
    /// Its CA certificates, for https URLs
    #[arg(long, value_name = "PATH")]
    pub ca_file: Option<PathBuf>,
    /// Partitions are named PREFIX-0, PREFIX-1 and so on
    #[arg(long, default_value = "tenant", value_name = "PREFIX")]
    pub tenant_prefix: String,
    /// A modified copy of docs/examples/pizza.js to run instead
    #[arg(long, value_name = "PATH", conflicts_with = "publish")]
    pub application: Option<PathBuf>,
    /// Keep the nodes' data and logs; also applies to soak, overload and footprint
    #[arg(long)]
    pub keep_data: bool,
    /// The JSON report
    #[arg(long, default_value = "target/garden.json", value_name = "PATH")]
    pub json: PathBuf,
    /// The HTML report
    #[arg(long, default_value = "target/garden.html", value_name = "PATH")]
    pub html: PathBuf,
}

/// How a call reaches its tenant's group.
#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Routing {
    /// Call the tenant's group, and its leader for mutations
    Direct,
    /// Call the nodes of all groups in turn
    Proxied,
}

/// The nodes of a group that serve reads.
#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QueryRouting {
    /// All replicas in turn
    Replicas,
    /// Only the leader
    Leader,
}

/// A read class.
#[derive(Clone, Copy, PartialEq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// The replica's latest state, which may lag
    #[value(alias = "replica-local")]
    Local,
    /// Linearizable
    Fresh,
}

fn count(max: u64) -> RangedU64ValueParser<usize> {
    (1..=max).into()
}

fn milliseconds() -> RangedU64ValueParser<u64> {
    (1..=3_600_000).into()
}

fn share(text: &str) -> Result<f64> {
    let value = text.parse()?;
    ensure!(
        (0.0..=1.0).contains(&value),
        "expected a number from 0 to 1"
    );
    Ok(value)
}

impl Settings {
    /// Rejects combinations that cannot run.
    pub fn validate(&self) -> Result<()> {
        ensure!(
            self.hot_shops <= self.shops,
            "--hot-shops must not exceed --shops"
        );
        ensure!(
            self.max_orders >= self.tenants,
            "--max-orders must be at least --tenants"
        );
        ensure!(
            !self.chaos || self.nodes >= 3,
            "a group needs 3 nodes to survive a leader kill; raise --nodes or pass --chaos false"
        );
        Ok(())
    }

    /// The number of customers of all groups.
    pub fn customers(&self) -> usize {
        self.groups * self.concurrency
    }

    /// Every setting as a flag and its value.
    pub fn flags(&self) -> Vec<[String; 2]> {
        let fields: Map<_, _> = serde_json::to_value(self)
            .and_then(serde_json::from_value)
            .expect("the settings are a JSON object");
        let flag = |(name, value): (String, Value)| {
            [format!("--{name}"), value.to_string().replace('"', "")]
        };
        fields.into_iter().map(flag).collect()
    }

    /// The flags that differ from their defaults.
    pub fn changed_flags(&self, quick: bool) -> Vec<String> {
        let words = ["flower-compare"]
            .into_iter()
            .chain(quick.then_some("--quick"));
        let defaults = Options::parse_from(words).garden.flags();
        let changed = self
            .flags()
            .into_iter()
            .filter(|flag| !defaults.contains(flag));
        changed.map(|flag| flag.join(" ")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::benchmarks::Name;

    fn parse(line: &str) -> Result<Options> {
        let options = Options::try_parse_from(format!("flower-compare garden {line}").split(' '))?;
        options.garden.validate()?;
        Ok(options)
    }

    #[test]
    fn the_recorded_command_has_the_changed_flags_and_no_token() -> Result<()> {
        let options = parse("--quick --shops 9 --routing proxied --token secret")?;
        assert_eq!(options.garden.groups, 2);
        assert_eq!(
            options.command(Name::Garden),
            "cargo e2e bench garden --quick -- --shops 9 --routing proxied"
        );
        Ok(())
    }

    #[test]
    fn invalid_settings_name_their_flag() {
        for line in [
            "--groups 0",
            "--abandon-rate 1.5",
            "--hot-shops 5",
            "--nodes 1",
            "--max-orders 1",
        ] {
            let error = parse(line).err().expect(line).to_string();
            assert!(error.contains(line.split(' ').next().unwrap()), "{error}");
        }
    }
}
