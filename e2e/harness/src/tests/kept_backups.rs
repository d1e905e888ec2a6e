//! A pinned FlowerBackup outlasts the recovery window, and the second store restores on its own.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    Test, backup,
    loaded::{Load, ledger},
    tenant_restore,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::target;
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::tenant;
use crate::workload::Caller;

/// The `kept-backups` test.
pub const TEST: Test = Test {
    name: "kept-backups",
    description: "two groups pin a backup during moves and copy to a second store across a failover; a tenant returns to the pin after the window has passed, and the pruned copy restores both the pin and the latest state",
    run: |fixture| Box::pin(run(fixture)),
};

const PIN: &str = "audit";
/// A client number that no workload uses.
const MANUAL: u32 = 99;

async fn run(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::seaweedfs().await?);
    let store = server.store(&fixture).await?;
    let mut copy = store.clone();
    copy["url"] = json!("s3://backups/west");
    let backup = json!({
        "store": store, "retention": "1m", "keep": {"daily": 7, "monthly": 12},
        "copy": {"store": copy},
    });
    let load = Load::extended(&flower, 2, json!({"groups": 2, "backup": backup}), ledger()).await?;
    let mover = tenant::start(&flower, "mover", 1).await?;
    let history = tenant::start(&flower, "acme", 1).await?.finish().await?;
    flower.shows("/conditions", "\"Archived\"").await?;
    let time = step("pin during moves", pin(&flower)).await?;

    let acme = Caller::of(&flower).await?.within("acme");
    let row = json!({"client": MANUAL, "seq": 1, "note": "after the pin"});
    let response = acme.mutate("add", "late", &row).await?;
    ensure!(response.status == 200, "{}", response.body);
    fixture.delete("FlowerBackup", PIN).await?;
    flower.kill(&flower.wait_leader().await?.0).await?;
    step("the window passes the pin", expire(&flower, &time)).await?;
    flower.shows("/conditions", "\"Kept\"").await?;

    ensure!(has_rows(&acme, MANUAL).await?, "the late row is missing");
    tenant_restore::declare(&flower, "back", json!({"time": time})).await?;
    let restored = tenant_restore::reaches(&fixture, "back", "Completed");
    step("tenant restore", restored).await?;
    ensure!(
        !has_rows(&acme, MANUAL).await?,
        "the late row is still there"
    );
    history.verify(&acme).await?;

    let (moved, load) = (mover.finish().await?, load.finish().await?);
    step("copying", copied(&flower)).await?;
    let deleted = prune(&fixture, &copy).await?;
    let [pinned, latest] = ["pinned", "latest"].map(|name| Flower::new(&fixture, name));
    restore(&pinned, json!({"store": copy, "keptSnapshot": PIN})).await?;
    restore(&latest, json!({"store": copy})).await?;
    for restored in [&pinned, &latest] {
        step("restore from the copy", restored.ready()).await?;
        let caller = Caller::of(restored).await?;
        history.verify(&caller.clone().within("acme")).await?;
        let mover = caller.within("mover");
        ensure!(
            has_rows(&mover, 0).await?,
            "{} has lost a tenant",
            restored.name
        );
    }
    moved
        .verify(&Caller::of(&latest).await?.within("mover"))
        .await?;
    Ok(format!(
        "{} writes of two tenants restored from the copy after pruning {deleted} objects; in partition _: {load}",
        history.acknowledged() + moved.acknowledged()
    ))
}

/// Returns the time of the pinned state.
async fn pin(flower: &Flower) -> Result<String> {
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerBackup", "metadata": {"name": PIN},
        "spec": {"clusterName": flower.name, "keepFor": "7y"},
    });
    flower.fixture.apply(&object).await?;
    for group in [0, 1] {
        tenant::relocate(flower, "mover", group).await?;
    }
    backup::reaches(&flower.fixture, PIN, &["Completed"]).await?;
    let status = flower.fixture.get("FlowerBackup", PIN).await?["status"].take();
    let time = status["pin"]["time"].as_str();
    Ok(time.context("the FlowerBackup has no pin")?.to_owned())
}

/// Takes later snapshots, and waits until no group's window has the time.
async fn expire(flower: &Flower, time: &str) -> Result<()> {
    let time: Timestamp = time.parse()?;
    backup::request(flower, "later").await?;
    backup::reaches(&flower.fixture, "later", &["Completed"]).await?;
    wait_for("the windows start after the pin", || async {
        let status = flower.object().await?["status"].take();
        for group in [0, 1] {
            let from = status["groups"][group]["backup"]["recoverableFrom"].as_str();
            let from: Timestamp = from.context("a group has no window")?.parse()?;
            ensure!(from > time, "that of group {group} starts at {from}");
        }
        Ok(())
    })
    .await
}

/// Waits until the second store has every write.
async fn copied(flower: &Flower) -> Result<()> {
    flower.shows("/conditions", "\"Copied\"").await?;
    wait_for("both leaders have copied everything", || async {
        let reports = flower.all_reports().await?;
        let backups = reports.values().filter_map(|one| one.backup.as_ref());
        let copies = backups.filter(|one| one.unarchived_ms == Some(0));
        let copies = copies.filter_map(|one| one.copy.as_ref());
        let done = copies.filter(|one| (one.lag_ms, one.pending_snapshots) == (0, Some(0)));
        ensure!(done.count() == 2, "not yet");
        Ok(())
    })
    .await
}

/// Prunes the copy from the host, and returns the number of deleted objects.
async fn prune(fixture: &Fixture, store: &Value) -> Result<u64> {
    let field = |name: &str| store[name].as_str().context("the store is incomplete");
    let secret: Secret =
        serde_json::from_value(fixture.get("Secret", field("secretName")?).await?)?;
    let credentials = tempfile::tempdir()?;
    for (name, value) in secret.data.unwrap_or_default() {
        std::fs::write(credentials.path().join(name), value.0)?;
    }
    let args = [
        "backup".to_owned(),
        "prune".to_owned(),
        "--retention=10s".to_owned(),
        "--output=json".to_owned(),
        format!("--from={}", field("url")?),
        format!("--endpoint={}", field("endpoint")?),
        format!("--credentials-dir={}", credentials.path().display()),
    ];
    let output = crate::run::run(target().join("debug/flower"), &args).await?;
    let deleted = serde_json::from_str::<Value>(&output)?["clusters"][0]["objects"].as_u64();
    deleted
        .filter(|count| *count > 0)
        .with_context(|| format!("nothing was pruned: {output}"))
}

async fn restore(flower: &Flower, restore: Value) -> Result<()> {
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster", "metadata": {"name": flower.name},
        "spec": {"groups": 2, "replicas": 1, "storage": {"size": "400Mi"}, "restore": restore},
    });
    flower.fixture.apply(&object).await.map(drop)
}

async fn has_rows(caller: &Caller, client: u32) -> Result<bool> {
    let page = json!({"client": client, "after": 0});
    let rows = caller.query_with_retries("page", "fresh", &page).await?;
    Ok(rows[0].is_object())
}
