//! Searches over seeds. Any change to the node perturbs every run, and with it the duration of a
//! search, so they are all ignored by default.

use std::{
    collections::BTreeSet,
    env,
    fs::File,
    sync::LazyLock,
    time::{Duration, SystemTime},
};

use flower_sim::{bug, campaign::RunResult, process, seeds};
use flower_store::sabotage::Bug;

use crate::{
    campaign::{assert_passed, program, settings},
    jobs::assert_jobs_take_effect_once,
};

/// The most seeds that one search tries.
const MAX_SEEDS: usize = 300;
/// The time for all searches together. They share it, because most need one or two seeds, while a
/// few may need a hundred.
const TIME_LIMIT: Duration = Duration::from_secs(27 * 60);

/// When the first search of this test run began. Nextest gives each test its own process, so there
/// a file keeps the time.
static BEGAN: LazyLock<SystemTime> = LazyLock::new(|| {
    let Ok(run) = env::var("NEXTEST_RUN_ID") else {
        return SystemTime::now();
    };
    let path = env::temp_dir().join(format!("flower-sim-searches-{run}"));
    let file = File::options().append(true).create(true).open(path);
    file.and_then(|file| file.metadata()?.modified()).unwrap()
});

/// Tries seeds until one is `found`. Returns that seed, or the limit that ended the search.
fn search(
    seeds: impl Iterator<Item = u64>,
    mut found: impl FnMut(u64) -> bool,
) -> Result<u64, String> {
    for (tried, seed) in seeds.take(MAX_SEEDS).enumerate() {
        if BEGAN.elapsed().unwrap_or_default() > TIME_LIMIT {
            let minutes = TIME_LIMIT.as_secs() / 60;
            return Err(format!(
                "{tried} seeds, when the {minutes} minutes for all searches ran out"
            ));
        }
        println!("seed {seed}");
        if found(seed) {
            return Ok(seed);
        }
    }
    Err(format!("{MAX_SEEDS} seeds"))
}

fn run(seed: u64, bug: Option<Bug>) -> RunResult {
    process::run(
        program(),
        &flower_sim::campaign::Settings {
            broken: bug,
            ..settings(seed)
        },
    )
    .unwrap()
}

#[test]
#[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
fn every_state_is_reached() {
    let mut missing = BTreeSet::from_iter(seeds::MUST_REACH.iter().copied());
    let others = (1..).filter(|seed| !seeds::REACH_MOST.contains(seed));
    let searched = search(seeds::REACH_MOST.iter().copied().chain(others), |seed| {
        let verdict = run(seed, None);
        assert_passed(&verdict);
        missing.retain(|state| !verdict.reached.contains_key(*state));
        missing.is_empty()
    });
    if let Err(limit) = searched {
        panic!("{missing:?} not reached within {limit}");
    }
}

#[test]
#[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
fn every_job_takes_effect_once_with_more_seeds() {
    let searched = search(2.., |seed| {
        assert_jobs_take_effect_once(seed);
        seed == 4
    });
    if let Err(limit) = searched {
        panic!("stopped after {limit}");
    }
}

fn bug(test: &str) -> Bug {
    bug::named(&test.replace('_', "-")).expect("the test is named after a bug")
}

/// Finds a seed whose run fails with the bug, with a message that starts with `checker`, and passes
/// without it.
fn assert_caught(bug: Bug, first: u64, checker: &str) {
    let suitable = (first..).filter(|seed| bug::may_show_in(bug, *seed, seeds::SECONDS));
    let searched = search(suitable, |seed| {
        let failure = run(seed, Some(bug)).failure;
        failure.is_some_and(|why| why.starts_with(checker))
    });
    match searched {
        Ok(seed) => assert_passed(&run(seed, None)),
        Err(limit) => panic!("{} was not caught within {limit}", bug::name(bug)),
    }
}

/// One test for each injected bug. It starts at a seed that has caught the bug before, whose plan
/// has the right faults, and may name the checker that must report it.
macro_rules! injected_bugs {
    ($($test:ident from $first:literal $(by $checker:literal)?,)*) => {
        /// The bugs that have a search.
        pub fn bugs() -> Vec<Bug> {
            vec![$(bug(stringify!($test))),*]
        }

        $(
            #[test]
            #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
            fn $test() {
                assert_caught(bug(stringify!($test)), $first, concat!($($checker, ": ")?));
            }
        )*
    };
}

injected_bugs! {
    certificate_forgets_range from 1,
    fence_before_commit from 2,
    member_id_reused from 4,
    no_flush from 1,
    purge_past_checkpoint from 6,
    reader_record_not_written from 1,
    receipt_outside_patch from 1,
    stale_admin_call from 3,
    vote_after_log from 4,
    watch_skips from 1,
    wrong_member_accepted from 24,
    unique_not_validated from 1 by "unique index",
    receipts_shared from 1 by "end users",
    expiry_ignored from 1 by "end users",
    timestamp_follows_clock from 3 by "timestamps",
    clock_not_compared from 31 by "timestamps",
    upload_error_ignored from 1 by "restores",
    restore_overshoots from 1 by "restores",
    wrong_clock_trusted from 10 by "restores",
}
