//! Members with a damaged state file, and members whose states differ.

use flower_api::integrity::{ChecksumSample, Damage, Integrity, divergence};
use serde_json::json;

use super::{
    plan::{case, check},
    support::{
        IMAGE,
        case::{Case, id},
        test_env::{CRASHES, TestEnv, address},
    },
};

/// Makes a member report damage, and that these others have since passed a scrub.
fn damage(case: &mut Case, ordinal: u32, verified: &[u32]) {
    case.node(ordinal).integrity = Some(Integrity {
        damage: Some(Damage {
            why: "a page does not match its checksum".to_owned(),
            serving: false,
            verified_members: verified.iter().copied().map(id).collect(),
        }),
        ..Integrity::default()
    });
}

#[test]
fn a_damaged_member_is_replaced_only_once_a_majority_is_verified() {
    let of = |size, change: fn(&mut Case)| case(Case::healthy(size, size), change);
    let held = "StorageDamaged";
    check(vec![
        (
            "both others passed",
            of(3, |c| damage(c, 2, &[0, 1])),
            "remove 2",
        ),
        ("one passed", of(3, |c| damage(c, 2, &[0])), held),
        ("the only member", of(1, |c| damage(c, 0, &[])), held),
        ("it still leads", of(3, |c| damage(c, 0, &[1, 2])), held),
        (
            "one that passed has gone",
            of(3, |c| {
                damage(c, 2, &[0, 1]);
                c.silent(1);
            }),
            held,
        ),
        (
            "one that passed has found damage since",
            of(3, |c| {
                damage(c, 2, &[0, 1]);
                damage(c, 1, &[0]);
            }),
            held,
        ),
        (
            "two of five",
            of(5, |c| {
                damage(c, 3, &[0, 1, 2]);
                damage(c, 4, &[0, 1, 2]);
            }),
            "remove 3",
        ),
        (
            "the second waits for the successor of the first",
            of(5, |c| {
                c.configured(&[0, 1, 2, 4], &[3]);
                c.lag(3).matched = None;
                damage(c, 4, &[0, 1, 2]);
            }),
            "LearnerBehind",
        ),
        (
            "it has been removed",
            of(3, |c| {
                c.configured(&[0, 1], &[]);
                damage(c, 2, &[0, 1]);
            }),
            "delete-claim 2",
        ),
        (
            "the leader is damaged too",
            of(3, |c| {
                c.configured(&[0, 1], &[]);
                damage(c, 2, &[0, 1]);
                damage(c, 0, &[1]);
            }),
            held,
        ),
    ]);
}

#[test]
fn busy_members_are_compared_by_their_samples() {
    let mut case = Case::healthy(3, 3);
    let mut differ = |samples: [(u64, &str); 3]| {
        let reports = [0, 1, 2].map(|ordinal| {
            let (index, checksum) = samples[ordinal as usize];
            let report = case.node(ordinal);
            report.positions.applied = 9_000 + u64::from(ordinal);
            report.state_checksum = format!("{ordinal}");
            report.integrity.get_or_insert_default().sample = Some(ChecksumSample {
                index,
                checksum: checksum.to_owned(),
            });
            report.clone()
        });
        divergence(&reports.each_ref())
    };
    assert_eq!(differ([(8_192, "a"), (8_192, "a"), (4_096, "b")]), None);
    let difference = differ([(8_192, "a"), (4_096, "b"), (8_192, "c")]).unwrap();
    assert!(
        difference.starts_with("orders-g0-0 and orders-g0-2"),
        "{difference}"
    );
}

#[tokio::test(start_paused = true)]
async fn states_that_differ_degrade_the_cluster_and_replace_nobody() {
    let env = TestEnv::formed(json!({})).await;
    let members = || {
        let nodes = env.nodes.0.lock();
        Vec::from_iter(nodes.nodes.values().map(|node| node.member))
    };
    let before = members();
    (env.nodes.0.lock().nodes.get_mut(&address(1)).unwrap()).diverged = true;
    for _ in 0..5 {
        env.reconcile().await;
    }
    let degraded = env.condition("Degraded");
    assert!(degraded.starts_with("True StatesDiffer"), "{degraded}");
    assert!(env.is("Available"));
    assert_eq!(members(), before);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_member_is_kept_while_new_pods_cannot_start() {
    type Fault = fn(&mut TestEnv, bool);
    let faults: [Fault; 3] = [
        TestEnv::reject_pods,
        |env, is_on| env.edit(|spec| spec["image"] = json!(if is_on { CRASHES } else { IMAGE })),
        |env, is_on| {
            let volume = json!({ "name": "extra", "secret": { "secretName": "absent" } });
            let volumes = Vec::from_iter(is_on.then_some(volume));
            env.edit(|spec| spec["pod"] = json!({ "volumes": volumes }));
        },
    ];
    for fault in faults {
        let mut env = TestEnv::sizable(json!({})).await;
        let claims = env.uids("persistentvolumeclaims");
        fault(&mut env, true);
        env.node(2, |node| node.damaged = true);
        env.run(6).await;
        assert_eq!(env.voters(), [0, 1, 2]);
        assert_eq!(env.uids("persistentvolumeclaims"), claims);
        fault(&mut env, false);
        env.settle().await;
        assert!(!env.node(2, |node| node.damaged));
    }
}
