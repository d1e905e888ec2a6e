//! FlowerRestores against the in-memory API server and nodes, in simulated time.

use serde_json::{Value, json};

use super::support::tenants::{Fleet, wait};

pub const KEY: &str = "flowerdb.dev/v1alpha1/namespaces/shop/flowerrestores/oops";

/// Creates the FlowerRestore, with changes to its spec.
pub fn declare(fleet: &Fleet, changes: Value) {
    declare_as(fleet, "oops", changes);
}

fn declare_as(fleet: &Fleet, name: &str, changes: Value) {
    let mut spec =
        json!({ "clusterName": "orders", "partitionName": "acme", "time": "2026-03-01T09:30:00Z" });
    spec.as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerRestore",
        "metadata": { "name": name, "namespace": "shop" }, "spec": spec,
    });
    fleet.env.api.put(&KEY.replace("oops", name), object);
}

pub async fn with_tenant() -> Fleet {
    let fleet = Fleet::with_groups(1).await;
    fleet.create("acme", 0, 1);
    fleet
}

/// The phase, and the reason of `Ready`, a little later.
async fn summary(fleet: &Fleet) -> String {
    wait(30).await;
    let status = fleet.env.api.get(KEY).unwrap()["status"].take();
    format!("{} {}", status["phase"], status["conditions"][0]["reason"]).replace('"', "")
}

fn set(fleet: &Fleet, field: &str) {
    fleet
        .env
        .change(KEY, |object| object["spec"][field] = json!(true));
}

#[tokio::test(start_paused = true)]
async fn a_restore_runs_once_however_often_it_is_applied() {
    let mut fleet = with_tenant().await;
    for (undo, expected) in [(false, "Completed AsDesired"), (true, "Undone AsDesired")] {
        for _ in 0..2 {
            fleet.env.delete(KEY);
            declare(&fleet, json!({ "undo": undo }));
            for _ in 0..3 {
                wait(1).await;
                fleet.restart().await;
            }
            assert_eq!(summary(&fleet).await, expected);
        }
    }
    assert_eq!(fleet.calls(), ["restore acme", "undo acme"]);
    fleet.env.api.take_log();
    wait(600).await;
    assert!(
        fleet
            .env
            .api
            .take_log()
            .iter()
            .all(|seen| seen.method == "WATCH")
    );
}

#[tokio::test(start_paused = true)]
async fn an_undo_without_its_data_fails_and_leaves_the_restore() {
    let fleet = with_tenant().await;
    declare(&fleet, json!({ "discardUndo": true }));
    assert_eq!(summary(&fleet).await, "Completed AsDesired");
    set(&fleet, "undo");
    assert_eq!(summary(&fleet).await, "Completed UndoFailed");
    assert_eq!(fleet.calls(), ["restore acme", "discard acme"]);
}

#[tokio::test(start_paused = true)]
async fn bad_input_changes_nothing() {
    for (changes, expected) in [
        (json!({ "clusterName": "other" }), "Pending ClusterMissing"),
        (
            json!({ "partitionName": "other" }),
            "Pending PartitionMissing",
        ),
        (
            json!({ "time": "1970-01-01T00:00:00Z" }),
            "Failed RestoreFailed",
        ),
        (json!({ "time": "yesterday" }), "Failed RestoreFailed"),
        (json!({ "undo": true }), "Cancelled AsDesired"),
    ] {
        let fleet = with_tenant().await;
        declare(&fleet, changes.clone());
        assert_eq!(summary(&fleet).await, expected, "{changes}");
        assert_eq!(fleet.calls(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_waits_for_a_paused_cluster() {
    let fleet = with_tenant().await;
    fleet.env.edit(|spec| spec["paused"] = json!(true));
    declare(&fleet, json!({}));
    assert_eq!(summary(&fleet).await, "Pending Paused");
    fleet.env.edit(|spec| spec["paused"] = json!(false));
    assert_eq!(summary(&fleet).await, "Completed AsDesired");
}

#[tokio::test(start_paused = true)]
async fn a_failed_or_cancelled_restore_does_not_run_when_it_is_applied_again() {
    for (undo, expected) in [
        (false, "Failed RestoreFailed"),
        (true, "Cancelled AsDesired"),
    ] {
        let fleet = with_tenant().await;
        fleet.catalog.lock().operations.store_is_down = true;
        declare(&fleet, json!({ "undo": undo }));
        assert_eq!(summary(&fleet).await, expected);
        fleet.catalog.lock().operations.store_is_down = false;
        fleet.env.delete(KEY);
        declare(&fleet, json!({}));
        assert_eq!(summary(&fleet).await, "Failed RestoreFailed");
        assert_eq!(fleet.calls(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_restores_of_a_partition_run_in_order_and_only_the_last_offers_an_undo() {
    let fleet = with_tenant().await;
    let names = ["a", "b", "c"];
    for name in names {
        declare_as(&fleet, name, json!({}));
    }
    wait(120).await;
    let statuses = names.map(|name| {
        let status = fleet.env.api.get(&KEY.replace("oops", name)).unwrap()["status"].take();
        format!("{} {}", status["phase"], status["undoable"]).replace('"', "")
    });
    assert_eq!(
        statuses,
        ["Completed null", "Completed null", "Completed true"]
    );
    let last = fleet.catalog.lock().operations.last_restore.clone();
    assert!(last.starts_with("c@"), "{last}");
}

#[tokio::test(start_paused = true)]
async fn a_restore_ends_with_the_outcome_of_the_switch_to_the_cluster_s_application() {
    let fleet = with_tenant().await;
    fleet.catalog.lock().operations.is_switching = true;
    declare(&fleet, json!({}));
    assert_eq!(summary(&fleet).await, "Swapping Restoring");
    let warning = "its data needs migration 'to-cents'";
    {
        let operations = &mut fleet.catalog.lock().operations;
        operations.is_switching = false;
        operations.warnings.push(warning.to_owned());
    }
    assert_eq!(summary(&fleet).await, "Completed AsDesired");
    let status = fleet.env.api.get(KEY).unwrap()["status"].take();
    assert_eq!(status["warnings"], json!([warning]));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_the_watch_has_not_delivered_keeps_the_data_from_being_exchanged() {
    type Change = fn(&mut Value);
    let changes: [Option<Change>; 4] = [
        None,
        Some(|object| object["spec"]["undo"] = json!(true)),
        Some(|object| object["metadata"]["uid"] = json!("another")),
        Some(|object| object["metadata"]["deletionTimestamp"] = json!("2026-03-02T00:00:00Z")),
    ];
    for change in changes {
        let fleet = with_tenant().await;
        fleet.catalog.lock().operations.is_reading = true;
        declare(&fleet, json!({}));
        assert_eq!(summary(&fleet).await, "Preparing Restoring");
        {
            let objects = &mut fleet.env.api.0.lock().objects;
            match change {
                Some(change) => change(objects.get_mut(KEY).unwrap()),
                None => drop(objects.remove(KEY)),
            }
        }
        fleet.catalog.lock().operations.is_reading = false;
        wait(30).await;
        assert_eq!(fleet.calls(), [""; 0]);
    }
}
