//! Campaigns are deterministic: a seed reproduces its run, however many others run beside it.

use std::{path::Path, process::Command};

use flower_sim::{
    campaign::{RunResult, Settings},
    failure_report, process, seeds,
};
use serde_json::{Value, json};

pub fn settings(seed: u64) -> Settings {
    Settings {
        seed,
        seconds: seeds::SECONDS,
        broken: None,
        log: false,
        trace: false,
    }
}

pub fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_flower-sim"))
}

/// Asserts that a run did some work and violated nothing.
pub fn assert_passed(verdict: &RunResult) {
    let passed = verdict.failure.is_none() && verdict.written > 0 && verdict.read > 0;
    assert!(
        passed,
        "{}",
        failure_report::describe(verdict, seeds::SECONDS)
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "seeds replay only on Linux")]
fn seed_1_reproduces_its_run() {
    assert_passed(&process::run_twice(program(), &settings(1)).unwrap());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "seeds replay only on Linux")]
fn seed_2_reproduces_its_run() {
    assert_passed(&process::run_twice(program(), &settings(2)).unwrap());
}

/// The output of a campaign.
#[derive(Debug, PartialEq)]
struct Output {
    exit_code: Option<i32>,
    /// In the order of their seeds.
    verdicts: Vec<Value>,
    total: Value,
}

fn campaign(command: &mut Command) -> Output {
    let output = command.args(["--output", "json"]).output().unwrap();
    let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let mut verdicts: Vec<Value> = lines.map(Result::unwrap).collect();
    let mut total = verdicts.pop().expect("the last line has the totals");
    // The checkout may change while the test runs.
    total["commit"].take();
    verdicts.sort_by_key(|verdict| verdict["seed"].as_u64());
    Output {
        exit_code: output.status.code(),
        verdicts,
        total,
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "seeds replay only on Linux")]
fn results_do_not_depend_on_the_number_of_jobs() {
    let [serial, parallel] = ["1", "4"].map(|jobs| {
        let seeds = ["--seed", "1", "--seeds", "4", "--seconds", "1"];
        campaign(Command::new(program()).args(seeds).args(["--jobs", jobs]))
    });
    assert_eq!(serial.exit_code, Some(0), "{serial:?}");
    assert_eq!(serial.verdicts.len(), 4);
    assert_eq!(serial, parallel);
}

/// Runs a campaign from seed 5 whose runs all crash, because they have no temporary folder.
fn crashing_campaign(limit: [&str; 2]) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(program());
    command.env("TMPDIR", dir.path().join("missing"));
    campaign(command.args(["--seed", "5", "--jobs", "3"]).args(limit))
}

#[test]
fn a_parallel_campaign_reports_every_failed_seed() {
    let output = crashing_campaign(["--seeds", "7"]);
    assert_eq!(output.exit_code, Some(1));
    assert_eq!(output.verdicts.len(), 7);
    assert_eq!(output.total["failed"], json!([5, 6, 7, 8, 9, 10, 11]));
}

#[test]
fn a_budget_drops_no_seed_that_has_started() {
    let output = crashing_campaign(["--budget", "1"]);
    let seeds: Vec<usize> = (5..).take(output.verdicts.len()).collect();
    assert_eq!(output.total["failed"], json!(seeds));
}
