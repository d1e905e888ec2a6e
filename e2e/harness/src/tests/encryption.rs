//! Encrypted backups survive a rotation and a deleted Secret, and a tenant is restored to times before
//! an `autoRestore` and a change of store.

use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use flower_api::backup::encryption::Key;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Test, backup,
    loaded::{self, Load, ledger},
    metrics,
    tenant_restore::{add, declare, reaches, rows},
};
use crate::cluster::{Fixture, ensure_condition};
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::tenant;
use crate::workload::Caller;

/// The `encrypted-backups` test.
pub const TEST: Test = Test {
    name: "encrypted-backups",
    description: "two groups encrypt their backups under load, through a key rotation and a deleted Secret; after autoRestore and a change of store, FlowerRestores reach the earlier archives",
    run: |fixture| Box::pin(run(fixture)),
};

const SECRET: &str = "backup-keys";
const NEEDED: &str = "/backup/encryption/neededKeys";

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::seaweedfs().await?);
    let (old, new) = (random_key(), random_key());
    set_keys(&fixture, &[&old]).await?;
    let mut store = server.store(&fixture).await?;
    store["url"] = json!("s3://backups/encrypted");
    // The short interval also shortens autoRestore's wait for the source to stop.
    let backup = json!({
        "store": store, "encryption": {"secretName": SECRET}, "autoRestore": true,
        "archiveInterval": "1s", "drillSchedule": "0 4 * * *",
    });
    let load = Load::extended(&flower, 2, json!({"groups": 2, "backup": backup}), ledger()).await?;
    let writers = tenant::start(&flower, "acme", 1).await?;
    step("restore drill", flower.shows("/conditions", "DrillPassed")).await?;
    let history = writers.finish().await?;
    let acme = Caller::of(&flower).await?.within("acme");
    add(&acme, 1).await?;
    let under_old_key = now().await;
    add(&acme, 2).await?;

    step("rotation", rotate(&flower, &old, &new)).await?;
    step("deleted Secret", delete_keys(&flower, &load)).await?;
    set_keys(&fixture, &[&new, &old]).await?;
    flower.shows("/conditions", "\"Archived\"").await?;
    let load = load.finish().await?;
    backup::request(&flower, "last").await?;
    backup::reaches(&fixture, "last", &["Completed"]).await?;

    let reopen = Fixture::open(&fixture.cluster, &fixture.namespace);
    let fixture = step("deleting the namespace", reopen).await?;
    server.store(&fixture).await?;
    step("autoRestore", recover(&flower, &backup, &old, &new)).await?;
    let acme = Caller::of(&flower).await?.within("acme");
    ensure!(rows(&acme).await? == [1, 2], "autoRestore has lost rows");
    flower.shows("/conditions", "\"Archived\"").await?;
    let after_recovery = now().await;
    let first = restore(&flower, "before-recovery", &under_old_key, &[1]);
    step("restore to before autoRestore", first).await?;

    let moved =
        json!({"store": {"url": "s3://backups/moved"}, "previousStores": [{"store": store}]});
    flower.change(json!({"backup": moved})).await?;
    step("change of store", has_moved(&flower, &after_recovery)).await?;
    let second = restore(&flower, "before-move", &after_recovery, &[1, 2]);
    step("restore to before the change of store", second).await?;
    history.verify(&acme).await?;
    Ok(format!(
        "{} writes of a tenant restored from two earlier archives; before: {load}",
        history.acknowledged()
    ))
}

fn random_key() -> String {
    format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple())
}

fn id(key: &str) -> Result<String> {
    Ok(Key::parse_all(key).map_err(Error::msg)?[0].id().to_string())
}

/// A time that separates the writes before this call from those after it.
async fn now() -> String {
    tokio::time::sleep(Duration::from_secs(1)).await;
    let now = Timestamp::now().to_string();
    tokio::time::sleep(Duration::from_secs(1)).await;
    now
}

async fn set_keys(fixture: &Fixture, keys: &[&str]) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET},
        "stringData": {"keys": keys.join("\n")},
    });
    fixture.apply(&secret).await?;
    refresh_volumes(fixture).await
}

/// A change of a pod makes the kubelet refresh its volumes.
async fn refresh_volumes(fixture: &Fixture) -> Result<()> {
    // Gives the kubelets' watches time to deliver the Secret.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let touch = json!({"metadata": {"annotations": {"refresh": Uuid::new_v4().to_string()}}});
    for pod in fixture.list("Pod", "").await? {
        let name = pod["metadata"]["name"]
            .as_str()
            .context("a pod has no name")?;
        fixture.merge("Pod", name, &touch).await?;
    }
    Ok(())
}

async fn rotate(flower: &Flower, old: &str, new: &str) -> Result<()> {
    let before = flower.incarnations().await?;
    set_keys(&flower.fixture, &[new, old]).await?;
    let needed = flower.shows(NEEDED, &id(new)?).await?;
    ensure!(
        needed.contains(&id(old)?) && !needed.contains("plaintext"),
        "the archive needs {needed}"
    );
    ensure!(flower.incarnations().await? == before, "a pod restarted");
    Ok(())
}

/// Without the Secret, uploads stop, while writes continue and a new pod starts.
async fn delete_keys(flower: &Flower, load: &Load) -> Result<()> {
    let fixture = &flower.fixture;
    fixture.delete("Secret", SECRET).await?;
    refresh_volumes(fixture).await?;
    flower.shows("/conditions", "BackupKeyMissing").await?;
    let follower = flower.follower().await?;
    let uid = fixture.get("Pod", &follower).await?["metadata"]["uid"].take();
    fixture.delete("Pod", &follower).await?;
    wait_for("a new pod is ready", || async {
        let pod = fixture.get("Pod", &follower).await?;
        ensure!(pod["metadata"]["uid"] != uid, "the old one is stopping");
        ensure_condition(&pod, "Ready")
    })
    .await?;
    load.wait_for_writes().await?;
    let alert = format!(
        r#"ALERTS{{alertname="FlowerBackupKeyMissing", namespace="{}"}}"#,
        fixture.namespace
    );
    wait_for("the alert is active", || async {
        let found = metrics::query("query", &[("query", &alert)]).await?;
        ensure!(found["result"][0].is_object(), "it is not");
        Ok(())
    })
    .await
}

/// Installs the cluster again, at first without the key of its latest state.
async fn recover(flower: &Flower, backup: &Value, old: &str, new: &str) -> Result<()> {
    set_keys(&flower.fixture, &[old]).await?;
    let spec = json!({"groups": 2, "replicas": 1, "backup": backup});
    flower
        .apply_app(&loaded::app(ledger()).await?, spec)
        .await?;
    flower.shows("/plan/message", &id(new)?).await?;
    set_keys(&flower.fixture, &[new, old]).await?;
    flower.ready().await.map(drop)
}

/// Waits until the window of every group starts after `time`.
async fn has_moved(flower: &Flower, time: &str) -> Result<()> {
    let time: Timestamp = time.parse()?;
    wait_for("every group uses the new store", || async {
        let object = flower.object().await?;
        for group in 0..2 {
            let start = &object["status"]["groups"][group]["backup"]["recoverableFrom"];
            let start: Timestamp = start.as_str().context("it has no window")?.parse()?;
            ensure!(
                start > time,
                "the window of group {group} starts at {start}"
            );
        }
        Ok(())
    })
    .await
}

async fn restore(flower: &Flower, name: &str, time: &str, expected: &[u64]) -> Result<()> {
    declare(flower, name, json!({"time": time})).await?;
    reaches(&flower.fixture, name, "Completed").await?;
    let found = rows(&Caller::of(flower).await?.within("acme")).await?;
    ensure!(found == expected, "the tenant has the rows {found:?}");
    Ok(())
}
