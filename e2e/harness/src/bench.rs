//! `cargo e2e bench`: builds and installs the prerequisites of `flower-compare`, then runs it.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::flavor::{node_build, release_build};
use crate::paths::{root, target};
use crate::programs;
use crate::programs::on_path;
use crate::run::show;

const NAMES: [&str; 29] = [
    "notes",
    "workerd",
    "pgo",
    "latency",
    "table",
    "overload",
    "footprint",
    "absence",
    "volume",
    "sizing",
    "value-cache",
    "density",
    "history",
    "totals",
    "allocator",
    "watches",
    "lists",
    "garden",
    "partitions",
    "backup",
    "tls",
    "accounts",
    "tpc-b",
    "upkeep",
    "search",
    "streams",
    "traceparent",
    "soak",
    "budgets",
];

/// Benchmark selection.
#[derive(clap::Args)]
pub struct Options {
    /// The benchmarks to run [default: all except pgo, soak and budgets]
    #[arg(value_parser = NAMES)]
    names: Vec<String>,
    /// Use small data sets and one short round
    #[arg(long)]
    quick: bool,
    /// Exit with status 1 if a required target is missed or a call fails
    #[arg(long)]
    gate: bool,
    /// Format of the results
    #[arg(long, default_value = "table", value_parser = ["table", "json"])]
    output: String,
    /// Measure the Dockerfile's default build, and update the page in docs/benchmarks
    #[arg(long, conflicts_with_all = ["quick", "plain"])]
    publish: bool,
    /// For pgo and allocator, an existing release build without the profile [default: build one]
    #[arg(long, value_name = "PATH")]
    plain: Option<PathBuf>,
    /// Further options for flower-compare, such as --rows and --seconds
    #[arg(last = true)]
    more: Vec<String>,
}

impl Options {
    fn is_named(&self, benchmark: &str) -> bool {
        self.names.iter().any(|name| name == benchmark)
    }

    fn wants(&self, benchmark: &str) -> bool {
        let is_default = match benchmark {
            "pgo" => false,
            "allocator" => !self.publish,
            _ => true,
        };
        self.is_named(benchmark) || (self.names.is_empty() && is_default)
    }
}

/// Runs the benchmarks. `flower-compare` replaces this process, so that it receives its signals.
pub async fn execute(options: &Options) -> Result<()> {
    let budgets = options.is_named("budgets");
    ensure!(
        !budgets || options.names.len() == 1,
        "budgets uses a debug build; run it alone"
    );
    let mut command = if budgets {
        Command::new(root().join("e2e/bench/check-budgets"))
    } else {
        prepare(options).await?
    };
    command
        .args(options.quick.then_some("--quick"))
        .args(options.gate.then_some("--gate"))
        .args(options.publish.then_some("--publish"))
        .args(["--output", options.output.as_str()])
        .args(&options.more);
    if budgets {
        // The script calls cargo, which must not inherit this program's build variables.
        return show(command.into()).await;
    }
    Err(command.exec()).context("cannot run flower-compare")
}

async fn prepare(options: &Options) -> Result<Command> {
    let flower = if options.publish || options.names == ["allocator"] {
        plain_node(options).await?
    } else if options.wants("pgo") {
        crate::dist::shipped_node().await?
    } else {
        build_node("flower-measured", &crate::pgo::optimized()).await?
    };
    let mut command = Command::new(driver());
    command.args(&options.names).arg("--flower").arg(flower);
    let compares = options.wants("latency") || options.wants("table");
    let others = ["notes", "accounts", "tpc-b", "search"];
    let needs_postgres = compares
        || others.iter().any(|name| options.wants(name))
        || (options.publish && options.wants("volume"));
    if needs_postgres && !has_postgres() && on_path("apt-get") {
        programs::install_package("postgresql").await?;
    }
    if compares || options.wants("garden") {
        programs::install("etcd").await?;
        command.arg("--etcd").arg(programs::path("etcd")?);
    }
    if options.wants("density") && !on_path("redis-server") && on_path("apt-get") {
        programs::install_package("redis-server").await?;
    }
    if options.wants("allocator") {
        // The profile fits only the default features, so neither side uses it.
        let system = build_node("flower-system", &["--no-default-features".into()]).await?;
        command.arg("--flower-system-allocator").arg(system);
    }
    if options.wants("allocator") || options.wants("pgo") {
        let plain = plain_node(options).await?;
        command.arg("--flower-plain").arg(plain);
    }
    show(driver_build()).await?;
    Ok(command)
}

async fn plain_node(options: &Options) -> Result<PathBuf> {
    match &options.plain {
        Some(path) => path
            .canonicalize()
            .with_context(|| format!("cannot read {}", path.display())),
        None => build_node("flower-plain", &[]).await,
    }
}

/// Builds a node and copies it to `name`. Cargo caches each set of flags separately, but
/// `release/flower` is always the last build.
async fn build_node(name: &str, arguments: &[String]) -> Result<PathBuf> {
    let mut cargo = node_build();
    cargo.args(arguments);
    show(cargo).await?;
    let copy = target().join("release").join(name);
    std::fs::copy(copy.with_file_name("flower"), &copy)?;
    Ok(copy)
}

/// The path of `flower-compare`.
pub fn driver() -> PathBuf {
    target().join("release/flower-compare")
}

/// The command that builds [`driver`].
pub fn driver_build() -> tokio::process::Command {
    release_build(&["--package=flower-compare"])
}

fn has_postgres() -> bool {
    let versions = std::fs::read_dir("/usr/lib/postgresql");
    versions
        .into_iter()
        .flatten()
        .flatten()
        .any(|version| version.path().join("bin/postgres").exists())
}
