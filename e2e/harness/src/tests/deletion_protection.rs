//! The admission policies of the chart `flower-crds`, and the condition `DeletionProtected`.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Test, conditions::reported, tenants};
use crate::cluster::{Fixture, ensure_condition};
use crate::flower::Flower;
use crate::progress::wait_for;

/// The `deletion-protection` test.
pub const TEST: Test = Test {
    name: "deletion-protection",
    description: "a protected cluster, tenant and namespace cannot be deleted, a disabled policy is reported, and an unprotected namespace takes all with it",
    run: |fixture| Box::pin(run(fixture)),
};

const TENANT: &str = "FlowerPartition";

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower
        .apply(json!({"replicas": 1, "deletionProtection": true}))
        .await?;
    flower.ready().await?;
    reported(&flower, "DeletionProtected", "Enforced", "").await?;
    for name in ["acme", "bolt"] {
        tenants::declare(&flower, name, json!({"deletionProtection": true})).await?;
    }
    wait_for("the tenant is protected", || async {
        ensure_condition(&fixture.get(TENANT, "acme").await?, "DeletionProtected")
    })
    .await?;
    for (kind, name) in [("FlowerCluster", "db"), (TENANT, "acme")] {
        let refusal = format!("{:?}", fixture.delete(kind, name).await);
        ensure!(refusal.contains("spec.deletionProtection"), "{refusal}");
    }
    let change = json!({"spec": {"deletionProtection": false}});
    fixture.merge(TENANT, "bolt", &change).await?;
    fixture.delete(TENANT, "bolt").await?;

    set_action(&fixture, "Audit").await?;
    let noticed = reported(
        &flower,
        "DeletionProtected",
        "NotEnforced",
        "nothing enforces",
    )
    .await;
    set_action(&fixture, "Deny").await?;
    noticed?;
    reported(&flower, "DeletionProtected", "Enforced", "").await?;

    let namespace = format!("namespace/{}", fixture.namespace);
    let deletion = format!("delete {namespace} --dry-run=server");
    for (kind, name) in [("FlowerCluster", "db"), (TENANT, "acme")] {
        wait_for(&format!("{name} protects the namespace"), || async {
            let refusal = format!("{:?}", kubectl(&fixture, &deletion).await);
            ensure!(refusal.contains("has spec.deletionProtection"), "{refusal}");
            Ok(())
        })
        .await?;
        fixture.merge(kind, name, &change).await?;
    }
    wait_for("the namespace can be deleted", || {
        kubectl(&fixture, &deletion)
    })
    .await?;
    let label = "flowerdb.dev/deletion-protection";
    kubectl(&fixture, &format!("label {namespace} {label}=true")).await?;
    let refusal = kubectl(&fixture, &deletion).await;
    kubectl(&fixture, &format!("label {namespace} {label}-")).await?;
    ensure!(format!("{refusal:?}").contains(label), "{refusal:?}");
    kubectl(&fixture, &format!("delete {namespace} --timeout=10m")).await?;
    Fixture::open(&fixture.cluster, &fixture.namespace).await?;
    Ok("each deletion was refused until its protection ended".to_owned())
}

/// Sets what the policy does about a violation.
async fn set_action(fixture: &Fixture, action: &str) -> Result<String> {
    let binding = "validatingadmissionpolicybinding/deletion-protection.flowerdb.dev";
    let patch = json!({"spec": {"validationActions": [action]}});
    kubectl(fixture, &format!("patch {binding} --type=merge -p {patch}")).await
}

async fn kubectl(fixture: &Fixture, line: &str) -> Result<String> {
    fixture
        .cluster
        .kubectl(&Vec::from_iter(line.split(' ')))
        .await
}
