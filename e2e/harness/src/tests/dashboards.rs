//! Gives Prometheus a few eventful minutes, which `e2e/suites/browser/tests/dashboards` then draws and checks.

use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::{process::Command, time::sleep};

use super::{Test, metrics, plugin::plugin};
use crate::cluster::Fixture;
use crate::flower::{Flower, JOBS, LEDGER};
use crate::net::{GATEWAY, PROMETHEUS_PORT};
use crate::paths::{root, target};
use crate::progress::{step, wait_for};
use crate::run::show;
use crate::s3::S3;
use crate::tenant;
use crate::workload::{Caller, Workload};

/// The test.
pub const TEST: Test = Test {
    name: "dashboard-pictures",
    description: "Grafana's components draw every panel in Chromium, across a leader kill and a snapshot catch-up; the tiles agree with the status",
    run: |fixture| Box::pin(run(fixture)),
};

/// `fill` writes about 1 MB.
const EXTRAS: &str = r#"
sdk.files("photos", { maxBytes: 1_000_000 });
sdk.derived("length", { entry: t.id(entries) }, t.int(), (db, { entry }) => db.entries.get(entry).note.length, { materialize: { each: entries } });
table("bulk", { text: t.text() });
export const fill = mutation((tx) => {
  const text = Array.from({ length: 280 }, () => tx.uuid()).join("");
  for (let i = 0; i < 100; i++) tx.bulk.insert({ text: text.slice(i) });
});
"#;
/// Several scrapes.
const CALM: Duration = Duration::from_secs(30);

async fn run(fixture: Fixture) -> Result<String> {
    let server = S3::s3s().await?;
    let flower = step("a cluster and its standby", start(&fixture, &server)).await?;
    let workloads = [
        Workload::start(&flower, 2, Duration::from_millis(100)).await?,
        tenant::start(&flower, "acme", 1).await?,
    ];
    let quota = json!({"storedBytes": "10Mi", "callsPerSecond": 500, "watches": 10});
    let partition = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerPartition",
        "metadata": {"name": "acme"}, "spec": {"clusterName": "db", "quota": quota},
    });
    fixture.apply(&partition).await?;
    let from = now()?;
    let caller = Caller::of(&flower).await?;
    tokio::select! {
        () = browse(&caller) => {}
        done = step("a leader kill and a snapshot", disturb(&flower, &caller)) => done?,
    }
    let to = now()?;
    let status = plugin(&fixture, &root(), "status db --output json").await?;
    let status: Value = serde_json::from_str(&status)?;
    for workload in workloads {
        workload.finish().await?;
    }
    draw(&fixture, "dashboards/cluster", from..to, &status["status"]).await
}

/// Runs a browser test on a range of seconds since 1970.
pub async fn draw(
    fixture: &Fixture,
    test: &str,
    range: Range<u64>,
    status: &Value,
) -> Result<String> {
    let mut command = Command::new(root().join("e2e/suites/browser/run"));
    command
        .arg(test)
        .env("CARGO_TARGET_DIR", target())
        .env("PROMETHEUS", format!("http://{GATEWAY}:{PROMETHEUS_PORT}"))
        .env("NAMESPACE", &fixture.namespace)
        .env("FROM", range.start.to_string())
        .env("TO", range.end.to_string())
        .env("STATUS", status.to_string());
    step(&format!("drawing {range:?}"), show(command)).await?;
    Ok(format!(
        "the pictures are in {}",
        target().join("browser").display()
    ))
}

/// Seconds since 1970.
pub fn now() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())
}

async fn start(fixture: &Fixture, server: &S3) -> Result<Flower> {
    let bucket = server.store(fixture).await?;
    let store = |prefix: &str| {
        let mut store = bucket.clone();
        store["url"] = json!(format!("s3://backups/{prefix}"));
        json!({"store": store})
    };
    let app = format!("{LEDGER}{JOBS}{EXTRAS}");
    let flower = Flower::new(fixture, "db");
    let mut spec = json!({
        "groups": 2,
        "snapshot": {"afterLogBytes": "1Mi", "bandwidth": "1Mi"},
        "backup": store("db"), "files": store("files"),
    });
    spec["backup"]["copy"] = store("copy");
    flower.apply_app(&app, spec).await?;
    flower.ready().await?;
    let mut spec =
        json!({"groups": 2, "replicas": 1, "restore": store("db"), "files": store("files")});
    spec["restore"]["standby"] = json!("Follow");
    Flower::new(fixture, "west").apply_app(&app, spec).await?;
    Ok(flower)
}

/// Queries and uploads for ever. Some fail with their pod.
async fn browse(caller: &Caller) {
    let photo = json!("photo".repeat(10_000));
    loop {
        for client in 0..10 {
            let page = json!({"client": client, "after": 0, "limit": 20});
            drop(caller.query("page", "local", &page).await);
            sleep(Duration::from_millis(100)).await;
        }
        let upload = caller.send("/v1/p/_/files/photos", &[], &photo);
        drop(tokio::time::timeout(CALM, upload).await);
    }
}

async fn disturb(flower: &Flower, caller: &Caller) -> Result<()> {
    for name in ["remind", "fill"].repeat(20) {
        let key = uuid::Uuid::now_v7().to_string();
        wait_for("a mutation", || async {
            let response = caller.mutate(name, &key, &json!({})).await?;
            ensure!(response.status == 200, "{}", response.body);
            Ok(())
        })
        .await?;
    }
    sleep(CALM).await;
    flower.kill(&flower.wait_leader().await?.0).await?;
    sleep(CALM).await;
    flower.ready().await?;
    let follower = flower.follower().await?;
    let lost = flower.lose_volume(&follower).await?;
    flower.replaced(&follower, lost).await?;
    flower.ready().await?;
    let namespace = &flower.fixture.namespace;
    let scrubs =
        format!(r#"flower_scrub_last_success_timestamp_seconds{{namespace="{namespace}"}}"#);
    wait_for("a scrub has passed", || async {
        let found = metrics::query("query", &[("query", &scrubs)]).await?;
        ensure!(found["result"][0].is_object(), "none has");
        Ok(())
    })
    .await?;
    sleep(CALM).await;
    Ok(())
}
