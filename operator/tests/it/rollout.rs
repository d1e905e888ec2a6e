//! Rollout safety and progress: a restart destroys the volume of a deleted claim, a deferred
//! deployment must block nothing, and unready pods may need the pending restart to recover.

use std::{sync::Arc, time::Duration};

use flower_api::report::Role;
use serde_json::{Value, json};

use super::{
    plan::{case, check},
    support::{
        case::Case,
        test_env::{TestEnv, address},
    },
};

/// Simulates `kubectl delete pvc` while the pod uses the claim.
fn deleted_claim(case: &mut Case, ordinal: u32) {
    let claim = case.observed.claims.get_mut(&ordinal).expect("a claim");
    claim.terminating = true;
}

/// Simulates a pod in ImagePullBackOff or between two crashes.
fn does_not_run(case: &mut Case, ordinal: u32) {
    case.silent(ordinal);
    case.observed.nodes.remove(&ordinal);
    let pod = case.observed.pods.get_mut(&ordinal).expect("a pod");
    (pod.running, pod.waiting) = (false, Some("CrashLoopBackOff".to_owned()));
}

fn unready(case: &mut Case, ordinals: &[u32]) {
    for ordinal in ordinals {
        let pod = case.observed.pods.get_mut(ordinal).expect("a pod");
        pod.ready = false;
    }
}

fn all_stale(change: impl FnOnce(&mut Case)) -> Case {
    case(Case::healthy(3, 3), |c| {
        (0..3).for_each(|ordinal| c.stale_template(ordinal));
        change(c);
    })
}

#[test]
fn the_only_copy_of_the_data_outlives_its_deleted_claim() {
    let alone = |change: fn(&mut Case)| {
        case(Case::healthy(1, 1), |c| {
            deleted_claim(c, 0);
            change(c);
        })
    };
    check(vec![
        ("it serves", alone(|_| {}), "ClaimDeletedInUse"),
        (
            "and its template has changed",
            alone(|c| c.stale_template(0)),
            "ClaimDeletedInUse",
        ),
        (
            "and its pod cannot start",
            alone(|c| {
                c.stale_template(0);
                c.observed.nodes.clear();
                let pod = c.observed.pods.get_mut(&0).expect("it");
                (pod.running, pod.ready) = (false, false);
            }),
            "ClaimDeletedInUse",
        ),
    ]);
    let hold = alone(|_| {}).plan().hold.expect("a hold");
    for reported in ["data-orders-g0-0", "volume-0", "spec.replicas", "Retain"] {
        assert!(
            hold.message.contains(reported),
            "{reported}: {}",
            hold.message
        );
    }
}

#[test]
fn without_a_leader_a_deleted_claim_may_hold_the_missing_vote() {
    let two_down = |change: fn(&mut Case)| {
        case(Case::healthy(3, 3), |c| {
            for ordinal in [1, 2] {
                does_not_run(c, ordinal);
                c.stale_template(ordinal);
            }
            deleted_claim(c, 1);
            c.node(0).role = Role::Follower;
            change(c);
        })
    };
    check(vec![
        ("the other one is mended", two_down(|_| {}), "restart-pod 2"),
        (
            "and nothing is done to this one",
            two_down(|c| {
                c.observed.pods.remove(&2);
            }),
            "ClaimDeletedInUse",
        ),
        (
            "with a leader the others have its data",
            case(Case::healthy(3, 3), |c| {
                does_not_run(c, 1);
                deleted_claim(c, 1);
            }),
            "restart-pod 1",
        ),
    ]);
}

#[test]
fn a_deleted_claim_is_kept_while_the_group_needs_its_vote() {
    // Its container has just exited, and the leader has not noticed yet.
    let ended = |c: &mut Case, ordinal| {
        does_not_run(c, ordinal);
        deleted_claim(c, ordinal);
        c.lag(ordinal).contact_ms = Some(500);
    };
    check(vec![
        (
            "the third member is being replaced",
            case(Case::healthy(3, 2), |c| ended(c, 1)),
            "ClaimDeletedInUse",
        ),
        (
            "another one has ended too",
            case(Case::healthy(3, 3), |c| {
                ended(c, 1);
                ended(c, 2);
            }),
            "ClaimDeletedInUse",
        ),
        (
            "another one goes, and still answers",
            case(Case::healthy(3, 3), |c| {
                ended(c, 2);
                c.observed.pods.get_mut(&1).expect("it").terminating = true;
            }),
            "ClaimDeletedInUse",
        ),
        (
            "it runs and is silent, and another one lacks entries",
            case(Case::healthy(3, 3), |c| {
                c.silent(1);
                deleted_claim(c, 1);
                c.lag(2).matched = None;
            }),
            "ClaimDeletedInUse",
        ),
        (
            "the others are a majority",
            case(Case::healthy(3, 3), |c| ended(c, 1)),
            "restart-pod 1",
        ),
    ]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_claim_of_the_only_member_is_replaced_once_others_have_a_copy() {
    let mut env = TestEnv::new(json!({ "replicas": 1 }));
    env.settle().await;
    let member = |env: &TestEnv| env.nodes.0.lock().nodes[&address(0)].member;
    let first = member(&env);
    let claim = "v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-0";
    let mut going = env.api.get(claim).expect("the claim");
    going["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z");
    env.api.put(claim, going);
    for _ in 0..5 {
        env.reconcile().await;
        env.turn();
    }
    assert_eq!(member(&env), first, "its volume is still there");
    assert!(env.is("Available") && !env.is("Ready"));
    env.edit(|spec| spec["replicas"] = json!(3));
    env.settle().await;
    assert_eq!(env.voters(), [0, 1, 2]);
    assert_ne!(member(&env), first, "its volume is another one");
}

#[test]
fn unready_pods_do_not_block_each_others_restart() {
    check(vec![
        (
            "both followers apply the log late",
            all_stale(|c| unready(c, &[1, 2])),
            "restart-pod 1",
        ),
        (
            "all three do",
            all_stale(|c| unready(c, &[0, 1, 2])),
            "restart-pod 1",
        ),
        // The disruption budget would refuse to evict a ready pod.
        (
            "the one that is not ready goes first",
            all_stale(|c| unready(c, &[2])),
            "restart-pod 2",
        ),
        (
            "a leader that is not ready hands over first",
            all_stale(|c| unready(c, &[0])),
            "transfer 1",
        ),
        (
            "one that has been restarted must be back",
            all_stale(|c| {
                c.pod(1);
                unready(c, &[1, 2]);
            }),
            "MemberUnhealthy",
        ),
        (
            "one has just ended, and the leader does not miss it yet",
            all_stale(|c| {
                unready(c, &[1]);
                c.silent(2);
                c.lag(2).contact_ms = Some(500);
            }),
            "MemberUnhealthy",
        ),
        (
            "both lack entries: the leader alone would be no quorum",
            all_stale(|c| {
                unready(c, &[1, 2]);
                c.lag(1).matched = None;
                c.lag(2).matched = None;
            }),
            "MemberUnhealthy",
        ),
    ]);
}

fn condition(env: &TestEnv, type_: &str) -> (String, String) {
    let status = env.status();
    let found = status.conditions.iter().find(|one| one.type_ == type_);
    let found = found.unwrap_or_else(|| panic!("no {type_}: {status:#?}"));
    (found.reason.clone(), found.message.clone())
}

#[tokio::test(start_paused = true)]
async fn a_deferred_deployment_blocks_nothing_else() {
    let from = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut env = TestEnv::new(json!({ "app": { "bundle": from } }));
    // A deferral lasts a few polls on the real clock, and must not end by itself.
    let ctx = Arc::get_mut(&mut env.ctx).expect("the one owner");
    ctx.settings.poll = Duration::from_secs(86_400);
    env.settle().await;
    env.bundle("export const a = 1;");
    env.nodes.0.lock().importing = true;
    env.edit(|spec| {
        spec["replicas"] = json!(1);
        spec["resources"] = json!({ "limits": { "memory": "3Gi" } });
    });
    for _ in 0..40 {
        env.reconcile().await;
        env.turn();
        let (reason, message) = condition(&env, "AppDeployed");
        assert_ne!(reason, "BundleRefused", "{message}");
    }
    assert_eq!(env.voters(), [0], "it shrinks: {:#?}", env.status());
    let pod = env.api.get("v1/namespaces/shop/pods/orders-g0-0");
    let hash = |object: &Value, at: &str| object.pointer(at).cloned().expect("a hash");
    let set = env.api.get(super::support::test_env::SET).expect("it");
    assert_eq!(
        hash(
            &pod.expect("it"),
            "/metadata/annotations/flowerdb.dev~1template-hash"
        ),
        hash(
            &set,
            "/spec/template/metadata/annotations/flowerdb.dev~1template-hash"
        ),
        "the pod has the new limit"
    );
    let plan = env.status().plan.expect("a plan");
    assert_eq!(plan.hold.as_deref(), Some("NodeRefused"), "{plan:?}");
    let (reason, message) = condition(&env, "AppDeployed");
    assert_eq!(reason, "Deploying");
    assert!(message.contains("import"), "{message}");
    assert!(!env.is("Ready"));

    env.nodes.0.lock().importing = false;
    // It is retried a few polls later, which take no time here.
    let ctx = Arc::get_mut(&mut env.ctx).expect("the one owner");
    ctx.settings.poll = Duration::ZERO;
    env.settle().await;
    assert!(env.is("AppDeployed") && env.is("Ready"));
}
