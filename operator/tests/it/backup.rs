//! `spec.backup`, `spec.restore` and FlowerBackups.

use std::sync::Arc;

use flower_api::{
    backup::{Drill, Job, Phase, Snapshot, Window},
    ids::Revision,
};
use flower_operator::controller::{
    build::statefulset::statefulset, resources::backups, validate::validate,
};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::support::{IMAGE, flower_cluster, test_env::TestEnv, validated};

/// The fake clock, 2027-01-15T08:00:00Z.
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

pub(super) fn respond(env: &TestEnv, phase: Phase) {
    env.nodes.0.lock().job = Job {
        phase,
        snapshot: Some(snapshot()),
        error: Some("access denied".into()),
        ..Job::default()
    };
}

/// Reports a window between two ages in seconds.
pub(super) fn archive(env: &TestEnv, from: u64, to: u64) {
    let backup = &mut env.nodes.0.lock().backup;
    backup.last_snapshot = Some(snapshot());
    backup.window = Some(Window {
        earliest_ms: NOW_MS - from * 1_000,
        latest_ms: NOW_MS - to * 1_000,
        earliest_revision: Revision(1),
        latest_revision: Revision(7),
    });
}

/// Reconciles a FlowerBackup once, creating it if needed, and returns its status.
pub(super) async fn request(env: &TestEnv, name: &str) -> Value {
    let key = format!("flowerdb.dev/v1alpha1/namespaces/shop/flowerbackups/{name}");
    let new = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerBackup",
        "metadata": { "name": name, "namespace": "shop", "uid": name },
        "spec": { "clusterName": "orders" },
    });
    env.api.put(&key, env.api.get(&key).unwrap_or(new));
    let object = env.api.get(&key).expect("the FlowerBackup");
    let object = Arc::new(serde_json::from_value(object).expect("a FlowerBackup"));
    backups::reconcile(object, env.ctx.clone())
        .await
        .expect("a pass");
    env.api.get(&key).expect("the FlowerBackup")["status"].take()
}

async fn two_groups() -> TestEnv {
    let backup = json!({ "store": store(), "drillSchedule": "0 4 * * 0" });
    let mut env = TestEnv::new(json!({ "replicas": 1, "backup": backup }));
    env.add_group();
    env.settle().await;
    env
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_the_common_window_and_the_worst_group() {
    let env = two_groups().await;
    archive(&env, 600, 10);
    env.reconcile().await;
    assert!(
        env.condition("Archiving")
            .starts_with("False WaitingForSnapshot: group 1")
    );
    assert_eq!(env.status().backup, None);
    archive(&env.others[0], 300, 5);
    env.reconcile().await;
    let before = env.status();
    let window = before.backup.as_ref().expect("a window");
    assert_eq!(window.recoverable_from, "2027-01-15T07:55:00.000Z");
    assert_eq!(window.recoverable_to, "2027-01-15T07:59:50.000Z");
    assert!(env.is("Archiving") && !env.is("BackupVerified"));

    archive(&env, 600, 0);
    env.others[0].nodes.0.lock().backup.window = None;
    env.reconcile().await;
    assert_eq!(
        env.status(),
        before,
        "progress and a new leader change nothing"
    );

    archive(&env.others[0], 300, 0);
    let drill = |error: Option<&str>| {
        Some(Drill {
            at_ms: NOW_MS,
            revision: Revision(7),
            error: error.map(Into::into),
        })
    };
    env.nodes.0.lock().backup.last_drill = drill(None);
    for (error, expected) in [
        (None, "True"),
        (Some("corrupt"), "False DrillFailed: group 1: corrupt"),
    ] {
        env.others[0].nodes.0.lock().backup.last_drill = drill(error);
        env.reconcile().await;
        assert!(env.condition("BackupVerified").starts_with(expected));
    }
    env.nodes.0.lock().backup.error = Some("timed out".into());
    env.reconcile().await;
    assert!(env.published("ArchivingFailed") && env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_gap_has_one_event_and_the_windows_before_it_stay_listed() {
    let env = two_groups().await;
    let second = &env.others[0];
    archive(&env, 600, 10);
    archive(second, 900, 300);
    env.reconcile().await;
    let earlier = second.nodes.0.lock().backup.window;
    archive(second, 200, 5);
    let latest = second.nodes.0.lock().backup.window;
    second.nodes.0.lock().backup.windows = earlier.into_iter().chain(latest).collect();
    for _ in 0..2 {
        env.reconcile().await;
        let range = json!({ "from": "2027-01-15T07:50:00.000Z", "to": "2027-01-15T07:55:00.000Z" });
        let status = json!(env.status());
        assert_eq!(status["backup"]["earlierWindows"], json!([range]));
        assert_eq!(
            status["backup"]["recoverableFrom"],
            "2027-01-15T07:56:40.000Z"
        );
        let own = &status["groups"][1]["backup"]["earlierWindows"];
        assert_eq!(own[0]["from"], "2027-01-15T07:45:00.000Z");
    }
    let state = env.api.0.lock();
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
    let env = two_groups().await;
    respond(&env, Phase::Completed);
    assert_eq!(request(&env, "first").await["phase"], "Running");
    respond(&env.others[0], Phase::Completed);
    let status = request(&env, "first").await;
    assert_eq!(
        (&status["phase"], &status["groups"][1]["revision"]),
        (&json!("Completed"), &json!(7))
    );
    assert_eq!(env.calls("backup"), ["backup first"]);

    respond(&env.others[0], Phase::Failed);
    assert_eq!(request(&env, "first").await, status);
    assert_eq!(
        request(&env, "second").await["message"],
        "group 1: access denied"
    );
    env.edit(|spec| spec["backup"] = Value::Null);
    assert_eq!(request(&env, "third").await["phase"], "Failed");
}

#[tokio::test(start_paused = true)]
async fn a_flower_backup_expires_when_the_window_has_passed_it() {
    let mut env = TestEnv::formed(json!({ "backup": { "store": store() } })).await;
    respond(&env, Phase::Completed);
    assert_eq!(request(&env, "first").await["phase"], "Completed");
    let in_eight_days = || Timestamp::from_millisecond(NOW_MS as i64 + 8 * 86_400_000).unwrap();
    Arc::get_mut(&mut env.ctx).expect("the one owner").now = in_eight_days;
    for (start_ms, phase) in [(NOW_MS, "Completed"), (NOW_MS + 1, "Expired")] {
        archive(&env, 0, 0);
        let window = env.nodes.0.lock().backup.window;
        env.nodes.0.lock().backup.window = window.map(|window| Window {
            earliest_ms: start_ms,
            latest_ms: start_ms,
            ..window
        });
        env.reconcile().await;
        assert_eq!(request(&env, "first").await["phase"], phase);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_covers_the_initial_groups_and_never_falls_back_to_empty() {
    let restore = json!({ "store": store(), "time": "1970-01-01T01:00:05+01:00" });
    let mut env = TestEnv::new(json!({ "restore": restore }));
    env.add_group();
    respond(&env, Phase::Failed);
    env.run(6).await;
    env.assert_holds("RestoreFailed");
    env.assert_holds("access denied");
    assert!(env.calls("bootstrap").is_empty());
    assert_eq!(
        env.calls("restore")[0],
        "restore s3://bucket/shop TimeMs(5000) 2"
    );

    respond(&env, Phase::Completed);
    env.run(10).await;
    assert!(!env.is("Available"), "group 1 is still restoring");
    env.edit(|spec| spec["restore"] = Value::Null);
    env.run(15).await;
    env.assert_holds("spec.restore or spec.backup was removed");

    env.edit(|spec| spec["restore"] = restore);
    respond(&env.others[0], Phase::Completed);
    env.add_group();
    env.settle().await;
    assert!(env.is("Ready") && env.others[1].calls("restore").is_empty());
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
