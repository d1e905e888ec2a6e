//! `spec.backup`, `spec.restore` and FlowerBackups.

use std::sync::Arc;

use flower_api::{
    backup::{Drill, Job, Phase, Snapshot, Window},
    ids::Revision,
};
use flower_operator::controller::{backups, build::statefulset::statefulset, validate::validate};
use serde_json::{Value, json};

use super::support::{
    IMAGE, flower_cluster, validated,
    world::{SET, World},
};

/// The world's clock, 2027-01-15T08:00:00Z.
const NOW_MS: u64 = 1_800_000_000_000;

pub(super) fn store() -> Value {
    json!({ "url": "s3://bucket/shop", "secretName": "s3" })
}

fn snapshot() -> Snapshot {
    Snapshot {
        name: None,
        at_ms: NOW_MS,
        revision: Revision(7),
        bytes: 100,
    }
}

pub(super) fn respond(world: &World, phase: Phase) {
    world.nodes.0.lock().job = Job {
        phase,
        snapshot: Some(snapshot()),
        error: Some("access denied".into()),
        ..Job::default()
    };
}

/// Reports a window between two ages in seconds.
pub(super) fn archive(world: &World, from: u64, to: u64) {
    let backup = &mut world.nodes.0.lock().backup;
    backup.last_snapshot = Some(snapshot());
    backup.window = Some(Window {
        earliest_ms: NOW_MS - from * 1_000,
        latest_ms: NOW_MS - to * 1_000,
        earliest_revision: Revision(1),
        latest_revision: Revision(7),
    });
}

/// Reconciles a FlowerBackup once, creating it if needed, and returns its status.
pub(super) async fn request(world: &World, name: &str) -> Value {
    let key = format!("flowerdb.dev/v1alpha1/namespaces/shop/flowerbackups/{name}");
    let new = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerBackup",
        "metadata": { "name": name, "namespace": "shop", "uid": name },
        "spec": { "clusterName": "orders" },
    });
    world.api.put(&key, world.api.get(&key).unwrap_or(new));
    let object = world.api.get(&key).expect("the FlowerBackup");
    let object = Arc::new(serde_json::from_value(object).expect("a FlowerBackup"));
    backups::reconcile(object, world.ctx.clone())
        .await
        .expect("a pass");
    world.api.get(&key).expect("the FlowerBackup")["status"].take()
}

async fn two_groups() -> World {
    let backup = json!({ "store": store(), "drillSchedule": "0 4 * * 0" });
    let mut world = World::new(json!({ "replicas": 1, "backup": backup }));
    world.add_group();
    world.settle().await;
    world
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_the_common_window_and_the_worst_group() {
    let world = two_groups().await;
    archive(&world, 600, 10);
    world.pass().await;
    assert!(
        world
            .condition("Archiving")
            .starts_with("False WaitingForSnapshot: group 1")
    );
    assert_eq!(world.status().backup, None);
    archive(&world.others[0], 300, 5);
    world.pass().await;
    let before = world.status();
    let window = before.backup.as_ref().expect("a window");
    assert_eq!(window.recoverable_from, "2027-01-15T07:55:00.000Z");
    assert_eq!(window.recoverable_to, "2027-01-15T07:59:50.000Z");
    assert!(world.is("Archiving") && !world.is("BackupVerified"));

    archive(&world, 600, 0);
    world.others[0].nodes.0.lock().backup.window = None;
    world.pass().await;
    assert_eq!(
        world.status(),
        before,
        "progress and a new leader change nothing"
    );

    archive(&world.others[0], 300, 0);
    let drill = |error: Option<&str>| {
        Some(Drill {
            at_ms: NOW_MS,
            revision: Revision(7),
            error: error.map(Into::into),
        })
    };
    world.nodes.0.lock().backup.last_drill = drill(None);
    for (error, expected) in [
        (None, "True"),
        (Some("corrupt"), "False DrillFailed: group 1: corrupt"),
    ] {
        world.others[0].nodes.0.lock().backup.last_drill = drill(error);
        world.pass().await;
        assert!(world.condition("BackupVerified").starts_with(expected));
    }
    world.nodes.0.lock().backup.error = Some("timed out".into());
    world.pass().await;
    assert!(world.published("ArchivingFailed") && world.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_gap_has_one_event_and_the_windows_before_it_stay_listed() {
    let world = two_groups().await;
    let second = &world.others[0];
    archive(&world, 600, 10);
    archive(second, 900, 300);
    world.pass().await;
    let earlier = second.nodes.0.lock().backup.window;
    archive(second, 200, 5);
    let latest = second.nodes.0.lock().backup.window;
    // The leader in between runs a release that reports only the latest window.
    for windows in [vec![earlier, latest], vec![], vec![earlier, latest]] {
        second.nodes.0.lock().backup.windows = windows.into_iter().flatten().collect();
        world.pass().await;
        let range = json!({ "from": "2027-01-15T07:50:00.000Z", "to": "2027-01-15T07:55:00.000Z" });
        let status = json!(world.status());
        assert_eq!(status["backup"]["earlierWindows"], json!([range]));
        assert_eq!(
            status["backup"]["recoverableFrom"],
            "2027-01-15T07:56:40.000Z"
        );
        let own = &status["groups"][1]["backup"]["earlierWindows"];
        assert_eq!(own[0]["from"], "2027-01-15T07:45:00.000Z");
    }
    let state = world.api.0.lock();
    let events = state.objects.values();
    let events = Vec::from_iter(events.filter(|object| object["reason"] == "BackupGap"));
    assert!(
        events.len() == 1 && events[0]["series"].is_null(),
        "{events:?}"
    );
    let note = events[0]["note"].to_string();
    assert!(
        note.contains("group 1 cannot be restored to a time between 2027-01-15T07:55:00.000Z and 2027-01-15T07:56:40.000Z"),
        "{note}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_flower_backup_completes_when_every_group_has_a_snapshot() {
    let world = two_groups().await;
    respond(&world, Phase::Completed);
    assert_eq!(request(&world, "first").await["phase"], "Running");
    respond(&world.others[0], Phase::Completed);
    let status = request(&world, "first").await;
    assert_eq!(
        (&status["phase"], &status["groups"][1]["revision"]),
        (&json!("Completed"), &json!(7))
    );
    assert_eq!(world.calls("backup"), ["backup first"]);

    respond(&world.others[0], Phase::Failed);
    assert_eq!(request(&world, "first").await, status);
    assert_eq!(
        request(&world, "second").await["message"],
        "group 1: access denied"
    );
    world.edit(|spec| spec["backup"] = Value::Null);
    assert_eq!(request(&world, "third").await["phase"], "Failed");
}

#[tokio::test(start_paused = true)]
async fn old_nodes_get_no_settings_that_would_stop_them() {
    for (field, value) in [("backup", json!({ "store": store() })), ("tls", json!({}))] {
        let mut world = World::formed(json!({})).await;
        let before = world.api.get(SET);
        world.nodes.0.lock().released = true;
        world.edit(|spec| spec[field] = value);
        world.run(3).await;
        world.assert_holds("UpgradeRequired");
        assert_eq!(world.api.get(SET), before);
        world.nodes.0.lock().released = false;
        world.run(1).await;
        assert_ne!(world.api.get(SET), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_covers_the_initial_groups_and_never_falls_back_to_empty() {
    let restore = json!({ "store": store(), "time": "1970-01-01T01:00:05+01:00" });
    let mut world = World::new(json!({ "restore": restore }));
    world.add_group();
    respond(&world, Phase::Failed);
    world.run(6).await;
    world.assert_holds("RestoreFailed");
    world.assert_holds("access denied");
    assert!(world.calls("bootstrap").is_empty());
    assert_eq!(
        world.calls("restore")[0],
        "restore s3://bucket/shop TimeMs(5000) 2"
    );

    respond(&world, Phase::Completed);
    world.run(10).await;
    assert!(!world.is("Available"), "group 1 is still restoring");
    world.edit(|spec| spec["restore"] = Value::Null);
    world.run(15).await;
    world.assert_holds("spec.restore was removed");

    world.edit(|spec| spec["restore"] = restore);
    respond(&world.others[0], Phase::Completed);
    world.add_group();
    world.settle().await;
    assert!(world.is("Ready") && world.others[1].calls("restore").is_empty());
}

#[test]
fn one_claim_serves_as_both_source_and_destination() {
    let store = json!({ "store": { "url": "file:///shop", "claimName": "nfs" } });
    let cluster = validated("orders", json!({ "backup": store, "restore": store }));
    let set = statefulset(&cluster, 3).object.to_string();
    assert_eq!(set.matches("claimName").count(), 1);
    assert!(set.contains("file:///mnt/backup/shop") && set.contains("/mnt/restore"));
}

#[test]
fn invalid_settings_are_refused() {
    for (field, key, value, says) in [
        ("backup", "schedule", json!("daily"), "backup.schedule"),
        (
            "backup",
            "drillSchedule",
            json!("0 0 30 2 *"),
            "backup.drillSchedule",
        ),
        ("backup", "retention", json!("1s"), "from 1m"),
        (
            "backup",
            "store",
            json!({ "url": "s3://bucket" }),
            "credentials",
        ),
        (
            "backup",
            "store",
            json!({ "url": "ftp://host" }),
            "s3://BUCKET",
        ),
        (
            "backup",
            "store",
            json!({ "url": "file:///tmp" }),
            "claimName",
        ),
        ("restore", "time", json!("2026-03-01 12:00"), "with a zone"),
        ("restore", "revision", json!(5), "several groups"),
    ] {
        let mut spec = json!({ "groups": 2, field: { "store": store() } });
        spec[field][key] = value;
        let refusal = validate(&flower_cluster("orders", spec), IMAGE).expect_err(says);
        assert!(refusal.message.contains(says), "{}", refusal.message);
    }
}
