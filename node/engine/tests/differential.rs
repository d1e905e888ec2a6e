//! Differential tests of the engine against the reference evaluator in `node/sdk/reference`, which
//! recomputes every derived value from the rows after each mutation and shares no code with the
//! engine.
//!
//! `FLOWER_DIFFERENTIAL_STEPS` sets the number of calls (800), `FLOWER_DIFFERENTIAL_FIRST_SEED`
//! sets the seed of the first case (1), and `FLOWER_DIFFERENTIAL_SEED` runs a single case.

mod app;
mod body;
mod case;
mod database;
mod deployments;
mod reference;
mod rng;
mod schema;
mod shrink;
mod steps;
mod stored;

use std::{
    fmt::Write,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use case::{Case, Tally};
use flower_engine::deploy::InjectedBug;

/// Stack size of an evaluating thread. The reference recurses wherever the engine does.
const STACK: usize = 64 << 20;
/// Minimum occurrences of each situation in a run of [`STEPS`] calls.
const AT_LEAST: u64 = 200;
const STEPS: u64 = 20_000;
/// Calls in a default run.
const DEFAULT_STEPS: u64 = 800;
/// Deployments in a run of [`STEPS`] calls.
const DEPLOYMENTS: u64 = 600;
/// Number of calls within which an injected bug must be found.
const INJECTED_BUG_STEPS: u64 = 2_000;

/// Runs `act` on `count` threads with large stacks.
fn with_stack<T: Send>(count: usize, act: impl Fn() -> T + Send + Sync) -> Vec<T> {
    let act = &act;
    std::thread::scope(|scope| {
        let start = |_| {
            let thread = std::thread::Builder::new().stack_size(STACK);
            thread.spawn_scoped(scope, act).expect("a thread starts")
        };
        let running: Vec<_> = (0..count).map(start).collect();
        running
            .into_iter()
            .map(|thread| match thread.join() {
                Ok(done) => done,
                Err(panic) => std::panic::resume_unwind(panic),
            })
            .collect()
    })
}

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} is a number, not {text}")),
    )
}

/// How often each shape must occur. The default run must reach the same rate as a full one.
/// Other short runs vary too much with their seeds to have a minimum.
fn required_coverage(steps: u64) -> u64 {
    match steps {
        STEPS.. => AT_LEAST,
        DEFAULT_STEPS if first_seed() == 1 => AT_LEAST * steps / STEPS,
        _ => 0,
    }
}

fn first_seed() -> u64 {
    number("FLOWER_DIFFERENTIAL_FIRST_SEED").unwrap_or(1)
}

/// Shrinks a failing case and describes it.
fn failure_report(seed: u64, case: Case, why: String) -> String {
    let (case, why) = shrink::shrink(case, why);
    let mut out = format!(
        "FLOWER_DIFFERENTIAL_SEED={seed} fails {why}\n\n{}\n",
        case.app.definitions()
    );
    for step in &case.steps {
        let kind = if step.query { "query" } else { "mutation" };
        let _ = writeln!(out, "revision {}: {kind} {}", step.revision, step.args());
    }
    out
}

/// Runs cases with consecutive seeds until `steps` calls have run or a case fails.
fn execute(steps: u64, bug: Option<InjectedBug>) -> Result<Tally, String> {
    // Injected bugs must be found within a fixed number of calls, so their seeds never vary.
    let first = if bug.is_some() { 1 } else { first_seed() };
    let (next, executed, failed) = (AtomicU64::new(first), AtomicU64::new(0), Mutex::new(None));
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let tallies = with_stack(threads, || {
        let mut tally = Tally::default();
        while executed.load(Ordering::Relaxed) < steps {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            let case = Case::random(seed, bug);
            match case.execute() {
                Ok(one) => {
                    executed.fetch_add(one.steps, Ordering::Relaxed);
                    tally += one;
                }
                Err(why) => {
                    executed.store(u64::MAX / 2, Ordering::Relaxed);
                    let mut first = failed.lock().expect("no thread panics with it");
                    if first.is_none() {
                        *first = Some(match bug {
                            Some(_) => format!("seed {seed} {why}"),
                            None => failure_report(seed, case, why),
                        });
                    }
                }
            }
        }
        tally
    });
    match failed.into_inner().expect("no thread panics with it") {
        Some(failure) => Err(failure),
        None => Ok(tallies.into_iter().fold(Tally::default(), |mut all, one| {
            all += one;
            all
        })),
    }
}

#[test]
fn the_reference_passes_its_fixed_examples() {
    let (met, failed) = with_stack(1, reference::expectations).remove(0);
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(met >= 60, "only {met} expectations");
}

#[test]
fn the_engine_agrees_with_the_reference() {
    if let Some(seed) = number("FLOWER_DIFFERENTIAL_SEED") {
        let case = Case::random(seed, None);
        let executed = with_stack(1, || case.execute()).remove(0);
        if let Err(why) = executed {
            panic!(
                "{}",
                with_stack(1, || failure_report(seed, case.clone(), why.clone())).remove(0)
            );
        }
        return;
    }
    let steps = number("FLOWER_DIFFERENTIAL_STEPS").unwrap_or(DEFAULT_STEPS);
    let tally = execute(steps, None).unwrap_or_else(|failure| panic!("{failure}"));
    println!("{tally:?}");
    let least = required_coverage(steps);
    for (shape, times) in tally.shapes() {
        assert!(
            times >= least,
            "'{shape}' was met {times} times in {steps} calls; at least {least}"
        );
    }
}

/// Deployments start in the middle of a sequence of calls.
#[test]
fn a_backfill_between_calls_matches_the_reference() {
    let failure_report =
        |seed: u64, why: String| panic!("FLOWER_DIFFERENTIAL_SEED={seed} fails {why}");
    if let Some(seed) = number("FLOWER_DIFFERENTIAL_SEED") {
        let executed = with_stack(1, || deployments::execute(seed, false)).remove(0);
        executed.unwrap_or_else(|why| failure_report(seed, why));
        return;
    }
    let steps = number("FLOWER_DIFFERENTIAL_STEPS").unwrap_or(DEFAULT_STEPS);
    let (next, cases) = (AtomicU64::new(0), DEPLOYMENTS * steps / STEPS);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let tallies = with_stack(threads, || {
        let mut tally = deployments::Tally::default();
        loop {
            let case = next.fetch_add(1, Ordering::Relaxed);
            if case >= cases {
                return tally;
            }
            let seed = first_seed().wrapping_add(case);
            let executed = deployments::execute(seed, false);
            tally += executed.unwrap_or_else(|why| failure_report(seed, why));
        }
    });
    let tally = tallies
        .into_iter()
        .fold(Default::default(), |mut all: deployments::Tally, one| {
            all += one;
            all
        });
    println!("{tally:?}");
    let least = required_coverage(steps);
    for (shape, times) in tally.shapes() {
        assert!(
            times >= least,
            "'{shape}' was met {times} times in {cases} deployments; at least {least}"
        );
    }
}

#[test]
fn a_backfill_that_keeps_versioned_values_matches_the_reference() {
    let steps = number("FLOWER_DIFFERENTIAL_STEPS").unwrap_or(DEFAULT_STEPS);
    let seeds = match number("FLOWER_DIFFERENTIAL_SEED") {
        Some(seed) => vec![seed],
        None => (0..2 * DEPLOYMENTS * steps / STEPS)
            .map(|n| first_seed().wrapping_add(n))
            .collect(),
    };
    let tally = with_stack(1, || {
        let mut tally = deployments::Tally::default();
        for seed in &seeds {
            let executed = deployments::execute(*seed, true);
            tally += executed
                .unwrap_or_else(|why| panic!("FLOWER_DIFFERENTIAL_SEED={seed} fails {why}"));
        }
        tally
    })
    .remove(0);
    println!("{tally:?}");
    if seeds.len() > 1 {
        assert!(tally.kept >= required_coverage(steps), "{tally:?}");
        assert!(tally.restarted > 0 || steps < STEPS, "{tally:?}");
    }
}

/// The reported case must still fail, with the irrelevant parts removed.
#[test]
fn a_failing_case_is_shrunk() {
    let failing = |seed| {
        let case = Case::random(seed, Some(InjectedBug::KeptCell));
        case.execute().err().map(|why| (case, why))
    };
    let (before, case, why, again) = with_stack(1, || {
        let (case, why) = (1..).find_map(failing).expect("the fault is found");
        let before = case.steps.len();
        let (case, why) = shrink::shrink(case, why);
        let again = case.execute().err();
        (before, case, why, again)
    })
    .remove(0);
    println!("{before} calls before, {} after", case.steps.len());
    assert!(case.steps.len() < before);
    assert_eq!(again, Some(why));
}

/// Tests the checker itself: it must find each injected engine bug quickly.
#[test]
fn each_injected_bug_is_found() {
    for bug in [
        InjectedBug::UnwrittenReader,
        InjectedBug::StaleHeight,
        InjectedBug::IgnoredWindow,
        InjectedBug::KeptCell,
        InjectedBug::StaleCertificate,
    ] {
        let found = execute(INJECTED_BUG_STEPS, Some(bug));
        let why = found.expect_err(&format!(
            "{bug:?} is not found in {INJECTED_BUG_STEPS} calls"
        ));
        println!("{bug:?}: {}", why.lines().next().unwrap_or_default());
    }
}

#[test]
fn unique_list_and_totalled_indexes_match_the_reference() {
    let thread = std::thread::Builder::new().stack_size(STACK);
    thread
        .spawn(|| (1..=6).for_each(schema::play_seed))
        .unwrap()
        .join()
        .unwrap();
}
