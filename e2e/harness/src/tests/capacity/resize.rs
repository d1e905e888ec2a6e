//! Caches and workers follow a pod's resources.

use anyhow::{Result, ensure};
use flower_api::{limits::MIB, report::Report};
use serde_json::{Value, json};

use super::{batches, event, members, start, status};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::steady::Steady;
use crate::tests::{Test, conditions::reported, plugin::plugin};
use crate::workload::Caller;

/// The results of these batches fill the query cache of a pod with 4 GiB.
const BATCHES: u32 = 900;
/// Less than that pod then uses, and just above the least to which it can shrink in place.
const SHRUNK_MIB: u64 = 320;

/// The test.
pub const TEST: Test = Test {
    name: "resize",
    description: "memory grows in place, a pod shrunk below its page cache restarts itself, and workers follow the CPU limit",
    run: |fixture| Box::pin(run(fixture)),
};

/// A lower limit for full caches.
pub const SHRINK: Test = Test {
    name: "memory-shrinks",
    description: "pods with full caches go from 4 GiB to 320 MiB under load, without a restart or a failed call",
    run: |fixture| Box::pin(shrink(fixture)),
};

/// A limit that no node can give.
pub const OVERSIZED: Test = Test {
    name: "too-much-memory",
    description: "pods keep running when the spec asks for more memory than their nodes have, as plan predicts; after a smaller resize the StatefulSet counts all as updated",
    run: |fixture| Box::pin(oversized(fixture)),
};

pub(super) fn memory(mib: u64) -> Value {
    let memory = json!({"memory": format!("{mib}Mi")});
    json!({"requests": memory, "limits": memory})
}

pub(super) fn sized_for(mib: u64) -> impl Fn(&Report) -> bool {
    move |report| {
        let (footprint, limit) = (&report.footprint, Some(mib * MIB));
        footprint.limit_bytes == limit && footprint.plan.map(|plan| plan.limit_bytes) == limit
    }
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = start(&flower, json!({"resources": memory(512)})).await?;
    let pods = flower.incarnations().await?;

    flower.change(json!({"resources": memory(1_024)})).await?;
    members(&flower, "the caches grow", 3, sized_for(1_024)).await?;
    event(&flower, "PodResized").await?;
    flower.ready().await?;

    let (leader, _) = flower.wait_leader().await?;
    let patch = json!({"spec": {"containers": [{"name": "flower", "resources": memory(250)}]}});
    let target = ["-n", &fixture.namespace, "patch", "pod", &leader];
    let change = ["--subresource=resize", "-p", &patch.to_string()];
    fixture
        .cluster
        .kubectl(&[&target[..], &change].concat())
        .await?;
    members(&flower, "the caches shrink", 1, sized_for(250)).await?;
    ensure!(
        flower.wait_leader().await?.0 != leader,
        "{leader} kept its leadership"
    );
    ensure!(
        flower.incarnations().await? == pods,
        "a container was restarted"
    );
    let recommended = status(&flower, "/recommendedMemory").await?;

    let mut smaller = memory(640);
    (smaller["requests"]["cpu"], smaller["limits"]["cpu"]) = (json!("50m"), json!(8));
    flower.change(json!({"resources": smaller})).await?;
    members(&flower, "five workers run in 640 MiB", 3, |report| {
        sized_for(640)(report) && report.capacity.as_ref().is_some_and(|now| now.workers == 5)
    })
    .await?;
    flower.ready().await?;
    Ok(format!(
        "recommended {recommended}; {}",
        load.finish().await?
    ))
}

/// Fills the leader's page cache and query cache, and returns its resident MiB.
async fn fill_caches(flower: &Flower) -> Result<u64> {
    let caller = Caller::of_leader(flower).await?;
    for n in 0..BATCHES {
        let args = json!({ "n": n });
        (caller.query_with_retries("bulkRows", "fresh", &args)).await?;
    }
    let (_, report) = flower.wait_leader().await?;
    let resident = report.footprint.resident_bytes.unwrap_or(0) / MIB;
    ensure!(resident > SHRUNK_MIB, "the leader uses only {resident} MiB");
    Ok(resident)
}

async fn shrink(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"resources": memory(4_096), "storage": {"size": "3Gi"}});
    let load = start(&flower, spec).await?;
    batches(&flower, "fill", BATCHES).await?;
    let before = fill_caches(&flower).await?;
    let (pods, steady) = (flower.incarnations().await?, Steady::start(&flower).await?);
    let terms = flower.wait_leader().await?.1.term;

    flower
        .change(json!({"resources": memory(SHRUNK_MIB)}))
        .await?;
    members(&flower, "the caches shrink", 3, sized_for(SHRUNK_MIB)).await?;
    flower.ready().await?;
    batches(&flower, "thin", 100).await?;
    ensure!(
        flower.incarnations().await? == pods,
        "a container was restarted"
    );
    let (_, report) = flower.wait_leader().await?;
    ensure!(report.term == terms, "the leader was restarted or replaced");
    let after = report.footprint.resident_bytes.unwrap_or(0) / MIB;
    let calls = steady.finish().await?;
    Ok(format!(
        "{before} MiB resident became {after}; {calls}; {}",
        load.finish().await?
    ))
}

async fn oversized(fixture: Fixture) -> Result<String> {
    for (name, replicas, why) in [("single", 1, "the only replica"), ("db", 3, "its volume")] {
        let flower = Flower::new(&fixture, name);
        flower.apply(json!({"replicas": replicas})).await?;
        flower.ready().await?;
        let pods = flower.incarnations().await?;
        let spec = json!({"resources": memory(8 << 20)});
        ensure_plan_refuses(&flower, &spec).await?;
        flower.change(spec).await?;
        reported(&flower, "Stalled", "ResizeBlocked", why).await?;
        flower.change(json!({"resources": memory(640)})).await?;
        members(&flower, "the caches grow", replicas, sized_for(640)).await?;
        flower.ready().await?;
        wait_for("all pods count as updated", || async {
            let status = fixture.get("StatefulSet", &flower.set()).await?["status"].take();
            ensure!(status["updatedReplicas"] == replicas, "{status}");
            Ok(())
        })
        .await?;
        ensure!(flower.incarnations().await? == pods, "a pod restarted");
    }
    Ok("no pod restarted, and 3 of 3 count as updated".to_owned())
}

async fn ensure_plan_refuses(flower: &Flower, spec: &Value) -> Result<()> {
    let object = json!({
        "apiVersion": "flowerdb.dev/v1alpha1", "kind": "FlowerCluster",
        "metadata": {"name": flower.name}, "spec": spec,
    });
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("db.json"), object.to_string())?;
    let shown = plugin(&flower.fixture, folder.path(), "plan -f db.json").await;
    let is_refusal = |error: &anyhow::Error| format!("{error:#}").contains("Refused: pod");
    ensure!(shown.as_ref().is_err_and(is_refusal), "{shown:?}");
    Ok(())
}
