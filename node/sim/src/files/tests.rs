//! Directed plans, and searches with random ones.

use flower_store::sabotage::Bug;

use super::{
    Coverage,
    plan::{
        Operation::{self, *},
        Plan, SETTLE,
    },
    run,
};

fn passes(plan: &Plan) -> Coverage {
    run(plan, None).unwrap_or_else(|why| panic!("{why}"))
}

fn reaches(operations: &[Operation], states: &[&str]) {
    let reached = passes(&Plan::directed(operations));
    for state in states {
        assert!(reached.contains_key(state), "no '{state}' in {reached:?}");
    }
}

fn fails(operations: &[Operation], bug: Bug, check: &str) {
    let why = run(&Plan::directed(operations), Some(bug)).expect_err("the bug is detected");
    assert!(why.starts_with(check), "{why}");
}

/// One file outlasts its row in a pin and one in an undo, and a third is deleted.
const PROTECTED: &[Operation] = &[
    Upload(0),
    Pin,
    Delete(0),
    Mark,
    Upload(1),
    Restore(1),
    Move {
        tenant: 0,
        group: 1,
    },
    Upload(0),
    Delete(0),
    SETTLE,
    Undo(1),
    Promote,
    RestorePin(0),
];

const MISSING_PIN: &[Operation] = &[
    Upload(0),
    Pin,
    Delete(0),
    LosePins,
    PowerCut {
        group: 0,
        after_ms: 0,
    },
    SETTLE,
    Release,
    SETTLE,
    SETTLE,
];

const NAMESAKE: &[Operation] = &[Upload(0), Namesake, SETTLE];

#[test]
fn only_files_that_nothing_can_restore_are_deleted() {
    reaches(
        PROTECTED,
        &[
            "tenant moved",
            "file deleted",
            "tenant restore undone",
            "pin restored",
        ],
    );
}

#[test]
fn the_files_of_a_missing_pin_stay_until_its_release() {
    reaches(MISSING_PIN, &["state pinned", "file deleted"]);
}

mod searches {
    use super::*;

    #[test]
    #[ignore = "in the part injected-bugs"]
    fn each_missing_protection_is_detected() {
        fails(PROTECTED, Bug::SweepIgnoresWindow, "window:");
        fails(PROTECTED, Bug::SweepIgnoresPins, "pin:");
        fails(MISSING_PIN, Bug::MissingPinForgotten, "pin:");
    }

    #[test]
    #[ignore = "in the part injected-bugs"]
    fn a_restored_cluster_outlasts_the_files_of_its_source() {
        let operations = [
            Upload(0),
            Mark,
            Upload(1),
            Restore(1),
            Fork,
            Delete(0),
            DiscardUndo(1),
            SETTLE,
        ];
        reaches(&operations, &["tenant restored", "file deleted"]);
    }

    #[test]
    #[ignore = "in the part injected-bugs"]
    fn a_cluster_with_the_same_id_stores_nothing_for_the_other_to_delete() {
        reaches(NAMESAKE, &["namesake refused"]);
        fails(NAMESAKE, Bug::FolderOwnerIgnored, "live:");
    }

    #[test]
    #[ignore = "in the part injected-bugs"]
    fn a_promoted_standby_sweeps_its_own_folder() {
        let operations = [Upload(0), Promote, Upload(0), Delete(0), Delete(0), SETTLE];
        reaches(&operations, &["file deleted"]);
    }

    /// `FILE_SEEDS` and `FILE_FIRST_SEED` choose the plans.
    #[test]
    #[ignore = "in the parts injected-bugs and simulation"]
    fn random_plans() {
        let setting = |name| std::env::var(name).map_or(1, |text| text.parse().unwrap());
        let first: u64 = setting("FILE_FIRST_SEED");
        for seed in first..first + setting("FILE_SEEDS") {
            eprintln!("seed {seed}: {:?}", passes(&Plan::random(seed)));
        }
    }
}
