//! Injected bugs with a dedicated scenario, which must pass for every seed without the bug and fail
//! with it.

use flower_sim::{directed, seeds};
use flower_store::sabotage::Break;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

fn assert_detected(broken: Break) {
    for seed in SEEDS {
        let good = directed::play(broken, seed, false);
        assert_eq!(good, Some(Ok(())), "{} seed {seed}", broken.name());
    }
    let mut seeds = SEEDS;
    let failure = seeds.find_map(|seed| directed::play(broken, seed, true)?.err());
    let failure = failure.unwrap_or_else(|| panic!("{} is not detected", broken.name()));
    println!("{}: {failure}", broken.name());
}

#[test]
fn dedicated_scenarios_catch_their_injected_bugs() {
    for broken in Break::ALL.into_iter().filter(|b| directed::is_made_for(*b)) {
        assert_detected(broken);
    }
}

#[test]
fn every_injected_bug_has_a_seed_or_a_dedicated_scenario() {
    for broken in Break::ALL {
        let caught = seeds::CATCHES.iter().any(|(one, ..)| *one == broken);
        assert!(
            caught != directed::is_made_for(broken),
            "{} must be either in CATCHES or have a directed scenario",
            broken.name()
        );
    }
}
