//! Repairs while new pods cannot start, and while changes wait for approval.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    Test,
    admission::limit_pods,
    conditions::reported,
    damaged_file::{MARKER, flip},
    volume_lost::purged,
};
use crate::{
    cluster::{Fixture, condition},
    flower::{Flower, LEDGER},
    kube::containerd::PAUSE_IMAGE,
    progress::{step, wait_for},
    workload::Caller,
};

/// The `careful-repairs` test.
pub const TEST: Test = Test {
    name: "careful-repairs",
    description: "a damaged member stays while pods are rejected; a failing sidecar ends availability and goes without approval; a lost pod gets an unapproved template only if it cannot start",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let (work, _) = purged(&flower, &format!("{LEDGER}\n// {MARKER}\n")).await?;
    step("a damaged member", damaged(&flower)).await?;
    let history = work.finish().await?;

    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old"}});
    fixture.apply(&secret).await?;
    let pod = json!({
        "sidecars": [{"name": "agent", "image": PAUSE_IMAGE}],
        "volumes": [{"name": "extra", "secret": {"secretName": "old"}}],
        "volumeMounts": [{"name": "extra", "mountPath": "/mnt/extra"}],
    });
    flower.change(json!({"pod": pod})).await?;
    flower.ready().await?;
    flower
        .change(json!({"maintenance": {"requireApproval": true}}))
        .await?;
    step("a failing sidecar", failing_sidecar(&flower)).await?;
    step("lost pods", lost_pods(&flower)).await?;
    history.verify(&Caller::of(&flower).await?).await?;
    Ok(format!("{} mutations, none lost", history.acknowledged()))
}

async fn damaged(flower: &Flower) -> Result<()> {
    limit_pods(&flower.fixture, 0).await?;
    let (victim, _) = flower.leader().await?;
    let member = flower.member(&victim).await?;
    flip(&flower.volume_folder(&victim).await?)?;
    flower.kill(&victim).await?;
    flower
        .shows("/plan/message", "until its replacement can start")
        .await?;
    flower.shows("/groups/0/voters", "3").await?;
    flower.fixture.delete("ResourceQuota", "pods").await?;
    flower.replaced(&victim, member).await?;
    flower.ready().await.map(drop)
}

async fn failing_sidecar(flower: &Flower) -> Result<()> {
    wait_for("the cluster is unavailable", || async {
        flower.kill_sidecars().await?;
        let object = flower.object().await?;
        let available = condition(&object, "Available");
        ensure!(
            available.is_some_and(|found| found["reason"] == "NoReadyPods"),
            "{available:?}"
        );
        Ok(())
    })
    .await?;
    flower.change(json!({"pod": {"sidecars": null}})).await?;
    wait_for("no pod has the sidecar", || async {
        flower.kill_sidecars().await?;
        let pods = flower.pods().await?;
        ensure!(
            pods.iter()
                .all(|pod| pod["spec"]["initContainers"].is_null()),
            "one has"
        );
        Ok(())
    })
    .await?;
    flower.ready().await.map(drop)
}

async fn lost_pods(flower: &Flower) -> Result<()> {
    let pod = json!({"labels": {"team": "shop"}, "volumes": null, "volumeMounts": null});
    flower.change(json!({"pod": pod})).await?;
    flower
        .shows("/plan/message", "restarts wait for approval")
        .await?;
    lose_follower(flower, 0).await?;
    flower.fixture.delete("Secret", "old").await?;
    reported(flower, "ReferencesResolved", "SecretMissing", "Secret old").await?;
    lose_follower(flower, 1).await
}

/// Deletes a pod, and checks how many have the new template once it is back.
async fn lose_follower(flower: &Flower, expected: usize) -> Result<()> {
    let name = flower.follower().await?;
    let old = flower.fixture.get("Pod", &name).await?;
    flower.fixture.delete("Pod", &name).await?;
    wait_for("the pod is back", || async {
        let new = flower.fixture.get("Pod", &name).await?;
        ensure!(
            new["metadata"]["uid"] != old["metadata"]["uid"],
            "it is stopping"
        );
        crate::cluster::ensure_condition(&new, "Ready")
    })
    .await?;
    flower.ready().await?;
    let is_new = |pod: &&Value| pod["metadata"]["labels"]["team"] == "shop";
    let found = flower.pods().await?.iter().filter(is_new).count();
    ensure!(
        found == expected,
        "{found} pods have the unapproved template"
    );
    Ok(())
}
