//! Table tests of the conditions: observed state → status after reconciliation.

use flower_api::{
    ids::{GroupId, Revision},
    report::{DeploymentInfo, Role},
};
use flower_operator::{
    controller::{
        execute::act::StepOutcome,
        observe::{
            observed::{AppView, AuthView},
            raft_view::RaftView,
        },
        status::{self, Inputs},
    },
    crd::FlowerClusterStatus,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::support::{case::Case, validated};

/// The status after a reconciliation that has just planned its step.
fn after(case: &Case) -> FlowerClusterStatus {
    let (cluster, observed) = (&case.cluster, &case.observed);
    let view = RaftView::of(&cluster.name, cluster.group, observed).ok();
    let inputs = Inputs {
        cluster,
        observed,
        view: view.as_ref(),
        plan: &case.plan(),
        acted: &StepOutcome::Nothing,
        now: Timestamp::from_second(1_800_000_000).expect("a time"),
    };
    status::compute(&observed.status, &inputs)
}

/// A condition's status and reason, such as `True Healthy`.
fn condition_summary(status: &FlowerClusterStatus, type_: &str) -> String {
    let found = status.conditions.iter().find(|one| one.type_ == type_);
    found.map_or_else(String::new, |one| format!("{} {}", one.status, one.reason))
}

fn stopping(case: &mut Case) {
    for pod in case.observed.pods.values_mut() {
        pod.terminating = true;
    }
}

fn bundle(case: &mut Case, hash: &str, refused: Option<&str>) {
    case.observed.app = AppView::Bundle {
        hash: hash.to_owned(),
        refused: refused.map(str::to_owned),
    };
}

type Change = fn(&mut Case);

/// Cases with their expected `Ready` and `Progressing` conditions.
const DONE: [(&str, Change, &str, &str); 10] = [
    ("as desired", |_| {}, "True Healthy", "False AsDesired"),
    (
        "a new spec that the group does not know yet",
        |case| case.cluster.generation += 1,
        "False Progressing",
        "True RollingOut",
    ),
    (
        "a pod of an earlier template",
        |case| case.stale_template(1),
        "False Progressing",
        "True RollingOut",
    ),
    (
        "all pods stop, and answer still",
        stopping,
        "False Progressing",
        "True WaitingForPods",
    ),
    (
        "the same in a pause",
        |case| {
            stopping(case);
            case.cluster.paused = true;
        },
        "False Progressing",
        "False Paused",
    ),
    (
        "a pause",
        |case| case.cluster.paused = true,
        "True Healthy",
        "False Paused",
    ),
    (
        "a refused bundle",
        |case| bundle(case, "b", Some("line 1")),
        "True Healthy",
        "False AsDesired",
    ),
    (
        "a refused bundle and pods that are not ready",
        |case| {
            bundle(case, "b", Some("line 1"));
            for pod in case.observed.pods.values_mut() {
                pod.ready = false;
            }
        },
        "False NotAvailable",
        "True WaitingForPods",
    ),
    (
        "the claim of a pod that left, before the StatefulSet is smaller",
        |case| {
            case.pod(3);
            case.observed.pods.remove(&3);
            case.statefulset(4);
        },
        "False Progressing",
        "True Scaling",
    ),
    (
        "a Secret that opens no node",
        |case| {
            case.observed.auth = AuthView::Invalid("its key 'admin' is empty".to_owned());
            case.observed.nodes.clear();
        },
        "False AuthSecretInvalid",
        "True AuthSecretInvalid",
    ),
];

#[test]
fn conditions_do_not_report_completion_early() {
    for (name, change, ready, progressing) in DONE {
        let mut case = Case::healthy(3, 3);
        change(&mut case);
        let status = after(&case);
        assert_eq!(
            condition_summary(&status, "Ready"),
            ready,
            "{name}: {status:#?}"
        );
        assert_eq!(
            condition_summary(&status, "Progressing"),
            progressing,
            "{name}"
        );
        let serving = case.observed.pods.values().filter(|pod| pod.serves());
        assert_eq!(status.ready_replicas as usize, serving.count(), "{name}");
    }
}

#[test]
fn a_group_is_not_trusted_before_its_identity_is_saved() {
    let mut case = Case::healthy(3, 3);
    case.observed.status = FlowerClusterStatus::default();
    case.observed.foreign = vec!["Service orders".to_owned()];
    let status = after(&case);
    let group = status.group(GroupId(0)).expect("the group");
    assert!(!group.bootstrapped && !group.formed, "{group:?}");
}

#[test]
fn the_application_status_is_kept_without_a_leader() {
    let runs = |case: &mut Case, hash: &str| {
        case.node(0).deployment = Some(DeploymentInfo {
            hash: hash.to_owned(),
            revision: Revision(1),
            managed_by: None,
            functions: Vec::new(),
            build: None,
            failed_build: None,
        });
    };
    for (name, deployed, refused, next, expected) in [
        ("it runs", "a", None, "a", "True Deployed"),
        (
            "it was refused",
            "b",
            Some("line 1"),
            "a",
            "False BundleRefused",
        ),
        (
            "another one comes meanwhile",
            "a",
            None,
            "c",
            "False Deploying",
        ),
    ] {
        let mut case = Case::healthy(3, 3);
        let from = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
        case.cluster.app = validated("orders", json!({ "app": { "bundle": from } })).app;
        runs(&mut case, deployed);
        bundle(&mut case, "a", refused);
        case.observed.status = after(&case);
        case.node(0).role = Role::Follower;
        bundle(&mut case, next, refused);
        let status = after(&case);
        assert_eq!(
            condition_summary(&status, "Available"),
            "False NoLeader",
            "{name}"
        );
        assert_eq!(
            condition_summary(&status, "AppDeployed"),
            expected,
            "{name}"
        );
        let app = status.app.expect("an app");
        assert_eq!(app.hash.as_deref(), Some(deployed), "{name}: what runs");
    }
}
