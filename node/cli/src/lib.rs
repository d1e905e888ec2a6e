//! The `flower` command line: arguments, output and exit codes. It runs outside the
//! simulator and may use the system's clock and files. It contains no database logic.

pub mod admin_client;
pub mod client;
pub mod dev;
pub mod serve;
pub mod table;

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use flower_api::jobs::Kind;

mod action;
mod arguments;
mod backup;
mod bench;
mod bundle;
mod call;
mod check;
mod clock;
mod compact;
mod deploy;
mod expiry;
mod explain;
mod export;
mod failure;
mod files;
mod footprint;
mod fork;
mod grant;
mod growth;
mod help;
mod import;
mod init;
mod jobs;
mod logs;
mod migrations;
mod openapi;
mod partition;
mod poll;
mod print;
mod progress;
mod recover;
mod restore;
mod scrub;
mod status;
mod target;
mod token;
mod versions;
mod watch;

pub use failure::{Failure, exit};
use partition::PartitionTarget;
use target::{AdminTarget, ClientTarget};

const EXIT_CODES: &str = "Exit codes:\n  \
     0   success\n  \
     1   local error, such as an unreadable file or an invalid setting\n  \
     2   invalid command line\n  \
     3   the node rejected the request, or the function returned an error\n  \
     4   the node is unreachable or not responding; a `call` was not sent\n  \
     5   outcome unknown: retry with the same --key\n  \
     70  `serve` stopped after a fatal error\n  \
     141 broken pipe";

/// Server and command-line client for Flower, a replicated application database.
#[derive(Debug, Parser)]
#[command(name = "flower", version, after_help = EXIT_CODES, max_term_width = 100)]
pub struct Cli {
    /// Output format.
    #[arg(long, global = true, value_enum, default_value = "text")]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text.
    Text,
    /// One JSON document, for scripts.
    Json,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a cluster node. Every flag can also be set as an environment variable.
    Serve,
    /// Create a TypeScript project with a small application and a test.
    Init(init::InitArgs),
    /// Run an application on a local node or cluster and redeploy it when its files change.
    ///
    /// The environment variables of `serve` apply, except those for addresses, data and tokens:
    /// the node listens on loopback only, stores its data in --data, and requires no token.
    Dev {
        #[command(flatten)]
        args: DevArgs,
        #[command(flatten)]
        options: dev::Options,
    },
    /// Validate a bundle and show its declarations and the changes it would make.
    ///
    /// The bundle is loaded locally with the default limits. Exits with 1 if a derived value uses
    /// a forbidden operation, or a function reads an undeclared table or index.
    Check(check::CheckArgs),
    /// Deploy a bundle to a cluster.
    Deploy(deploy::DeployArgs),
    /// Call a mutation exactly once, retrying with the same key until the outcome is known.
    Call(call::CallArgs),
    /// Run a query.
    Query(call::QueryArgs),
    /// Run an action once. It is never retried.
    Action(action::ActionArgs),
    /// Print the calls and console output of functions on all nodes, until interrupted.
    Logs(logs::LogsArgs),
    /// Show the progress of migrations in all partitions, or try those of a bundle without writing.
    Migrations(migrations::MigrationsArgs),
    /// Print a query's result each time it changes, until interrupted.
    Watch(watch::WatchArgs),
    /// Print a test token for an end user. Only `flower dev` accepts it.
    Token(token::TokenArgs),
    /// Print a new named token, and the line that enables it in the file `grants`.
    ///
    /// It contacts no node. To revoke the token, remove its line.
    Grant(grant::GrantArgs),
    /// Show the dependencies of a derived value, or the reads and resource use of a query.
    #[command(subcommand)]
    Explain(explain::Explain),
    /// Show timers and cron schedules, or list, cancel and retry their jobs.
    Timers(jobs::JobsArgs),
    /// Show queues and scheduled actions, or list, cancel and retry their messages.
    Queues(jobs::JobsArgs),
    /// Show whether a restored or forked cluster holds its timers, jobs and expiry, or release them.
    Jobs(jobs::hold::HoldArgs),
    /// Create, list, delete and move partitions, and set their quotas.
    Partition(partition::PartitionArgs),
    /// Show the rows of a table.
    Data(table::data::DataArgs),
    /// Print an OpenAPI 3.1 document for the deployed functions.
    Openapi(openapi::OpenApiArgs),
    /// Export the application, rows and receipts at a single revision, or chosen tables.
    Export(export::ExportArgs),
    /// Import an export into an empty database, or a CSV or JSON file into a table.
    ///
    /// The whole file is validated before anything is written. To resume an interrupted import,
    /// run the same command again, with the flags that it has printed, if any.
    Import(Box<import::ImportArgs>),
    /// Check or sweep the file store.
    #[command(subcommand)]
    Files(files::FilesCommand),
    /// Take, verify or list backups of a group whose nodes have FLOWER_BACKUP_URL.
    Backup(backup::BackupArgs),
    /// Restore a backup into a new data directory, or export one partition from it.
    ///
    /// Restores the latest archived state unless --time or --revision is given. The archive is
    /// only read, and the source cluster is never contacted.
    Restore(restore::RestoreArgs),
    /// Compare a group's commit timestamps with its leader's clock, or move them back.
    Clock(clock::ClockArgs),
    /// Show the cluster's members, their roles and their replication lag.
    Status(StatusArgs),
    /// Show a node's memory and disk use, and the size of each table and index.
    Footprint(footprint::FootprintArgs),
    /// Transfer leadership and mark the node not ready, so that it can be stopped.
    PrepareStop(StatusArgs),
    /// Rebuild the group from this node's data after a permanent loss of quorum.
    ///
    /// Without --accept-loss-after, this only shows what would be kept and lost. Run it on the
    /// surviving node with the most recent log, and only if the other members cannot return:
    /// writes that only they had are lost, and they can never rejoin with their old data.
    Recover(recover::RecoverArgs),
    /// Turn a copied data directory into an independent cluster.
    ///
    /// A node that starts on data from another address contacts no peer. Run this on one such
    /// node: it takes a new cluster id, exits, and is the only member from its next start. On
    /// Kubernetes, set the flowerdb.dev/fork annotation instead.
    Fork(StatusArgs),
    /// Schedule a compaction of a node's state file for its next start.
    ///
    /// Compaction returns the space of deleted rows to the file system. Restart one node at a time.
    /// On Kubernetes, the operator does this automatically.
    Compact(StatusArgs),
    /// Check every record of a node's state file now, and exit with 1 if it is damaged.
    ///
    /// Each node also does this slowly in the background, after it starts and then once a day.
    Scrub(StatusArgs),
    /// Run benchmarks with `flower-bench`, which must be built from source.
    Bench(bench::BenchArgs),
    /// Print a shell completion script.
    Completions {
        /// The shell.
        #[arg(value_enum)]
        shell: clap_complete::Shell,
    },
}

/// Arguments of `flower dev`.
#[derive(Debug, Clone, Args)]
pub struct DevArgs {
    /// The application's JavaScript or TypeScript entry module.
    pub app: PathBuf,
    /// Data directory; by default a temporary directory that is removed on exit.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Client API port; the next two ports are used for peers and the admin API.
    #[arg(long, value_name = "PORT", default_value_t = flower_api::ports::CLIENT)]
    pub port: u16,
}

#[derive(Debug, Args)]
struct StatusArgs {
    #[command(flatten)]
    at: AdminTarget,
}

/// The full command definition, with the flags of `serve` generated from the settings table.
pub fn command() -> clap::Command {
    help::group_commands(Cli::command().mut_subcommand("serve", help::add_settings))
}

/// Parses the command line and runs the command.
pub fn run() -> ExitCode {
    let matches = command().get_matches();
    let cli = match Cli::from_arg_matches(&matches) {
        Ok(cli) => cli,
        Err(error) => error.exit(),
    };
    let output = cli.output;
    let done = match cli.command {
        Command::Serve => {
            let serve = matches.subcommand_matches("serve");
            return serve::run(serve.unwrap_or(&matches));
        }
        Command::Dev { args, options } => {
            return dev::run(&args, options, output == Output::Json);
        }
        Command::Completions { shell } => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut command(), "flower", &mut text);
            print::line(String::from_utf8_lossy(&text).trim_end());
            Ok(())
        }
        Command::Init(args) => init::init(args, output),
        Command::Check(args) => block_on(check::check(args, output)),
        Command::Deploy(args) => block_on(deploy::deploy(args, output)),
        Command::Call(args) => block_on(call::call(args, output)),
        Command::Query(args) => block_on(call::query(args, output)),
        Command::Action(args) => block_on(action::action(args, output)),
        Command::Logs(args) => block_on(logs::logs(args, output)),
        Command::Migrations(args) => block_on(migrations::migrations(args, output)),
        Command::Watch(args) => block_on(watch::watch(args, output)),
        Command::Token(args) => token::token(args, output),
        Command::Grant(args) => grant::grant(args, output),
        Command::Bench(args) => bench::bench(args, output),
        Command::Explain(what) => block_on(explain::explain(what, output)),
        Command::Timers(args) => block_on(jobs::jobs(Kind::Timer, args, output)),
        Command::Queues(args) => block_on(jobs::jobs(Kind::Queue, args, output)),
        Command::Jobs(args) => block_on(jobs::hold::run(args, output)),
        Command::Partition(args) => block_on(partition::partition(args, output)),
        Command::Data(args) => block_on(table::data::data(args, output)),
        Command::Openapi(args) => block_on(openapi::openapi(args)),
        Command::Export(args) => block_on(export::export(args, output)),
        Command::Import(args) => block_on(import::import(*args, output)),
        Command::Files(command) => block_on(files::files(command, output)),
        Command::Backup(args) => block_on(backup::backup(args, output)),
        Command::Restore(args) => block_on(restore::restore(args, output)),
        Command::Clock(args) => block_on(clock::clock(args, output)),
        Command::Status(args) => block_on(status::status(args.at, output)),
        Command::Footprint(args) => block_on(footprint::footprint(args, output)),
        Command::Recover(args) => block_on(recover::recover(args, output)),
        Command::Compact(args) => block_on(compact::compact(args.at, output)),
        Command::Scrub(args) => block_on(scrub::scrub(args.at, output)),
        Command::Fork(args) => block_on(fork::fork(args.at, output)),
        Command::PrepareStop(args) => block_on(deploy::prepare_stop(args.at, output)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(output),
    }
}

fn block_on(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .map_err(|e| Failure::here(format!("cannot start the async runtime: {e}")))?
        .block_on(work)
}

#[cfg(test)]
mod tests;
