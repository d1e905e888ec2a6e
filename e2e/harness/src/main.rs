//! The `cargo e2e` command, which runs a real Kubernetes cluster on this machine and tests against
//! it.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::paths::Paths;

mod agent;
mod audit;
mod bench;
mod build;
mod charts;
mod checks;
mod cluster;
mod cluster_tests;
mod collect;
mod deploy;
mod dist;
mod down;
mod flavor;
mod fleet;
mod flower;
mod golden;
mod http;
mod image;
mod inventory;
mod kube;
mod licences;
mod net;
mod parts;
mod paths;
mod pgo;
mod process;
mod programs;
mod progress;
mod report;
mod run;
mod rust_tests;
mod s3;
mod status;
mod steady;
mod suite;
mod tenant;
mod tests;
mod version;
mod workload;

/// Runs a local Kubernetes cluster, builds images and runs the test suites.
#[derive(Parser)]
#[command(name = "cargo e2e", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start Kubernetes, the operator and the example; resumes after an interruption
    Up {
        /// Stop once Kubernetes itself is up
        #[arg(long)]
        only_kubernetes: bool,
    },
    /// Remove everything that `up` created
    Down,
    /// Show the state of the local cluster
    Status,
    /// Build release images into `target/images`, and load them into the local cluster if it is up
    Images,
    /// Build the files of a release into `target/dist`
    Dist(dist::Options),
    /// Run the checks and the cluster tests; starts the local cluster if needed, and then removes it
    Test(suite::Options),
    /// Benchmark a release build beside PostgreSQL, etcd and Redis; needs no Kubernetes
    Bench(bench::Options),
    /// Benchmark the operator with 1,000 FlowerClusters and 10,000 FlowerPartitions
    Fleet(fleet::Options),
    /// Record the profile that release builds are optimized with; needs llvm-profdata
    Pgo,
    /// Run kubectl against the local cluster
    Kubectl {
        /// Arguments for kubectl
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Run helm against the local cluster
    Helm {
        /// Arguments for helm
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// The background part, started by `up`
    #[command(hide = true)]
    Agent,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    // SAFETY: no other thread exists yet.
    unsafe {
        // Every kubectl and Helm that a test starts would otherwise write to `~/.kube`.
        std::env::set_var("KUBECACHEDIR", paths::target().join("kubectl-cache"));
        let exceptions = net::no_proxy();
        std::env::set_var("NO_PROXY", &exceptions);
        std::env::set_var("no_proxy", &exceptions);
    }
    match execute(cli.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn execute(command: Command) -> Result<ExitCode> {
    let paths = Paths::from_env();
    match command {
        Command::Up { only_kubernetes } => {
            let example = up(&paths, only_kubernetes).await?;
            deploy::print_next_steps(&paths, example);
        }
        Command::Down => {
            progress::heading("Taking everything down");
            down::down(&paths).await?;
        }
        Command::Status => status::show(&paths).await?,
        Command::Images => {
            let archives = image::build_all(flavor::Flavor::Release).await?;
            if status::is_up(&paths) {
                deploy::import(&paths, &archives).await?;
            }
            for archive in archives {
                println!("{}", archive.display());
            }
        }
        Command::Dist(options) => dist::execute(&paths, &options).await?,
        Command::Test(options) => {
            let passed = suite::run(&paths, &options).await?;
            return Ok(if passed {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            });
        }
        Command::Bench(options) => bench::execute(&options).await?,
        Command::Fleet(options) => fleet::execute(&paths, &options).await?,
        Command::Pgo => pgo::record().await?,
        Command::Kubectl { args } => return pass_through(&paths, "kubectl", &args),
        Command::Helm { args } => return pass_through(&paths, "helm", &args),
        Command::Agent => agent::run(&paths).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Starts the local Kubernetes; true when it runs the example cluster.
async fn up(paths: &Paths, only_kubernetes: bool) -> Result<bool> {
    let start = std::time::Instant::now();
    progress::heading(&format!(
        "Bringing up Kubernetes in {}",
        paths.state().display()
    ));
    flower_e2e_setup::host::check(paths.state()).map_err(anyhow::Error::msg)?;
    programs::unpack().await?;
    programs::install_cluster().await?;
    kube::up(paths).await?;
    programs::link_tools(paths)?;
    let mut example = false;
    if !only_kubernetes {
        progress::heading("Installing Flower");
        example = deploy::up(paths).await?;
    }
    progress::heading(&format!("Up after {}", progress::seconds(start.elapsed())));
    Ok(example)
}

/// Replaces this process with another program that uses this cluster's kubeconfig.
fn pass_through(paths: &Paths, program: &str, args: &[String]) -> Result<ExitCode> {
    let config = kube::admin_config(paths)?;
    let mut command = std::process::Command::new(programs::path(program)?);
    command.args(args).env("KUBECONFIG", config);
    Err(std::os::unix::process::CommandExt::exec(&mut command).into())
}

/// Bytes in hexadecimal.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
