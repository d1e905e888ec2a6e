//! Random plans, and a directed plan for each fix. Each directed plan passes on the product as it
//! is, and must show the bug with the fix reverted.

use flower_store::sabotage::Fix;

use super::{
    Coverage,
    plan::{Conditions, Operation, Operation::*, Plan},
    run,
};

const ORDERS: Operation = Order {
    tenant: 1,
    count: 3,
};
const MAIL_DOWN: Operation = Services(Conditions {
    payments: 0,
    mail: 100,
    slow: false,
});
const MAIL_UP: Operation = Services(Conditions {
    payments: 0,
    mail: 0,
    slow: false,
});
const RESTORE: Operation = Restore { tenant: 1, mark: 0 };
const SECOND: Operation = Pause { ms: 1_000 };

/// How the model reports the bug that a fix has removed.
fn symptom(fix: Fix) -> &'static str {
    match fix {
        // The retry has other arguments, so its job becomes a dead letter.
        Fix::StepsKept => "liveness: AwaitJobs",
        Fix::RestoreRollsBackJobReceipts => "jobs: a finished job's write is missing",
        Fix::MovedAttemptsConfirmLease => "jobs: a restore removed the job that wrote",
        Fix::RestoredJobsWait => "jobs: the restored bundle wrote",
        Fix::SkippedTenantUnfinished => "migrations: number",
        Fix::MigrationsReplayInOrder => "migrations: number 2 has finished without the line",
        Fix::VariablesOnAllNodes => "variables:",
        _ => unreachable!("{fix:?} does not concern workflows"),
    }
}

fn assert_passes(plan: &Plan) -> Coverage {
    run(plan, None).unwrap_or_else(|why| panic!("{why}"))
}

fn assert_needed(fix: Fix, operations: &[Operation]) {
    let plan = Plan {
        seed: 1,
        replicas: 1,
        operations: operations.to_vec(),
    };
    assert_passes(&plan);
    let why = run(&plan, Some(fix)).expect_err("the bug is detected");
    assert!(why.starts_with(symptom(fix)), "{why}");
}

#[test]
fn a_retry_continues_with_the_result_of_its_step() {
    assert_needed(Fix::StepsKept, &[MAIL_DOWN, ORDERS, SECOND]);
}

#[test]
fn a_restored_job_makes_its_remaining_writes() {
    assert_needed(
        Fix::RestoreRollsBackJobReceipts,
        &[MAIL_DOWN, ORDERS, SECOND, Mark, MAIL_UP, AwaitJobs, RESTORE],
    );
}

/// Starts slow jobs, and moves and restores their tenant between two renewals of their leases.
fn restore_after_a_move(marks_first: bool) -> Vec<Operation> {
    let slow = Services(Conditions {
        slow: true,
        ..Conditions::default()
    });
    let orders = Order {
        tenant: 1,
        count: 8,
    };
    let start = match marks_first {
        true => [slow, Mark, orders, Pause { ms: 100 }],
        false => [slow, orders, Pause { ms: 100 }, Mark],
    };
    let end = [
        Pause { ms: 2_500 },
        Move {
            tenant: 1,
            group: 0,
        },
        Pause { ms: 200 },
        RESTORE,
        Pause { ms: 2_000 },
    ];
    start.into_iter().chain(end).collect()
}

#[test]
fn a_restore_stops_the_attempts_in_a_tenants_previous_group() {
    assert_needed(Fix::MovedAttemptsConfirmLease, &restore_after_a_move(true));
    // This restore brings back the leases that the attempts hold.
    let reached = assert_passes(&Plan {
        seed: 1,
        replicas: 1,
        operations: restore_after_a_move(false),
    });
    assert!(reached.contains_key("tenant moved") && reached.contains_key("tenant restored"));
}

#[test]
fn a_restored_tenants_jobs_wait_for_the_clusters_bundle() {
    let block = Block { tenant: 1 };
    assert_needed(
        Fix::RestoredJobsWait,
        &[
            block,
            ORDERS,
            Mark,
            Upgrade,
            AwaitMigrations,
            RESTORE,
            SECOND,
        ],
    );
}

#[test]
fn a_tenant_that_has_not_started_a_migration_counts_as_unfinished() {
    assert_needed(
        Fix::SkippedTenantUnfinished,
        &[ORDERS, Block { tenant: 1 }, Upgrade],
    );
}

#[test]
fn a_restored_tenant_replays_migrations_in_their_order() {
    assert_needed(
        Fix::MigrationsReplayInOrder,
        &[
            ORDERS,
            Mark,
            Upgrade,
            AwaitMigrations,
            Upgrade,
            AwaitMigrations,
            RESTORE,
        ],
    );
}

#[test]
fn a_bundle_waits_until_every_node_has_its_secrets() {
    let plan = Plan {
        seed: 1,
        replicas: 3,
        operations: vec![Upgrade, Upgrade],
    };
    assert!(assert_passes(&plan).contains_key("deployment waited for a secret"));
    let why = run(&plan, Some(Fix::VariablesOnAllNodes)).expect_err("the bug is detected");
    assert!(why.starts_with(symptom(Fix::VariablesOnAllNodes)), "{why}");
}

/// `WORKFLOW_SEEDS=N` runs N seeds, from `WORKFLOW_FIRST_SEED`.
#[test]
fn random_plans_agree_with_the_model() {
    let setting = |name, default| std::env::var(name).map_or(default, |n| n.parse().unwrap());
    let first: u64 = setting("WORKFLOW_FIRST_SEED", 1);
    let seeds = first..first + setting("WORKFLOW_SEEDS", 2);
    let mut failures = Vec::new();
    for seed in seeds {
        match run(&Plan::from_seed(seed), None) {
            Ok(reached) => println!("seed {seed}: {reached:?}"),
            Err(why) => failures.push(why),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Random plans must find each bug too, and reach every state that the model is about.
mod searches {
    use std::collections::BTreeSet;

    use super::*;

    const SEEDS: std::ops::RangeInclusive<u64> = 1..=60;

    fn assert_found(fix: Fix) {
        let shows_bug =
            |plan: &Plan| run(plan, Some(fix)).is_err_and(|why| why.starts_with(symptom(fix)));
        let plan = SEEDS.map(Plan::from_seed).find(shows_bug);
        let plan = plan.unwrap_or_else(|| panic!("no seed in {SEEDS:?} needs {fix:?}"));
        println!("{fix:?}: seed {}", plan.seed);
        assert_passes(&plan);
    }

    macro_rules! searches {
        ($($test:ident: $fix:ident,)*) => {$(
            #[test]
            #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
            fn $test() {
                assert_found(Fix::$fix);
            }
        )*};
    }

    searches! {
        retry_drops_write: StepsKept,
        restore_loses_job: RestoreRollsBackJobReceipts,
        restored_jobs_run_old_bundle: RestoredJobsWait,
        skipped_tenant_counts_as_finished: SkippedTenantUnfinished,
        migrations_replay_out_of_order: MigrationsReplayInOrder,
        bundle_precedes_secret: VariablesOnAllNodes,
    }

    #[test]
    #[ignore = "a search; `cargo e2e test --part injected-bugs` runs it"]
    fn every_state_is_reached() {
        let mut missing = BTreeSet::from([
            "application rolled back",
            "deployment waited for a secret",
            "member damaged",
            "migration unfinished",
            "node lost",
            "service lost a response",
            "service refused a request",
            "tenant moved",
            "tenant rejected a bundle",
            "tenant restore undone",
            "tenant restored",
        ]);
        let is_complete = SEEDS.map(Plan::from_seed).any(|plan| {
            let reached = assert_passes(&plan);
            missing.retain(|state| !reached.contains_key(state));
            missing.is_empty()
        });
        assert!(is_complete, "no seed in {SEEDS:?} reaches {missing:?}");
    }
}
