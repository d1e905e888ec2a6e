//! Groups are removed and added again while their tenants are written to.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    Test, backup,
    loaded::{Load, ledger},
    operator_killed,
    tenants::{add_row, declare, reaches},
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{step, wait_for};
use crate::s3::S3;
use crate::tenant;

/// The `shrinks` test.
pub const SHRINKS: Test = Test {
    name: "shrinks",
    description: "lowering spec.groups holds for a pinned tenant, then empties and removes the group under load; it returns with kept and with new volumes, and is backed up",
    run: |fixture| Box::pin(shrinks(fixture)),
};

/// The `autoscaling` test.
pub const AUTOSCALING: Test = Test {
    name: "autoscaling",
    description: "autoscaling adds a group for growing tenants, removes it again and resizes memory under load, each with an event, and never writes the spec",
    run: |fixture| Box::pin(autoscaling(fixture)),
};

async fn shrinks(fixture: Fixture) -> Result<String> {
    let (flower, server) = (Flower::new(&fixture, "db"), S3::s3s().await?);
    let spec = json!({
        "groups": 2, "backup": {"store": server.store(&fixture).await?},
        "volumeClaims": {"whenDeleted": "Retain"},
    });
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let pods = flower.incarnations().await?;
    let tenants = [
        tenant::start(&flower, "free", 1).await?,
        tenant::start(&flower, "pinned", 1).await?,
    ];
    declare(&flower, "pinned", json!({"group": 1})).await?;
    reaches(&flower, "pinned", "AsDesired").await?;

    flower.change(json!({"groups": 1})).await?;
    flower
        .shows("/plan/message", "FlowerPartition pinned names group 1")
        .await?;
    declare(&flower, "pinned", json!({})).await?;
    operator_killed::kill(&fixture.cluster).await?;
    step("removal with kept claims", has(&flower, 1, 6)).await?;
    for (policy, claims) in [("Delete", 3), ("Retain", 6)] {
        flower
            .change(json!({"groups": 2, "volumeClaims": {"whenDeleted": policy}}))
            .await?;
        step("group 1 returns", has(&flower, 2, 6)).await?;
        tenant::relocate(&flower, "free", 1).await?;
        flower.shows("/conditions", "\"Archived\"").await?;
        let name = policy.to_lowercase();
        backup::request(&flower, &name).await?;
        backup::reaches(&fixture, &name, &["Completed"]).await?;
        flower.change(json!({"groups": 1})).await?;
        step("removal", has(&flower, 1, claims)).await?;
    }
    ensure!(
        flower.incarnations().await? == pods,
        "a pod of group 0 was restarted"
    );
    let mut writes = 0;
    for work in tenants {
        work.wait_for_writes().await?;
        writes += work.finish().await?.acknowledged();
    }
    Ok(format!(
        "{writes} writes of two tenants stored exactly once across three removals; in partition _: {}",
        load.finish().await?
    ))
}

async fn autoscaling(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let groups =
        json!({"max": 2, "targetVolumePercent": 1, "scaleUpSeconds": 60, "scaleDownSeconds": 60});
    let spec = json!({
        "replicas": 1, "rebalancing": {"cooldownSeconds": 60},
        "autoscaling": {"groups": groups, "memory": {"min": "640Mi", "max": "1Gi"}},
    });
    let load = Load::extended(&flower, 2, spec, ledger()).await?;
    let generation = flower.object().await?["metadata"]["generation"].take();
    let mut tenants = Vec::new();
    for name in ["a", "b"] {
        tenants.push(tenant::start(&flower, name, 0).await?);
        for seq in 0..35 {
            ensure!(add_row(&flower, name, seq).await?.status == 200);
        }
    }
    step("a group is added", has(&flower, 2, 2)).await?;
    step("a tenant moves", flower.shows("/groups/1/partitions", "1")).await?;
    ensure!(
        flower.object().await?["metadata"]["generation"] == generation,
        "the spec was changed"
    );
    let change =
        json!({"autoscaling": {"groups": {"targetVolumePercent": 30}, "memory": {"min": "768Mi"}}});
    flower.change(change).await?;
    step("the group is removed", has(&flower, 1, 1)).await?;
    let pod = fixture.get("Pod", &flower.pod(0)).await?;
    let limit = &pod["spec"]["containers"][0]["resources"]["limits"]["memory"];
    ensure!(limit == "768Mi", "the memory limit is {limit}");
    let events = fixture.list("Event", "").await?;
    let notes = events.iter().filter(|one| one["reason"] == "Autoscaled");
    let notes = Vec::from_iter(notes.filter_map(|one| one["message"].as_str())).join("; ");
    for change in [
        "from 1 to 2, because",
        "from 2 to 1, because",
        "from 640Mi to 768Mi, because",
    ] {
        ensure!(notes.contains(change), "{notes}");
    }
    let mut writes = 0;
    for work in tenants {
        work.wait_for_writes().await?;
        writes += work.finish().await?.acknowledged();
    }
    Ok(format!(
        "{notes}; {writes} writes of two tenants stored exactly once; in partition _: {}",
        load.finish().await?
    ))
}

/// Waits until the cluster is ready with this many groups and claims.
pub async fn has(flower: &Flower, groups: usize, claims: usize) -> Result<()> {
    let labels = format!("flowerdb.dev/cluster={}", flower.name);
    wait_for(&format!("{groups} groups and {claims} claims"), || async {
        let (fixture, mut found) = (&flower.fixture, Vec::new());
        for kind in [
            "StatefulSet",
            "PodDisruptionBudget",
            "PersistentVolumeClaim",
        ] {
            found.push(fixture.list(kind, &labels).await?.len());
        }
        let plan = flower.object().await?["status"]["plan"].take();
        ensure!(
            found == [groups, groups, claims] && plan.is_null(),
            "{found:?}, {plan}"
        );
        Ok(())
    })
    .await?;
    flower.ready().await.map(drop)
}
