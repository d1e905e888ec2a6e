//! `kubectl flower`. It reaches Kubernetes through `kubectl`, and runs the database commands of
//! `flower` through a forwarded port.
#![forbid(unsafe_code)]

mod approve;
mod args;
mod backup;
mod catch_up;
mod cluster;
mod console;
mod delegate;
mod health;
mod kubectl;
mod plan;
mod pods;
mod promote;
mod redact;
mod replace;
mod report;
mod restart;
mod size;
mod staleness;
mod standby;
mod status;
mod tunnel;
mod wait;

use std::{io::Write, process::ExitCode, time::Duration};

use anyhow::{Result, bail, ensure};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use args::{Cli, Command};
use cluster::Cluster;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let cli = Cli::parse_from(args::hoist(std::env::args_os()));
    run_until_signal(cli).await.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

/// Dropping the command on a signal stops its child processes.
async fn run_until_signal(cli: Cli) -> Result<ExitCode> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let interrupted = async {
        interrupt.recv().await;
        // Ctrl-C also reaches `flower`, which may have an outcome to print.
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    tokio::select! {
        result = run(cli) => result,
        () = interrupted => Ok(130.into()),
        _ = terminate.recv() => Ok(143.into()),
    }
}

async fn run(
    Cli {
        kubectl,
        pod,
        command,
    }: Cli,
) -> Result<ExitCode> {
    let find = async |name: &str| {
        ensure!(pod.is_none(), "--pod does not apply to this command");
        Cluster::find(&kubectl, name).await
    };
    let delegate = async |verb: &str, name: &str, args: &[String]| {
        let cluster = Cluster::find(&kubectl, name).await?;
        delegate::run(&cluster, pod.as_deref(), verb, args).await
    };
    let result = match command {
        Command::Plan(args) => {
            let (printed, exit) = plan::run(&kubectl, &args).await?;
            return print(&printed).map(|()| exit);
        }
        Command::Status { cluster, output } => status::run(find(&cluster).await?, output).await?,
        Command::Size { cluster, output } => size::run(&find(&cluster).await?, output).await?,
        Command::Promote(member) => promote::run(&find(&member.cluster).await?, &member).await?,
        Command::PromoteStandby(args) => {
            standby::promote(&find(&args.cluster).await?, &args).await?
        }
        Command::Replace { member, yes } => {
            replace::run(&find(&member.cluster).await?, &member, yes).await?
        }
        Command::Restart {
            cluster,
            group,
            wait,
        } => restart::run(&find(&cluster).await?, group, wait).await?,
        Command::Approve { cluster, id } => {
            approve::run(&find(&cluster).await?, id.as_deref()).await?
        }
        Command::Report {
            cluster,
            file,
            no_logs,
        } => report::run(&find(&cluster).await?, file, !no_logs).await?,
        Command::Backup {
            cluster,
            name,
            keep_for,
            wait,
            args,
        } if args.is_empty() => backup::run(&find(&cluster).await?, name, keep_for, wait).await?,
        Command::Backup { cluster, args, .. } => return delegate("backup", &cluster, &args).await,
        Command::Console(args) => {
            let cluster = Cluster::find(&kubectl, &args.cluster).await?;
            console::run(cluster, pod.clone(), &args).await?;
            return Ok(ExitCode::SUCCESS);
        }
        Command::Deploy(rest) => return delegate("deploy", &rest.cluster, &rest.args).await,
        Command::Call(rest) => return delegate("call", &rest.cluster, &rest.args).await,
        Command::Query(rest) => return delegate("query", &rest.cluster, &rest.args).await,
        Command::Logs(rest) => return delegate("logs", &rest.cluster, &rest.args).await,
        Command::Other(words) => match &words[..] {
            [verb, name, args @ ..] if !name.starts_with('-') => {
                return delegate(verb, name, args).await;
            }
            _ => bail!(
                "expected `kubectl flower {0} CLUSTER [ARGS]`; see `flower {0} --help` for the arguments",
                words[0]
            ),
        },
    };
    print(&result).map(|()| ExitCode::SUCCESS)
}

fn print(result: &str) -> Result<()> {
    match writeln!(std::io::stdout(), "{result}") {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}
