//! Changes and suspensions of the backup schedules.

use flower_api::backup::Schedules;
use flower_operator::controller::preview::{self, EffectKind};
use serde_json::{Value, json};

use super::support::{
    flower_cluster,
    test_env::{SET, TestEnv, pod},
};

/// A ready cluster with backups.
async fn with_backups() -> TestEnv {
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    let env = TestEnv::sizable(json!({ "backup": { "store": store } })).await;
    let mut nodes = env.nodes.0.lock();
    nodes.backup.enabled = true;
    nodes.backup.schedules = Some(Schedules::default());
    drop(nodes);
    env
}

fn set(env: &TestEnv, field: &str, value: Value) {
    env.edit(|spec| spec["backup"][field] = value);
}

/// The change that the group keeps in the backup store.
fn stored(env: &TestEnv) -> Schedules {
    env.nodes.0.lock().backup.schedules.clone().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_new_schedule_restarts_no_pod_and_is_stored_until_all_pods_have_it() {
    let mut env = with_backups().await;
    let before = env.uids("pods");
    set(&env, "schedule", json!("0 5 * * *"));
    set(&env, "drillSchedule", json!("0 6 * * 0"));
    for _ in 0..2 {
        env.run(3).await;
        env.settle().await;
        let stored = stored(&env);
        assert_eq!(stored.schedule.as_deref(), Some("0 5 * * *"));
        assert_eq!(stored.drill_schedule.as_deref(), Some("0 6 * * 0"));
        assert_eq!(env.uids("pods"), before);
        env.restart_operator();
    }
    assert_eq!(env.calls("schedules").len(), 1);
    assert!(env.api.get(SET).unwrap().to_string().contains("0 5 * * *"));

    env.edit(|spec| spec["resources"] = json!({ "limits": { "memory": "1Gi" } }));
    env.settle().await;
    assert!(env.published("PodResized"));
    assert_eq!(env.uids("pods"), before);

    for ordinal in 0..3 {
        assert!(stored(&env).schedule.is_some());
        env.delete(&pod(ordinal));
        env.run(3).await;
        env.settle().await;
        assert_eq!(
            env.uids("pods")[ordinal as usize + 1..],
            before[ordinal as usize + 1..]
        );
    }
    assert_eq!(stored(&env), Schedules::default());
}

#[tokio::test(start_paused = true)]
async fn a_suspension_is_reported_once_it_is_stored_and_changes_no_template() {
    let mut env = with_backups().await;
    let before = (env.api.get(SET), env.uids("pods"));
    set(&env, "suspend", json!(true));
    env.run(1).await;
    assert!(
        env.condition("BackupsSuspended")
            .starts_with("False SuspensionPending")
    );
    env.restart_operator();
    env.run(2).await;
    assert!(env.is("BackupsSuspended") && env.is("Ready") && stored(&env).suspended);
    set(&env, "suspend", json!(false));
    env.run(2).await;
    assert_eq!(stored(&env), Schedules::default());
    assert!(
        env.status()
            .conditions
            .iter()
            .all(|one| one.type_ != "BackupsSuspended")
    );
    assert_eq!(env.api.get(SET).unwrap()["spec"], before.0.unwrap()["spec"]);
    assert_eq!(env.uids("pods"), before.1);
}

#[test]
fn a_preview_predicts_no_restart() {
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    let old = json!({ "deletionProtection": true, "backup": { "store": store } });
    let new = json!({ "backup": { "store": store, "schedule": "0 5 * * *", "suspend": true } });
    let [old, new] = [old, new].map(|spec| flower_cluster("orders", spec));
    let effects = preview::cluster(Some(&old), &new);
    let kinds = Vec::from_iter(effects.iter().map(|effect| effect.kind));
    assert_eq!(
        kinds,
        [
            EffectKind::DataAtRisk,
            EffectKind::DataAtRisk,
            EffectKind::Info
        ],
        "{effects:?}"
    );
}
