//! `spec.backup.keep`, `spec.backup.copy` and pinned FlowerBackups.

use flower_api::backup::{CopyStatus, Phase, kept::KeptStatus};
use flower_operator::controller::validate::validate;
use serde_json::{Value, json};

use super::{
    backup::{request, respond},
    support::{
        IMAGE, flower_cluster,
        test_env::{SET, TestEnv},
    },
};

fn store(url: &str) -> Value {
    json!({ "url": url, "secretName": "s3" })
}

fn backup() -> Value {
    json!({
        "store": store("s3://bucket/shop"), "keep": { "monthly": 12 },
        "copy": { "store": store("s3://west/shop") },
    })
}

async fn two_groups(backup: Value) -> TestEnv {
    let mut env = TestEnv::new(json!({ "replicas": 1, "backup": backup }));
    env.add_group();
    env.settle().await;
    env
}

async fn keep_for(env: &TestEnv, name: &str, period: &str) -> Value {
    let key = format!("flowerdb.dev/v1alpha1/namespaces/shop/flowerbackups/{name}");
    let mut object = env.api.get(&key).expect("the FlowerBackup");
    object["spec"]["keepFor"] = json!(period);
    env.api.put(&key, object);
    request(env, name).await
}

#[tokio::test(start_paused = true)]
async fn a_flower_backup_pins_the_time_of_its_last_snapshot_and_never_shortens_the_pin() {
    let env = two_groups(json!({ "store": store("s3://bucket/shop") })).await;
    respond(&env, Phase::Completed);
    respond(&env.others[0], Phase::Completed);
    let later = env.others[0]
        .nodes
        .0
        .lock()
        .job
        .snapshot
        .as_mut()
        .map(|one| one.at_ms += 250);
    assert!(later.is_some());
    assert_eq!(request(&env, "audit").await["phase"], "Completed");

    respond(&env, Phase::Running);
    let status = keep_for(&env, "audit", "30d").await;
    assert_eq!(
        (&status["phase"], &status["pin"]["until"]),
        (&json!("Running"), &Value::Null)
    );
    respond(&env, Phase::Completed);
    let pin = json!({ "time": "2027-01-15T08:00:00.250Z", "until": "2027-02-14T08:00:00.250Z" });
    assert_eq!(request(&env, "audit").await["pin"], pin);
    let status = keep_for(&env, "audit", "1d").await;
    assert_eq!(
        (&status["phase"], &status["pin"]),
        (&json!("Completed"), &pin)
    );
    assert_eq!(keep_for(&env, "audit", "999y").await["phase"], "Pending");
    respond(&env, Phase::Failed);
    let status = keep_for(&env, "audit", "1y").await;
    assert_eq!(status["message"], "cannot pin the snapshots: access denied");
    let calls = [30, 30, 366].map(|days| format!("pin audit Some(1800000000250) {days}"));
    assert_eq!(env.calls("pin"), calls);
    assert_eq!(env.calls("backup"), ["backup audit"]);
}

#[tokio::test(start_paused = true)]
async fn the_conditions_show_the_worst_group_and_outlast_a_failover() {
    let env = two_groups(backup()).await;
    let template = env.api.get(SET).expect("the StatefulSet").to_string();
    for expected in [
        "FLOWER_BACKUP_KEEP_MONTHLY",
        "s3://west/shop",
        "flower-backup-copy",
    ] {
        assert!(template.contains(expected), "{expected}");
    }
    assert!(
        env.condition("SnapshotsKept")
            .starts_with("False KeepPending")
    );
    let copied = |lag_ms, error: Option<&str>| CopyStatus {
        lag_ms,
        copied_to_ms: Some(1),
        pending_snapshots: Some(0),
        error: error.map(Into::into),
    };
    env.nodes.0.lock().backup.copy = Some(copied(2_000, None));
    for (report, expected) in [
        (CopyStatus::default(), "False CopyBehind: group 1"),
        (copied(59_000, None), "True Copied"),
        (CopyStatus::default(), "True Copied"),
        (
            copied(430_000, None),
            "False CopyBehind: group 1: the second store is 7 minutes",
        ),
        (
            copied(0, Some("denied")),
            "False CopyFailed: group 1: denied",
        ),
    ] {
        env.others[0].nodes.0.lock().backup.copy = Some(report);
        env.reconcile().await;
        let condition = env.condition("BackupCopied");
        assert!(condition.starts_with(expected), "{condition}");
    }
    for (error, expected) in [
        (None, "True Kept"),
        (Some("lost"), "False KeepFailed: lost"),
    ] {
        env.nodes.0.lock().backup.kept = Some(KeptStatus {
            snapshots: Some(1),
            oldest_ms: Some(0),
            newest_ms: Some(0),
            error: error.map(Into::into),
        });
        env.reconcile().await;
        assert!(env.condition("SnapshotsKept").starts_with(expected));
    }
    assert!(env.published("CopyFailed") && env.published("KeepFailed") && env.is("Ready"));
}

#[tokio::test(start_paused = true)]
async fn a_restore_passes_the_name_of_a_kept_snapshot() {
    let restore = json!({ "store": store("s3://west/shop"), "keptSnapshot": "2026-03-01" });
    let mut env = TestEnv::new(json!({ "restore": restore }));
    env.run(6).await;
    assert_eq!(env.calls("kept")[0], "kept 2026-03-01");
}

#[test]
fn a_copy_inside_the_first_store_and_an_ambiguous_target_are_refused() {
    let claim = |path: &str| json!({ "url": format!("file:///{path}"), "claimName": "nfs" });
    let copy = |first, second| json!({ "backup": { "store": first, "copy": { "store": second } } });
    let restore = json!({
        "store": store("s3://b"), "keptSnapshot": "audit", "time": "2026-03-01T00:00:00Z",
    });
    for (spec, expected) in [
        (
            copy(store("s3://b/shop"), store("s3://b/shop/copy")),
            "contains the other",
        ),
        (copy(claim("a"), claim("b")), "a volume of its own"),
        (
            copy(store("s3://b/shop"), store("ftp://west")),
            "copy.store is invalid",
        ),
        (json!({ "restore": restore }), "cannot be combined"),
    ] {
        let refusal = validate(&flower_cluster("orders", spec), IMAGE).expect_err("a refusal");
        assert!(refusal.message.contains(expected), "{}", refusal.message);
    }
}
