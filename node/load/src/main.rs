//! `flower-load`: runs the clients against real nodes, writes the history as JSON Lines, and checks
//! it. This module reads the environment and the clock.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum};
use flower_api::wire::code;
use flower_load::{
    APP,
    check::{self, FinishedHistory},
    file,
    history::{History, Op},
    last,
    real::Real,
    report::Summary,
    target::{self, AttemptResult, Target as _},
    watcher::{self, Watched},
    workload::{Clients, MONEY, Workload},
};
use indicatif::{ProgressBar, ProgressStyle};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use tokio::{task::JoinSet, time::timeout};

/// Time that calls in flight get to finish after the run.
const DRAIN: Duration = Duration::from_secs(60);
/// Deadline for reading the final state and for the watchers to receive it.
const SETTLES: Duration = Duration::from_secs(120);
/// Exit code after an interrupt, as shells report SIGINT.
const INTERRUPTED: i32 = 130;
/// Attempts of the first request, one second apart.
const FIRST_TRIES: u32 = 20;
/// Appends stop at this serial, because the cost of reading all lists grows with their length.
const APPEND_UNTIL: u64 = 600;

const MORE: &str = "Local example:\n  \
     flower-load app > load.js\n  \
     flower dev load.js            (in another terminal)\n  \
     flower-load run\n\n\
     Exit codes:\n  \
     0  all consistency checks passed\n  \
     1  a consistency check failed; the output has the details\n  \
     2  invalid command line, or no history to check";

/// Generate load on a Flower cluster and check the responses for consistency.
///
/// First deploy the application printed by `flower-load app` to an empty database. The checks
/// verify that no acknowledged write is lost, no write is applied twice, and every read satisfies
/// its read class, even while nodes fail.
#[derive(Debug, Parser)]
#[command(name = "flower-load", version, after_help = MORE, max_term_width = 100)]
struct Cli {
    /// Output format.
    #[arg(long, global = true, value_enum, default_value = "text")]
    output: Output,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run clients, then check their history.
    Run(RunArgs),
    /// Check a saved history.
    Check {
        /// A JSON Lines file written by `run --history`.
        history: PathBuf,
    },
    /// Print the application that the clients call.
    App,
}

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Human-readable text.
    Text,
    /// One JSON document, for scripts.
    Json,
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Client API URL; repeat for several nodes.
    #[arg(
        long,
        env = "FLOWER_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:7700"
    )]
    url: Vec<String>,
    /// Client API token.
    #[arg(
        long,
        env = "FLOWER_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    token: Option<String>,
    #[command(flatten)]
    tls: flower_cli::client::TlsArgs,
    /// Number of concurrent clients.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=256))]
    clients: u32,
    /// Number of clients that watch queries.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(0..=64))]
    watchers: u32,
    /// Duration of the run; Ctrl-C stops early and checks the history so far.
    #[arg(long, default_value_t = 30, value_name = "SECONDS")]
    seconds: u64,
    /// Maximum pause between a client's calls.
    #[arg(long, default_value_t = 10, value_name = "MILLISECONDS")]
    think: u64,
    /// Percentage of calls that are writes.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(0..=100))]
    writes: u32,
    /// Seed for the sequence of requests; random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Save the history to this file as JSON Lines.
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// The same as `--output json`.
    #[arg(long, hide = true)]
    json: bool,
}

fn main() -> ExitCode {
    let Cli { output, command } = Cli::parse();
    let done = match command {
        Command::App => {
            print!("{APP}");
            Ok(None)
        }
        Command::Check { history } => file::read(&history).map(|(ops, traces)| {
            let wrong = check_history(&ops, &traces);
            match (output, &wrong) {
                (Output::Json, _) => println!("{}", json!({ "calls": ops.len(), "wrong": wrong })),
                (Output::Text, None) => {
                    println!("{} calls, all consistency checks passed", ops.len())
                }
                (Output::Text, Some(_)) => {}
            }
            wrong
        }),
        Command::Run(args) => tokio::runtime::Runtime::new()
            .context("cannot start the async runtime")
            .and_then(|runtime| runtime.block_on(run(&args, output))),
    };
    match done {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(wrong)) => {
            eprintln!("flower-load: consistency violation: {wrong}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("flower-load: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn check_history(ops: &[Op], traces: &[u64]) -> Option<String> {
    let each = MONEY;
    check::find_violation(&FinishedHistory { ops, traces, each })
}

/// Runs the load and returns the violation, if any.
async fn run(args: &RunArgs, output: Output) -> Result<Option<String>> {
    let connector = args.tls.connector().map_err(anyhow::Error::msg)?;
    let target = Real::new(&args.url, args.token.as_deref(), &connector)?;
    is_empty(&target, &args.url[0]).await?;
    let seed = args.seed.unwrap_or_else(|| rand::rng().next_u64());
    let clients = clients(args);
    let opened = timeout(DRAIN, clients.clone().open(&target)).await;
    opened.context("no write was accepted within a minute")?;
    let watched = Watched::default();
    let mut watchers = JoinSet::new();
    for number in 0..args.watchers {
        let rng = StdRng::seed_from_u64(seed ^ u64::from(number).rotate_left(48) ^ 1);
        let (clients, watched) = (clients.clone(), watched.clone());
        watchers.spawn(watcher::run(number, target.clone(), rng, clients, watched));
    }
    let begun = Instant::now();
    call(args, seed, &clients, &target).await?;
    let elapsed = begun.elapsed();
    let stored = timeout(SETTLES, async {
        let settled = last::settle(&target, &clients, &watched).await;
        (settled, target::traces(&target, &args.url).await)
    });
    let stored = stored.await;
    watchers.abort_all();
    let ops = clients.history.ops();
    if let Some(file) = &args.history {
        let traces = stored.as_ref().ok().map(|(_, traces)| &**traces);
        file::write(file, &ops, traces)?;
    }
    let (settled, traces) = stored
        .context("cannot check the history: no node responded to the read of the final state")?;
    let wrong = check_history(&ops, &traces)
        .or_else(|| watched.wrong())
        .or_else(|| settled.err());
    let [(_, updates), _] = watched.reached();
    let summary = Summary {
        seed,
        seconds: elapsed.as_secs_f64(),
        told: updates,
        changed: watched.changed(),
        kinds: target.took(elapsed),
        wrong,
        ..Summary::of(&ops)
    };
    if args.json || output == Output::Json {
        println!("{}", serde_json::to_string_pretty(&summary)?);
    } else {
        println!("{summary}");
    }
    Ok(summary.wrong)
}

fn clients(args: &RunArgs) -> Clients {
    Clients {
        workload: Workload {
            clients: args.clients,
            watchers: args.watchers,
            keys: 8,
            lists: 3,
            accounts: 5,
            think_ms: args.think,
            tries: 200,
            writes: args.writes,
            append_until: APPEND_UNTIL,
        },
        hosts: args.url.clone(),
        history: History::default(),
        serial: Arc::new(AtomicU64::new(0)),
        stop: Arc::new(AtomicBool::new(false)),
    }
}

/// Runs the clients until the time is up.
async fn call(args: &RunArgs, seed: u64, clients: &Clients, target: &Real) -> Result<()> {
    let mut tasks = JoinSet::new();
    for number in 1..=args.clients {
        let rng = StdRng::seed_from_u64(seed ^ u64::from(number).rotate_left(32));
        tasks.spawn(clients.clone().run(number, target.clone(), rng));
    }
    tokio::select! {
        () = show(args.seconds, &clients.history) => {}
        stopped = tokio::signal::ctrl_c() => stopped.context("cannot install the Ctrl-C handler")?,
    }
    clients.stop.store(true, Ordering::Relaxed);
    // A second Ctrl-C exits without waiting for the verdict.
    tokio::spawn(async {
        if tokio::signal::ctrl_c().await.is_ok() {
            std::process::exit(INTERRUPTED);
        }
    });
    let ended = timeout(DRAIN, async {
        while let Some(done) = tasks.join_next().await {
            done?;
        }
        Ok::<_, anyhow::Error>(())
    });
    // Unfinished calls correctly remain open in the history.
    ended.await.unwrap_or(Ok(()))
}

/// Shows the call count on a terminal until the time is up.
async fn show(seconds: u64, history: &History) {
    let style = ProgressStyle::with_template("{bar:30} {pos} of {len} s, {msg} calls");
    let bar = ProgressBar::new(seconds).with_message("0");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    for second in 0..seconds {
        bar.set_position(second);
        bar.set_message(history.count().to_string());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bar.finish_and_clear();
}

/// Requires an empty database, because earlier writes would look like violations.
async fn is_empty(target: &Real, host: &str) -> Result<()> {
    let mut tries = 0;
    let value = loop {
        tries += 1;
        let ended = target
            .query(host, "traces", "fresh", &json!({ "after": 0 }))
            .await;
        match ended {
            AttemptResult::Result { value, .. } => break value,
            // A busy machine may need a moment.
            AttemptResult::Problem(problem)
                if tries < FIRST_TRIES && (problem.retryable || problem.code == code::BUDGET) =>
            {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            AttemptResult::Problem(problem) => {
                bail!("{problem}; deploy the application printed by `flower-load app`")
            }
            AttemptResult::None(_) => {
                bail!("{host} is unreachable; check --url and that the node is running")
            }
        }
    };
    ensure!(
        value.as_array().is_some_and(Vec::is_empty),
        "the database contains rows from an earlier run; restart `flower dev` or use a new \
         cluster"
    );
    Ok(())
}
