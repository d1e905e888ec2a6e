//! All operator replicas crash at a failpoint right after a side effect, and their successors
//! resume from the observed state.

use std::time::Duration;

use anyhow::{Result, ensure};
use kube::api::ListParams;
use serde_json::{Value, json};

use super::Test;
use crate::cluster::{Cluster, Fixture};
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};
use crate::flower::Flower;
use crate::progress::{note, wait_for};
use crate::workload::Workload;

/// One failpoint, while a cluster grows.
pub const ONE: Test = Test {
    name: "operator-killed",
    description: "the operator crashes right after a promotion, and its successor finishes the cluster",
    run: |fixture| Box::pin(growing(fixture, &["promote"])),
};

/// Every failpoint of growth.
pub const GROWING: Test = Test {
    name: "operator-killed-growing",
    description: "the operator crashes after each step of cluster creation: status save, bootstrap, add, promote, deploy",
    run: |fixture| {
        Box::pin(growing(
            fixture,
            &["status-save", "bootstrap", "add", "promote", "deploy"],
        ))
    },
};

/// Every failpoint of a cluster that is changed under writes.
pub const CHANGING: Test = Test {
    name: "operator-killed-changing",
    description: "the operator crashes after each step of a change under writes: restart, transfer, remove, scale, claim",
    run: |fixture| Box::pin(changing(fixture)),
};

/// The environment variable that selects a failpoint, and the exit code at one.
const VARIABLE: &str = "FLOWER_OPERATOR_FAILPOINT";
const EXIT_CODE: i64 = 86;

async fn growing(fixture: Fixture, points: &[&str]) -> Result<String> {
    for point in points {
        let flower = Flower::new(&fixture, &format!("db-{point}"));
        choose(&fixture.cluster, Some(point)).await?;
        let result = async {
            flower.apply(json!({"replicas": 3})).await?;
            ended(&fixture.cluster, point).await
        };
        let result = result.await;
        choose(&fixture.cluster, None).await?;
        result?;
        flower.ready().await?;
        let (_, report) = flower.wait_leader().await?;
        let members = report
            .configuration
            .map_or(0, |configuration| configuration.members.len());
        ensure!(members == 3, "after {point}: {members} members");
        fixture.delete("FlowerCluster", &flower.name).await?;
        note(&format!("{point}: resumed"));
    }
    Ok(format!("killed after each of {points:?}, and resumed"))
}

async fn changing(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(50)).await?;
    for (round, point) in ["restart", "transfer"].into_iter().enumerate() {
        let change = json!({"pod": {"annotations": {"e2e.flowerdb.dev/round": round.to_string()}}});
        through(&flower, point, change).await?;
    }
    for point in ["remove", "scale", "claim"] {
        flower.change(json!({"replicas": 5})).await?;
        flower.ready().await?;
        through(&flower, point, json!({"replicas": 3})).await?;
    }
    let history = work.finish().await?;
    Ok(format!(
        "killed after each of five effects, and resumed; {} mutations, none lost",
        history.acknowledged()
    ))
}

/// Makes a change with a failpoint set, waits for the operator to crash there, and clears it.
async fn through(flower: &Flower, point: &str, change: Value) -> Result<()> {
    let cluster = &flower.fixture.cluster;
    choose(cluster, Some(point)).await?;
    let result = async {
        flower.change(change).await?;
        ended(cluster, point).await
    };
    let result = result.await;
    choose(cluster, None).await?;
    result?;
    flower.ready().await?;
    note(&format!("{point}: resumed"));
    Ok(())
}

/// Restarts the operator's replicas, with or without a failpoint.
async fn choose(cluster: &Cluster, point: Option<&str>) -> Result<()> {
    let variable = point.map_or(format!("{VARIABLE}-"), |point| {
        format!("{VARIABLE}={point}")
    });
    let deployment = format!("deployment/{OPERATOR}");
    cluster
        .kubectl(&[
            "-n",
            OPERATOR_NAMESPACE,
            "set",
            "env",
            &deployment,
            &variable,
        ])
        .await?;
    rolled_out(cluster).await
}

/// Waits until the operator's Deployment has rolled out.
pub async fn rolled_out(cluster: &Cluster) -> Result<()> {
    let deployment = format!("deployment/{OPERATOR}");
    cluster
        .kubectl(&[
            "-n",
            OPERATOR_NAMESPACE,
            "rollout",
            "status",
            &deployment,
            "--timeout=10m",
        ])
        .await
        .map(drop)
}

/// Waits until an operator replica has crashed at the failpoint.
async fn ended(cluster: &Cluster, point: &str) -> Result<()> {
    wait_for(&format!("the operator ends after {point}"), || async {
        let pods = cluster
            .api(OPERATOR_NAMESPACE, "Pod")
            .list(&ListParams::default())
            .await?;
        let code = |pod: &kube::api::DynamicObject| {
            let status = &pod.data["status"]["containerStatuses"][0];
            ["state", "lastState"]
                .iter()
                .any(|state| status[*state]["terminated"]["exitCode"] == EXIT_CODE)
        };
        ensure!(pods.iter().any(code), "none of {} has", pods.items.len());
        Ok(())
    })
    .await
}

/// Kills the operator's pods wherever they are, and waits for their replacements.
pub async fn kill(cluster: &Cluster) -> Result<()> {
    let line = format!(
        "-n {OPERATOR_NAMESPACE} delete pod -l app.kubernetes.io/component=operator --grace-period=1"
    );
    cluster.kubectl(&Vec::from_iter(line.split(' '))).await?;
    rolled_out(cluster).await
}
