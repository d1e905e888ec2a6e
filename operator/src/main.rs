//! The `flower-operator` command: parses arguments, sets up logs, calls the library.
#![forbid(unsafe_code)]

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use flower_api::HEADER_LOG_TARGETS;
use flower_operator::{crd, runtime::run};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    EnvFilter, Layer, filter::Targets, fmt, layer::SubscriberExt, util::SubscriberInitExt,
};

/// Runs Flower clusters on Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "flower-operator", version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the controller.
    Run {
        #[command(flatten)]
        args: run::RunArgs,
        /// Log format.
        #[arg(
            long,
            env = "FLOWER_OPERATOR_LOG_FORMAT",
            value_enum,
            default_value = "json"
        )]
        log_format: LogFormat,
    },
    /// Prints the custom resource definitions as YAML.
    Crds,
    /// Prints a completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

fn main() -> ExitCode {
    match start(Cli::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            eprintln!("flower-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(cli: Cli) -> anyhow::Result<()> {
    match cli.command {
        Command::Run { args, log_format } => {
            logs(log_format);
            tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()?
                .block_on(run::run(args))
        }
        Command::Crds => {
            print!("{}", crd::generate::yaml()?);
            Ok(())
        }
        Command::Completions { shell } => {
            clap_complete::generate(
                shell,
                &mut Cli::command(),
                "flower-operator",
                &mut std::io::stdout(),
            );
            Ok(())
        }
    }
}

fn logs(format: LogFormat) {
    let filter = EnvFilter::try_from_env("FLOWER_OPERATOR_LOG")
        .unwrap_or_else(|_| EnvFilter::new("info,kube_runtime=warn"));
    let lines = match format {
        LogFormat::Json => fmt::layer().json().flatten_event(true).boxed(),
        LogFormat::Text => fmt::layer().boxed(),
    };
    let registry = tracing_subscriber::registry();
    registry.with(lines).with(filter).with(no_headers()).init();
}

/// Suppresses log targets that print headers. This is a separate filter because, within the user's
/// filter, a more specific directive would override it.
fn no_headers() -> Targets {
    Targets::new()
        .with_default(LevelFilter::TRACE)
        .with_targets(HEADER_LOG_TARGETS.map(|target| (target, LevelFilter::INFO)))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn no_log_filter_enables_targets_that_print_headers() {
        let requested = EnvFilter::new("trace,hyper::proto=trace");
        let all = tracing_subscriber::registry()
            .with(requested)
            .with(no_headers());
        tracing::subscriber::with_default(all, || {
            assert!(enabled!(target: "flower_operator", Level::TRACE));
            assert!(enabled!(target: "hyper::proto", Level::INFO));
            assert!(!enabled!(target: "hyper::proto", Level::DEBUG));
            assert!(!enabled!(target: "h2", Level::TRACE));
        });
    }
}
