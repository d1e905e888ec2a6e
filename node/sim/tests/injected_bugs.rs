//! Injected bugs with a dedicated scenario, which must pass for every seed without the bug and fail
//! with it.

use flower_sim::{bug, directed};
use flower_store::sabotage::Bug;

use crate::searches;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

fn assert_detected(broken: Bug) {
    for seed in SEEDS {
        let good = directed::play(broken, seed, false);
        assert_eq!(good, Some(Ok(())), "{} seed {seed}", bug::name(broken));
    }
    let mut seeds = SEEDS;
    let failure = seeds.find_map(|seed| directed::play(broken, seed, true)?.err());
    let failure = failure.unwrap_or_else(|| panic!("{} is not detected", bug::name(broken)));
    println!("{}: {failure}", bug::name(broken));
}

#[test]
fn a_dedicated_scenario_catches_a_wiped_node_that_votes() {
    assert_detected(Bug::WipedNodeVotes);
}

#[test]
fn a_dedicated_scenario_catches_a_checkpoint_ahead_of_the_log() {
    assert_detected(Bug::CheckpointAheadOfLog);
}

#[test]
fn a_dedicated_scenario_catches_totals_that_are_not_validated() {
    assert_detected(Bug::TotalsNotValidated);
}

#[test]
fn every_injected_bug_has_a_search_or_a_dedicated_scenario() {
    let unsearched: Vec<Bug> = bug::all()
        .filter(|bug| !searches::bugs().contains(bug))
        .collect();
    let dedicated: Vec<Bug> = bug::all().filter(|bug| directed::covers(*bug)).collect();
    assert_eq!(unsearched, dedicated);
}
