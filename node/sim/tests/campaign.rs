//! The part of the campaign that every test run includes: regression seeds pass, runs are
//! deterministic, and each injected bug is caught by the seed that finds it fastest, which passes
//! without the bug.

use std::{collections::BTreeSet, path::Path};

use flower_sim::{
    bug::Bug,
    campaign::{Settings, Verdict},
    process, seeds, told,
};
use flower_store::sabotage::Break;

fn settings(seed: u64, broken: Option<Break>) -> Settings {
    Settings {
        seed,
        seconds: seeds::SECONDS,
        broken,
        log: false,
        trace: false,
    }
}

fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_flower-sim"))
}

fn good(seed: u64) -> Verdict {
    let verdict = process::run(program(), &settings(seed, None)).unwrap();
    let is_good = verdict.failure.is_none() && verdict.written > 0 && verdict.read > 0;
    assert!(is_good, "{}", told::story(&verdict, seeds::SECONDS));
    verdict
}

#[test]
fn every_state_is_reached() {
    let rest = 1..=seeds::ENOUGH_TO_REACH_ALL;
    let mut missing = BTreeSet::from_iter(seeds::MUST_REACH.iter().copied());
    for seed in seeds::REACH_MOST.iter().copied().chain(rest) {
        let reached = good(seed).reached;
        missing.retain(|state| !reached.contains_key(*state));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no run reaches {missing:?}");
}

#[test]
fn regression_seeds_pass() {
    for (seed, _) in seeds::PAST {
        good(*seed);
    }
}

#[test]
fn a_seed_reproduces_its_run() {
    for seed in seeds::TWICE {
        let verdict = process::run_twice(program(), &settings(*seed, None)).unwrap();
        let story = told::story(&verdict, seeds::SECONDS);
        assert!(verdict.failure.is_none(), "{story}");
    }
}

#[test]
fn injected_bugs_are_caught() {
    for (broken, first, count) in seeds::CATCHES {
        let caught = (*first..first + count).find(|seed| {
            let verdict = process::run(program(), &settings(*seed, Some(*broken))).unwrap();
            verdict.failure.is_some()
        });
        let seed = caught.unwrap_or_else(|| panic!("{} is not caught", broken.name()));
        // The failure must come from the injected bug.
        good(seed);
    }
}

#[test]
#[ignore = "takes minutes; `cargo e2e test --all` runs it"]
fn feature_checkers_detect_their_injected_bugs() {
    for (name, checker) in [
        ("unique-not-validated", "unique index: "),
        ("totals-not-validated", "totals: "),
        ("receipts-shared", "end users: "),
        ("expiry-ignored", "end users: "),
        ("timestamp-follows-clock", "timestamps: "),
        ("clock-not-compared", "timestamps: "),
        ("upload-error-ignored", "restores: "),
        ("restore-overshoots", "restores: "),
        ("wrong-clock-trusted", "restores: "),
    ] {
        let bug = Bug::named(name).unwrap();
        let mut suitable = (1..=200).filter(|seed| bug.may_show_in(*seed, seeds::SECONDS));
        let caught = suitable.find(|seed| {
            let verdict = process::run_with(program(), &settings(*seed, None), Some(bug)).unwrap();
            verdict.failure.is_some_and(|why| why.starts_with(checker))
        });
        good(caught.unwrap_or_else(|| panic!("{name} is not caught")));
    }
}
