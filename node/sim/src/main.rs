//! `flower-sim`: runs one or many seeds, with or without an injected bug.

use std::{
    collections::BTreeMap,
    io,
    num::NonZeroUsize,
    path::PathBuf,
    process::ExitCode,
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use clap::{Parser, ValueEnum};
use flower_sim::{
    bug,
    campaign::{self, RunResult, Settings},
    directed,
    failure_report::{self, commit, git},
    figures::{BugResult, BugResults, Total, label},
    liveness, process, seeds,
};
use flower_store::sabotage::Bug;
use serde::Serialize;

/// Runs Flower's nodes in a deterministic simulation. A seed determines the cluster, the
/// clients, the faults and every random choice.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// The first seed. Derived from the hash of the committed tree by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of seeds.
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// Run seeds for this many seconds; overrides --seeds.
    #[arg(long)]
    budget: Option<u64>,
    /// Number of seeds that a campaign runs at once. One per core by default, or one with --log.
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Simulated seconds of load and faults per seed.
    #[arg(long, default_value_t = seeds::SECONDS)]
    seconds: u64,
    /// Inject one bug, and succeed as soon as a seed detects it.
    #[arg(long = "break", value_name = "NAME")]
    broken: Option<String>,
    /// Inject each bug in turn; each must be caught within --seeds.
    #[arg(long)]
    breaks: bool,
    /// Keep a fault on a minority for good, and check that clients make progress all the same.
    #[arg(long, conflicts_with_all = ["broken", "breaks", "twice", "trace", "seconds"])]
    liveness: bool,
    /// With --liveness, run without this fix.
    #[arg(long, value_name = "NAME", requires = "liveness", value_parser = liveness::FIXES.map(|(name, _)| name))]
    revert: Option<String>,
    /// Runs each seed twice; both must give the same hash.
    #[arg(long)]
    twice: bool,
    /// Write the nodes' logs to standard error.
    #[arg(long)]
    log: bool,
    /// Write the hashed event trace to a file.
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Run one seed in this process instead of a child process.
    #[arg(long)]
    alone: bool,
    /// Writes the figures of a campaign, or of --breaks, to a file.
    #[arg(long, value_name = "FILE")]
    keep: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let broken = match args.broken.as_deref().map(named) {
        Some(Err(why)) => {
            eprintln!("flower-sim: {why}");
            return ExitCode::FAILURE;
        }
        Some(Ok(broken)) => Some(broken),
        None => None,
    };
    if args.alone {
        return run_in_process(&args, broken);
    }
    let good = match (args.breaks, broken) {
        (true, _) => test_all_bugs(&args),
        (false, Some(broken)) => {
            find_detecting_seed(&args, broken).map(|noticed| noticed.seed.is_some())
        }
        (false, None) => Ok(campaign(&args)),
    };
    match good {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("flower-sim: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs one simulation in this process.
fn run_in_process(args: &Args, broken: Option<Bug>) -> ExitCode {
    let seed = first_seed(args);
    let settings = Settings {
        trace: args.trace.is_some(),
        ..settings(args, seed, broken)
    };
    let verdict = if args.liveness {
        let reverted =
            (liveness::FIXES.iter()).find(|(name, _)| args.revert.as_deref() == Some(name));
        let plan = liveness::Plan::from_seed(seed);
        liveness::run(&plan, reverted.map(|(_, fix)| *fix), args.log)
    } else {
        campaign::run(settings)
    };
    if let Some(path) = &args.trace {
        let steps = verdict.trace.iter();
        let lines: Vec<_> = steps
            .map(|(hash, step)| format!("{hash:016x} {step}"))
            .collect();
        if let Err(error) = std::fs::write(path, lines.join("\n")) {
            eprintln!("flower-sim: {} cannot be written: {error}", path.display());
        }
    }
    report(args, &verdict, Duration::ZERO);
    ExitCode::from(u8::from(verdict.failure.is_some()))
}

fn named(name: &str) -> Result<Bug, String> {
    bug::named(name).ok_or_else(|| {
        let names: Vec<_> = bug::all().map(bug::name).collect();
        format!(
            "unknown injected bug '{name}'; expected one of {}",
            names.join(", ")
        )
    })
}

fn first_seed(args: &Args) -> u64 {
    args.seed.unwrap_or_else(|| {
        let tree = git(&["rev-parse", "--short=12", "HEAD^{tree}"]);
        let number = tree.and_then(|hash| u64::from_str_radix(hash.get(..12)?, 16).ok());
        number.unwrap_or(1)
    })
}

/// Injects each bug in turn, and checks that the detecting seed passes without it. A
/// run without a verdict is an error, and must not count as a detection.
fn test_all_bugs(args: &Args) -> io::Result<bool> {
    let mut all = BugResults {
        commit: commit(),
        seeds: args.seeds.max(1),
        ..BugResults::default()
    };
    let mut known = BTreeMap::new();
    for broken in bug::all() {
        let mut noticed = find_detecting_seed(args, broken)?;
        if let Some(seed) = noticed.seed {
            noticed.good_without = match (scenario(broken), known.get(&seed)) {
                (Some(bug), _) => directed::play(bug, seed, false) == Some(Ok(())),
                (None, Some(good)) => *good,
                (None, None) => {
                    let good = run_seed(args, seed, None)?.failure.is_none();
                    known.insert(seed, good);
                    good
                }
            };
        }
        all.breaks.push(noticed);
    }
    save_results(args, &all);
    if args.output == Output::Json {
        println!("{}", serde_json::to_string(&all).unwrap_or_default());
    }
    Ok(all.breaks.iter().all(|one| one.good_without))
}

/// The bug, if it has a directed scenario.
fn scenario(bug: Bug) -> Option<Bug> {
    directed::covers(bug).then_some(bug)
}

/// Runs seeds with one injected bug until one fails.
fn find_detecting_seed(args: &Args, broken: Bug) -> io::Result<BugResult> {
    let first = if args.breaks {
        1
    } else {
        args.seed.unwrap_or(1)
    };
    let last = first + args.seeds.max(1) - 1;
    let directed = scenario(broken);
    let mut found = None;
    for seed in (first..=last).filter(|seed| bug::may_show_in(broken, *seed, args.seconds)) {
        let failure = match directed {
            Some(bug) => directed::play(bug, seed, true).and_then(Result::err),
            None => run_seed(args, seed, Some(broken))?.failure,
        };
        if let Some(failure) = failure {
            found = Some((seed, failure));
            break;
        }
    }
    let name = bug::name(broken).to_owned();
    if args.output == Output::Text {
        match &found {
            Some((seed, failure)) => println!("{name}: caught by seed {seed}: {failure}"),
            None => println!("{name}: NOT CAUGHT by seeds {first} to {last}"),
        }
    }
    let (seed, said) = found.unzip();
    Ok(BugResult {
        name,
        directed: directed.is_some(),
        seed,
        said: said.unwrap_or_default(),
        good_without: false,
    })
}

/// Writes the results to the `--keep` file.
fn save_results(args: &Args, figures: &impl Serialize) {
    let Some(path) = &args.keep else { return };
    let mut json = serde_json::to_string_pretty(figures).unwrap_or_default();
    json.push('\n');
    if let Err(error) = std::fs::write(path, json) {
        eprintln!("flower-sim: {} cannot be written: {error}", path.display());
    }
}

fn campaign(args: &Args) -> bool {
    let first = first_seed(args);
    let mut total = Total {
        commit: commit(),
        first_seed: first,
        ..Total::default()
    };
    for verdict in run_seeds(args, first) {
        total.add(&verdict);
    }
    if total.worlds >= seeds::ENOUGH_TO_REACH_ALL && !args.liveness {
        let reached = |state: &&&str| !total.reached.contains_key(**state);
        let missed = seeds::MUST_REACH.iter().filter(reached);
        total.missed = missed.map(|state| (*state).to_owned()).collect();
    }
    save_results(args, &total);
    let good = total.failed.is_empty() && total.missed.is_empty();
    match args.output {
        Output::Json => println!("{}", serde_json::to_string(&total).unwrap_or_default()),
        Output::Text => {
            println!(
                "{} runs from seed {first} at commit {}: {:.2} simulated hours, {} calls, {} \
                 writes acknowledged, {} unknown, {} reads; failed: {:?}",
                total.worlds,
                total.commit,
                total.world_hours,
                total.calls,
                total.written,
                total.unknown,
                total.read,
                total.failed
            );
            let events = total
                .reached
                .iter()
                .map(|(state, count)| (label(state), count));
            println!("reached: {:?}", BTreeMap::from_iter(events));
            println!(
                "smallest set of seeds with that coverage: {:?}",
                total.reach_most()
            );
            if !total.missed.is_empty() {
                println!("MISSED: {:?}", total.missed);
            }
            if total.worlds < seeds::ENOUGH_TO_REACH_ALL && !args.liveness {
                println!(
                    "state coverage is checked only with at least {} runs",
                    seeds::ENOUGH_TO_REACH_ALL
                );
            }
        }
    }
    good
}

/// Runs consecutive seeds in parallel, and reports each as it ends. Returns the verdicts in the
/// order of their seeds. A seed that has started always runs to its end.
fn run_seeds(args: &Args, first: u64) -> Vec<RunResult> {
    let (begun, started) = (Instant::now(), AtomicU64::new(0));
    let next_seed = || {
        let take = || started.fetch_add(1, Ordering::Relaxed);
        let number = match args.budget {
            Some(seconds) => (begun.elapsed() < Duration::from_secs(seconds)).then(take),
            None => Some(take()).filter(|number| *number < args.seeds),
        };
        number.map(|number| first + number)
    };
    let run = |seed| {
        let verdict = run_seed(args, seed, None).unwrap_or_else(|error| RunResult {
            seed,
            failure: Some(error.to_string()),
            ..RunResult::default()
        });
        report(args, &verdict, begun.elapsed());
        verdict
    };
    let work = || std::iter::from_fn(next_seed).map(run).collect::<Vec<_>>();
    let mut verdicts: Vec<RunResult> = thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs(args)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().expect("a worker does not panic"))
            .collect()
    });
    verdicts.sort_by_key(|verdict| verdict.seed);
    verdicts
}

fn jobs(args: &Args) -> usize {
    match args.jobs {
        Some(jobs) => jobs.get(),
        // The logs of parallel runs would be interleaved.
        None if args.log => 1,
        None => thread::available_parallelism().map_or(1, NonZeroUsize::get),
    }
}

/// Runs one simulation in a child process.
fn run_seed(args: &Args, seed: u64, broken: Option<Bug>) -> io::Result<RunResult> {
    let settings = settings(args, seed, broken);
    let program = std::env::current_exe()?;
    if args.liveness {
        process::run_liveness(&program, &settings, &mode(args))
    } else if args.twice {
        process::run_twice(&program, &settings)
    } else {
        process::run(&program, &settings)
    }
}

/// The arguments that, with a seed, determine a run.
fn mode(args: &Args) -> Vec<String> {
    match (args.liveness, &args.revert) {
        (false, _) => vec!["--seconds".into(), args.seconds.to_string()],
        (true, None) => vec!["--liveness".into()],
        (true, Some(fix)) => vec!["--liveness".into(), "--revert".into(), fix.clone()],
    }
}

fn settings(args: &Args, seed: u64, broken: Option<Bug>) -> Settings {
    Settings {
        seed,
        seconds: args.seconds,
        broken,
        log: args.log,
        trace: false,
    }
}

fn report(args: &Args, verdict: &RunResult, elapsed: Duration) {
    if args.output == Output::Json {
        println!("{}", serde_json::to_string(verdict).unwrap_or_default());
    } else {
        println!(
            "seed {}: {} ({:.0} simulated seconds, {} calls, {} written, {} unknown, {} read, \
             hash {}) at {:.0} s",
            verdict.seed,
            verdict.failure.as_deref().unwrap_or("passed"),
            verdict.world_ms as f64 / 1_000.0,
            verdict.calls,
            verdict.written,
            verdict.unknown,
            verdict.read,
            verdict.hash,
            elapsed.as_secs_f64(),
        );
    }
    // A child process leaves the failure report to its parent.
    if verdict.failure.is_some() && !(args.alone && args.output == Output::Json) {
        eprintln!(
            "{}",
            failure_report::describe_with(verdict, &mode(args).join(" "))
        );
    }
}
