//! A drained pod returns needing a snapshot, and the next eviction waits until it has caught up.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use serde_json::json;

use super::{batches, members, plugin_status, start, status};
use crate::cluster::{Fixture, condition, ensure_condition};
use crate::flower::Flower;
use crate::progress::note;
use crate::tests::{Test, conditions::reported, drained::node_of};

/// The test.
pub const TEST: Test = Test {
    name: "returning",
    description: "a pod that returns needing a snapshot is unready, blocks the next eviction and shows its progress; without a caught-up majority the cluster is not Available",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({
        "snapshot": {"afterLogBytes": "1Mi", "bandwidth": "1Mi"},
        "storage": {"size": "1Gi"},
        "pod": {"env": [
            {"name": "FLOWER_LIMIT_WALL_MS", "value": "10000"},
            {"name": "FLOWER_LOG_RETENTION_BYTES", "value": "0"},
        ]},
    });
    let load = start(&flower, spec).await?;
    let loaded = load.finish().await?;
    let (leader, _) = flower.wait_leader().await?;
    let away = flower.follower().await?;
    let other = (0..3)
        .map(|ordinal| flower.pod(ordinal))
        .find(|pod| *pod != leader && *pod != away);
    let other = other.context("there is no third pod")?;

    let node = node_of(&fixture, &away).await?;
    fixture.cluster.kubectl(&["cordon", &node]).await?;
    let filled = async {
        ensure!(
            evict(&flower, &away).await? == 201,
            "the first eviction was refused"
        );
        reported(&flower, "Degraded", "MemberMissing", "uncordon").await?;
        batches(&flower, "fill", 130).await
    }
    .await;
    fixture.cluster.kubectl(&["uncordon", &node]).await?;
    filled?;

    while status(&flower, "/snapshot/percent").await?.as_u64() < Some(20) {
        let pod = fixture.get("Pod", &away).await?;
        ensure!(
            ensure_condition(&pod, "Ready").is_err(),
            "{away} is ready during its snapshot"
        );
        let code = evict(&flower, &other).await?;
        ensure!(code == 429, "the second eviction got {code}");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }

    let progress = ["catches up from a snapshot, because", "done, about"];
    note(&plugin_status(&flower, &progress).await?);

    // A failure bypasses the disruption budget.
    flower
        .signal(&other, nix::sys::signal::Signal::SIGSTOP)
        .await?;
    let unavailable = reported(&flower, "Available", "MajorityBehind", "cannot commit").await;
    flower
        .signal(&other, nix::sys::signal::Signal::SIGCONT)
        .await?;
    unavailable?;
    members(&flower, "all members are ready", 3, |_| true).await?;
    let object = flower.ready().await?;
    let available = condition(&object, "Available").context("no condition")?;
    Ok(format!(
        "evictions got 429 during the snapshot; then {}; before: {loaded}",
        available["message"]
    ))
}

/// The HTTP status of an eviction.
async fn evict(flower: &Flower, pod: &str) -> Result<u16> {
    let mut config = crate::kube::config(&flower.fixture.cluster.paths).await?;
    // By default the client retries a 429 until the eviction succeeds.
    config.default_retry = false;
    let pods: Api<Pod> = Api::namespaced(config.try_into()?, &flower.fixture.namespace);
    let eviction =
        json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let params = kube::api::PostParams::default();
    match pods
        .create_subresource::<_, serde_json::Value>("eviction", pod, &params, &eviction)
        .await
    {
        Ok(_) => Ok(201),
        Err(kube::Error::Api(status)) => Ok(status.code),
        Err(error) => Err(error.into()),
    }
}
