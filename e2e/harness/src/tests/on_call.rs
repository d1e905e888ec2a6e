//! Injects faults, and compares what the person on call sees with what is true.
//!
//! An alert counts as raised once it is pending, because most wait five minutes before they fire.
//! The chart's rule tests check those delays.

mod calls;
mod cut_off;
mod screens;

use std::time::Duration;

use anyhow::{Result, ensure};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::{Test, conditions, faults};
use crate::cluster::{Cluster, Fixture};
use crate::deploy::OPERATOR;
use crate::flower::{Flower, LEDGER};
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::workload::{Caller, Workload};
pub use cut_off::CUT_OFF;
use screens::Screens;

/// The `on-call` test.
pub const TEST: Test = Test {
    name: "on-call",
    description: "the plugin, events, alerts and tiles report failing calls, backups, scrapes, pods and operators, but no rolling update",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let mut server = S3::s3s().await?;
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"backup": {"store": server.store(&fixture).await?}});
    flower
        .apply_app(&format!("{LEDGER}{}", calls::APP), spec)
        .await?;
    flower.ready().await?;
    let screens = Screens(&flower);
    step("a rolling update", rolling_update(screens)).await?;
    step("users' mistakes", calls::mistakes(screens)).await?;
    step("failed, slow and refused calls", calls::faults(screens)).await?;
    step("no scrapes and no backups", unscraped(screens, &mut server)).await?;
    step("a leader that stays down", leader_lost(screens)).await?;

    let cluster = &fixture.cluster;
    let binding = cluster.all("ClusterRoleBinding").get(OPERATOR).await?;
    let result = async {
        step("a stalled operator", operator_stalled(screens)).await?;
        step("no operator and no pods", all_down(screens)).await
    };
    let result = result.await;
    bind_role(cluster, &binding.data["subjects"]).await?;
    faults::scaled(cluster, "2").await?;
    result
        .map(|()| "every fault showed; a rolling update and users' mistakes raised nothing".into())
}

async fn healthy(screens: Screens<'_>) -> Result<()> {
    screens.status("db is healthy").await?;
    screens.tile("Failing conditions", &["None=0"]).await?;
    screens
        .tile("Pods", &["db-g0-0=1", "db-g0-1=1", "db-g0-2=1"])
        .await?;
    screens.tile("Leaders", &["=1"]).await?;
    screens.tile("Firing alerts", &["None=0"]).await?;
    screens
        .cleared("FlowerQuorumAtRisk|FlowerMetricsMissing")
        .await
}

async fn rolling_update(screens: Screens<'_>) -> Result<()> {
    let flower = screens.0;
    healthy(screens).await?;
    let (_, before) = flower.wait_leader().await?;
    let work = Workload::start(flower, 2, Duration::from_millis(100)).await?;
    let began = std::time::Instant::now();
    flower
        .change(json!({"pod": {"annotations": {"e2e.flowerdb.dev/round": "1"}}}))
        .await?;
    flower.ready().await?;
    work.finish().await?;
    healthy(screens).await?;
    // With slower pods, a pending FlowerQuorumAtRisk would have fired.
    for alerts in [
        r#"alertstate="firing""#,
        r#"alertname="FlowerQuorumAtRisk""#,
    ] {
        screens.never(alerts, began.elapsed()).await?;
    }
    let (_, after) = flower.wait_leader().await?;
    let failovers = screens.failovers().await?;
    // A starved machine can add an election to the transfer.
    ensure!(
        failovers.is_empty() || after.term > before.term + 1,
        "{failovers:?}"
    );
    Ok(())
}

async fn unscraped(screens: Screens<'_>, server: &mut S3) -> Result<()> {
    let flower = screens.0;
    let selecting = |namespaces: Value| json!({"spec": {"namespaceSelector": namespaces}});
    let elsewhere = selecting(json!({"matchNames": ["elsewhere"]}));
    flower.fixture.merge("PodMonitor", "db", &elsewhere).await?;
    screens.raised("FlowerMetricsMissing").await?;
    // The tile has no data once the pods' series have ended.
    screens.tile("Term", &[]).await?;
    server.stop().await?;
    let entry = json!({"client": 9, "seq": 1, "note": "not archived"});
    let key = uuid::Uuid::now_v7().to_string();
    let caller = Caller::of(flower).await?;
    wait_for("a write", || caller.mutate("add", &key, &entry)).await?;
    conditions::reported(flower, "Archiving", "ArchivingFailed", "").await?;
    screens.raised("FlowerBackupFailing").await?;
    screens.status("needs attention (ArchivingFailed)").await?;
    screens
        .tile("Failing conditions", &["Archiving ArchivingFailed=1"])
        .await?;
    screens.tile("Leaders", &["=1"]).await?;
    server.start().await?;
    flower
        .fixture
        .merge("PodMonitor", "db", &selecting(Value::Null))
        .await?;
    screens
        .cleared("FlowerMetricsMissing|FlowerBackupFailing")
        .await
}

async fn leader_lost(screens: Screens<'_>) -> Result<()> {
    let flower = screens.0;
    let fixture = &flower.fixture;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"name": "no-new-pods"}, "spec": {"hard": {"pods": "0"}},
    });
    fixture.apply(&quota).await?;
    wait_for("the quota is enforced", || async {
        let quota = fixture.get("ResourceQuota", "no-new-pods").await?;
        ensure!(quota["status"]["hard"].is_object(), "it has no status");
        Ok(())
    })
    .await?;
    let (old, _) = flower.wait_leader().await?;
    flower.shows("/leaders", &old).await?;
    flower.kill(&old).await?;
    fixture.delete("Pod", &old).await?;
    wait_for("a warning names both leaders", || async {
        let (new, _) = flower.leader().await?;
        let notes = screens.failovers().await?.join("\n");
        ensure!(
            notes.contains(&format!("{old} lost")) && notes.contains(&format!("{new} was elected")),
            "{notes}"
        );
        Ok(())
    })
    .await?;
    let pods = [0, 1, 2].map(|ordinal| flower.pod(ordinal));
    let pods = pods.map(|pod| format!("{pod}={}", u8::from(pod != old)));
    screens
        .tile("Pods", &pods.each_ref().map(String::as_str))
        .await?;
    screens
        .tile(
            "Members by role",
            &["learner=0", "unreachable=1", "voter=3"],
        )
        .await?;
    screens.tile("Quorum margin", &["=0"]).await?;
    screens.status("db needs attention").await?;
    screens.status(&format!("{old} - Missing")).await?;
    screens.raised("FlowerQuorumAtRisk").await?;
    screens.fires("FlowerQuorumAtRisk").await
}

async fn bind_role(cluster: &Cluster, subjects: &Value) -> Result<()> {
    let patch = Patch::Merge(json!({"subjects": subjects}));
    let bindings = cluster.all("ClusterRoleBinding");
    bindings
        .patch(OPERATOR, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// The operator keeps its Lease, which has a role of its own.
async fn operator_stalled(screens: Screens<'_>) -> Result<()> {
    let flower = screens.0;
    bind_role(&flower.fixture.cluster, &json!([])).await?;
    flower
        .change(json!({"snapshot": {"bandwidth": "8Mi"}}))
        .await?;
    screens.raised("FlowerOperatorStalled").await?;
    screens.status("db has an outdated status").await
}

async fn all_down(screens: Screens<'_>) -> Result<()> {
    let flower = screens.0;
    faults::scaled(&flower.fixture.cluster, "0").await?;
    screens
        .status("db has a stale status (no replica of the operator is ready)")
        .await?;
    for ordinal in 0..3 {
        flower.fixture.delete("Pod", &flower.pod(ordinal)).await?;
    }
    screens
        .status("db is down: no pod is ready, and its status is stale")
        .await?;
    screens.raised("FlowerOperatorDown").await?;
    screens.tile("Failing conditions", &["Unknown=1"]).await?;
    // Without data, these tiles are red and say "Unknown".
    for title in ["Pods", "Leaders", "Quorum margin"] {
        screens.tile(title, &[]).await?;
    }
    Ok(())
}
