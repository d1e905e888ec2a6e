//! A cluster runs under a ServiceAccount that was made for a cloud role.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Test, conditions::reported};
use crate::{cluster::Fixture, flower::Flower};

/// The `service-account` test.
pub const TEST: Test = Test {
    name: "service-account",
    description: "an existing ServiceAccount with the cluster's name is used unchanged, and a mistyped one restarts no pod",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let metadata = json!({"name": "db", "annotations": {"eks.amazonaws.com/role-arn": "backups"}});
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata});
    let account = fixture.apply(&account).await?;
    let flower = Flower::new(&fixture, "db");
    let spec = |name| json!({"replicas": 1, "pod": {"serviceAccountName": name}});
    flower.apply(spec("db")).await?;
    flower.ready().await?;
    let pods = flower.incarnations().await?;
    flower.change(spec("typo")).await?;
    reported(
        &flower,
        "Progressing",
        "ReferenceMissing",
        "ServiceAccount typo",
    )
    .await?;
    flower.change(spec("db")).await?;
    flower.ready().await?;
    ensure!(flower.incarnations().await? == pods, "the pod restarted");
    let now = fixture.get("ServiceAccount", "db").await?;
    ensure!(now == account, "the account became {now}");
    Ok("the account is unchanged".to_owned())
}
