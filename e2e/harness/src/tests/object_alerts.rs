//! A stalled tenant, a failed restore and a failed backup raise alerts, which end with the objects.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Test, backup, metrics, tenant_restore, tenants};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `object-alerts` test.
pub const TEST: Test = Test {
    name: "object-alerts",
    description: "a stalled FlowerPartition and a failed FlowerRestore and FlowerBackup are named in alerts until they are deleted",
    run: |fixture| Box::pin(run(fixture)),
};

/// Each object's kind and name, and its alert.
const OBJECTS: [(&str, &str, &str); 3] = [
    ("FlowerPartition", "lost", "FlowerTenantStalled"),
    ("FlowerRestore", "oops", "FlowerRestoreFailed"),
    ("FlowerBackup", "manual", "FlowerManualBackupFailed"),
];

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 1})).await?;
    flower.ready().await?;
    tenants::declare(&flower, "lost", json!({"group": 9})).await?;
    tenants::declare(&flower, "acme", json!({})).await?;
    // These two fail because the cluster has no backup store.
    tenant_restore::declare(&flower, "oops", json!({"time": "2020-01-01T00:00:00Z"})).await?;
    backup::request(&flower, "manual").await?;
    alerts(&fixture, true).await?;
    for (kind, name, _) in OBJECTS {
        fixture.delete(kind, name).await?;
    }
    alerts(&fixture, false).await?;
    Ok("three alerts named their objects and ended with them".to_owned())
}

/// Waits until all alerts are pending or firing, or until none is.
async fn alerts(fixture: &Fixture, active: bool) -> Result<()> {
    wait_for("the alerts follow the objects", || async {
        for (_, name, alert) in OBJECTS {
            let namespace = &fixture.namespace;
            let series =
                format!(r#"ALERTS{{alertname="{alert}", name="{name}", namespace="{namespace}"}}"#);
            let found = metrics::query("query", &[("query", &series)]).await?;
            ensure!(found["result"][0].is_object() == active, "{alert}: {found}");
        }
        Ok(())
    })
    .await
}
