//! The benchmark binary, which `flower bench` runs.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand, ValueEnum};
use flower_bench::{alloc::Counting, footprint, page, run::Run};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Measure Flower's memory use, disk use and latency.
#[derive(Parser)]
#[command(name = "flower-bench", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Load orders into a temporary directory and measure storage, heap, startup, reads and
    /// mutations
    Footprint {
        /// Number of orders; 300,000 take about two minutes, 1.5 GB of disk and 4 GB of memory
        #[arg(long, value_name = "N", default_value_t = 10_000)]
        orders: u64,
        /// Output format.
        #[arg(long, value_enum, default_value = "text")]
        output: Output,
        /// Parent of the temporary directory
        #[arg(long, value_name = "DIR")]
        dir: Option<PathBuf>,
    },
    /// Generate the Markdown report from saved JSON runs
    Page {
        /// JSON files of the runs
        runs: Vec<PathBuf>,
    },
}

#[derive(Clone, Copy, ValueEnum)]
enum Output {
    /// A Markdown report
    Text,
    /// The run as JSON
    Json,
}

fn main() -> Result<()> {
    match Cli::parse().command {
        Command::Footprint {
            orders,
            output,
            dir,
        } => {
            let dir = match dir {
                Some(dir) => tempfile::tempdir_in(dir)?,
                None => tempfile::tempdir()?,
            };
            let log = |what: &str| eprintln!("{what}");
            let run = footprint::footprint(dir.path(), orders.max(1), &log)?;
            match output {
                Output::Text => println!("{}", page::page(&[run])),
                Output::Json => println!("{}", serde_json::to_string_pretty(&run)?),
            }
        }
        Command::Page { runs } => {
            let read = |path: PathBuf| -> Result<Run> {
                let text = std::fs::read_to_string(&path);
                let text = text.with_context(|| path.display().to_string())?;
                serde_json::from_str(&text).with_context(|| path.display().to_string())
            };
            let mut runs = runs.into_iter().map(read).collect::<Result<Vec<_>>>()?;
            runs.sort_by_key(|run| run.orders);
            print!("{}", page::page(&runs));
        }
    }
    Ok(())
}
