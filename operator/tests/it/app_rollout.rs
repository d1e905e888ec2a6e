//! `spec.rollout.app` against the in-memory API server and nodes, in simulated time.

use serde_json::{Value, json};

use super::support::tenants::Fleet;

async fn with_canary() -> Fleet {
    let app = json!({ "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } });
    let rollout = json!({ "app": { "partitions": ["beta"], "durationSeconds": 120 } });
    let fleet = Fleet::operated(1, json!({ "app": app, "rollout": rollout })).await;
    fleet.create("beta", 0, 1);
    assert!(
        fleet.env.is("AppDeployed"),
        "the first bundle needs no canary"
    );
    fleet
}

/// The bundles of the cluster and of the canary.
fn bundles(fleet: &Fleet) -> String {
    let cluster = fleet.env.node(0, |node| node.bundle.clone().unwrap());
    let canary = fleet
        .catalog
        .lock()
        .operations
        .canaries
        .get("beta")
        .cloned();
    format!(
        "{cluster}, {}",
        canary.map_or("none".into(), |(source, _)| source)
    )
}

#[track_caller]
fn assert_app(fleet: &Fleet, text: &str) {
    let condition = fleet.env.condition("AppDeployed");
    assert!(condition.contains(text), "{condition}");
}

#[tokio::test(start_paused = true)]
async fn a_good_bundle_reaches_the_cluster_only_after_its_canary() {
    let mut fleet = with_canary().await;
    fleet.env.bundle("second");
    fleet.run(110).await;
    assert_eq!(bundles(&fleet), "first, second");
    assert_app(&fleet, "False CheckingApp");
    fleet.env.assert_holds("CheckingApp");
    fleet.run(40).await;
    assert_eq!(bundles(&fleet), "second, none");
    assert!(fleet.env.is("Ready") && fleet.env.status().app_rollout.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_bad_bundle_is_rolled_back_and_not_tried_again() {
    let mut fleet = with_canary().await;
    fleet.env.bundle("broken");
    fleet.run(20).await;
    assert_app(
        &fleet,
        "the error rate of partition 'beta' rose from 1% to 50%",
    );
    assert!(fleet.env.is("Stalled") && fleet.env.is("Available"));
    assert_eq!(fleet.notes("RolledBack").len(), 1);
    // A ConfigMap that is missing for a moment does not make the operator forget.
    fleet.env.delete("v1/namespaces/shop/configmaps/app");
    fleet.run(10).await;
    fleet.env.bundle("broken");
    for _ in 0..10 {
        fleet.run(2).await;
        assert_eq!(bundles(&fleet), "first, none");
    }
    // The next bundle waits until the errors of this one no longer count.
    fleet.env.bundle("second");
    fleet.run(60).await;
    assert_eq!(bundles(&fleet), "first, none");
    fleet.run(200).await;
    assert_eq!(bundles(&fleet), "second, none");
}

#[tokio::test(start_paused = true)]
async fn no_canary_is_left_behind() {
    type Change = fn(&Fleet);
    let cases: [(Change, &str); 5] = [
        (|fleet| fleet.env.bundle("first"), "first, none"),
        (
            |fleet| fleet.env.edit(|spec| spec["app"] = Value::Null),
            "first, none",
        ),
        (
            |fleet| fleet.env.edit(|spec| spec["rollout"] = Value::Null),
            "second, none",
        ),
        (|fleet| fleet.env.bundle("third"), "third, none"),
        (
            |fleet| {
                fleet.env.bundle("first");
                fleet.env.edit_all(|object| object["status"] = Value::Null);
            },
            "first, none",
        ),
    ];
    for (change, expected) in cases {
        let mut fleet = with_canary().await;
        fleet.env.bundle("second");
        fleet.run(20).await;
        change(&fleet);
        fleet.run(300).await;
        assert_eq!(bundles(&fleet), expected);
        assert!(fleet.env.is("Ready") && fleet.env.status().app_rollout.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_cannot_be_checked_is_not_deployed() {
    type Change = fn(&Fleet);
    let cases: [(Change, &str, &str); 2] = [
        (
            |fleet| {
                fleet
                    .catalog
                    .lock()
                    .partitions
                    .retain(|name, _| name != "beta")
            },
            "Progressing",
            "CanaryBlocked",
        ),
        (
            |fleet| fleet.env.bundle("stricter"),
            "AppDeployed",
            "PartitionsRejected",
        ),
    ];
    for (change, type_, reason) in cases {
        let mut fleet = with_canary().await;
        fleet.env.bundle("second");
        change(&fleet);
        fleet.run(200).await;
        let condition = fleet.env.condition(type_);
        assert!(condition.contains(reason), "{condition}");
        assert_eq!(bundles(&fleet), "first, none");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_canary_does_not_keep_a_bad_bundle_in_the_others() {
    let mut fleet = with_canary().await;
    fleet.create("alpha", 0, 1);
    let names = json!(["alpha", "beta"]);
    fleet
        .env
        .edit(|spec| spec["rollout"]["app"]["partitions"] = names);
    fleet.env.bundle("broken");
    for _ in 0..10 {
        if bundles(&fleet) == "first, none" {
            fleet.run(2).await;
        }
    }
    assert_eq!(bundles(&fleet), "first, broken");
    assert!(fleet.notes("RolledBack").is_empty());
    fleet.catalog.lock().partitions.remove("alpha");
    fleet.run(20).await;
    assert_app(&fleet, "partition 'beta' rose from 1% to 50%");
    assert_eq!(bundles(&fleet), "first, none");
}

#[tokio::test(start_paused = true)]
async fn only_a_return_to_an_earlier_bundle_needs_no_canary() {
    let mut fleet = with_canary().await;
    fleet.env.bundle("second");
    fleet.run(150).await;
    fleet.env.bundle("third");
    fleet.run(20).await;
    assert_eq!(bundles(&fleet), "second, third");
    fleet.env.bundle("first");
    fleet.run(6).await;
    assert_eq!(bundles(&fleet), "first, none");
    // The bundle that was reverted has to prove itself again.
    fleet.env.bundle("second");
    fleet.run(150).await;
    assert_eq!(bundles(&fleet), "first, second");
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_lets_rows_expire_is_refused() {
    for has_canary in [true, false] {
        let mut fleet = with_canary().await;
        fleet.catalog.lock().operations.expired.add("orders", 300);
        fleet.env.edit(|spec| {
            if !has_canary {
                spec["rollout"] = Value::Null;
            }
        });
        fleet.env.bundle("second");
        fleet.run(20).await;
        assert_eq!(bundles(&fleet), "first, none");
        assert_app(&fleet, "False BundleRefused");
        assert_app(&fleet, "300 rows of orders");
        fleet
            .env
            .edit(|spec| spec["app"]["acceptExpiry"] = json!(true));
        fleet.run(20).await;
        assert!(bundles(&fleet).contains("second"));
        let notes = fleet.notes("CheckingApp").join("; ");
        assert_eq!(notes.contains("300 rows of orders"), has_canary, "{notes}");
    }
}
