//! Mistakes in a spec are reported, stop no pod, and are undone by correcting them.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Test, conditions::reported, metrics};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;

/// The test.
pub const TEST: Test = Test {
    name: "misconfigured",
    description: "at 250Mi: an unknown class, a mistyped backup claim, 20Ti corrected to 500Mi, a pod resized too far and autoGrow without expansion",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let resources = json!({"limits": {"memory": "250Mi"}});
    flower
        .apply(json!({"resources": resources, "storage": {"storageClassName": "typo"}}))
        .await?;
    reported(
        &flower,
        "ReferencesResolved",
        "StorageClassMissing",
        "StorageClass typo",
    )
    .await?;
    flower
        .change(json!({"storage": {"storageClassName": "flower-expandable"}}))
        .await?;
    flower.ready().await?;
    let pods = flower.incarnations().await?;

    let store = json!({"url": "file:///db", "claimName": "typo"});
    flower.change(json!({"backup": {"store": store}})).await?;
    reported(&flower, "Progressing", "ReferenceMissing", "claim typo").await?;
    let alert = format!(
        r#"ALERTS{{alertname="FlowerMisconfigured", reason="ClaimMissing", namespace="{}"}}"#,
        fixture.namespace
    );
    wait_for("the alert is active", || async {
        let found = metrics::query("query", &[("query", &alert)]).await?;
        ensure!(found["result"][0].is_object(), "it is not");
        Ok(())
    })
    .await?;
    flower.change(json!({"backup": null})).await?;

    for (size, request) in [
        ("20Ti", "20Ti"),
        ("500Mi", "500Mi"),
        ("20Ti", "20Ti"),
        ("500Mi", "501Mi"),
    ] {
        flower.change(json!({"storage": {"size": size}})).await?;
        requests(&flower, request).await?;
        if size != "20Ti" {
            flower.ready().await?;
        }
    }
    ensure!(flower.incarnations().await? == pods, "a pod was restarted");

    resized_too_far(&flower).await?;

    let rigid = Flower::new(&fixture, "rigid");
    rigid
        .apply(json!({"replicas": 1, "storage": {"autoGrow": {"maxSize": "1Gi"}}}))
        .await?;
    reported(
        &rigid,
        "VolumesExpandable",
        "ExpansionUnsupported",
        "flower-local",
    )
    .await?;
    Ok("each mistake was named, and no running pod was restarted".to_owned())
}

async fn resized_too_far(flower: &Flower) -> Result<()> {
    let fixture = &flower.fixture;
    let memory = json!({"memory": "200Mi"});
    let patch = json!({"spec": {"containers": [{"name": "flower", "resources": {"requests": memory, "limits": memory}}]}});
    let pod = flower.pod(1);
    let resize = [
        "-n",
        &fixture.namespace,
        "patch",
        "pod",
        &pod,
        "--subresource=resize",
        "-p",
        &patch.to_string(),
    ];
    fixture.cluster.kubectl(&resize).await?;
    reported(flower, "MemoryAtRisk", "MemoryLimitTooLow", &pod).await
}

/// Waits until every claim requests `size`, and the StatefulSet has been recreated for the edit.
async fn requests(flower: &Flower, size: &str) -> Result<()> {
    wait_for(&format!("the claims request {size}"), || async {
        for claim in flower.fixture.list("PersistentVolumeClaim", "").await? {
            let request = &claim["spec"]["resources"]["requests"]["storage"];
            ensure!(request == size, "one requests {request}");
        }
        let set = flower.fixture.get("StatefulSet", &flower.set()).await?;
        let template = &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"];
        ensure!(
            template["storage"] == flower.object().await?["spec"]["storage"]["size"],
            "the template has {template}"
        );
        Ok(())
    })
    .await
}
