//! The operator's chart is reinstalled, and a FlowerCluster is deleted and reapplied. Both adopt
//! their existing objects.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;

use super::Test;
use super::refusals::pod_restarts;
use super::scales::claims;
use crate::cluster::Fixture;
use crate::deploy::{self, OPERATOR, OPERATOR_NAMESPACE, helm};
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Workload;

/// The `adoption` test.
pub const TEST: Test = Test {
    name: "adoption",
    description: "reinstalling the operator's chart restarts no pod, and a recreated FlowerCluster adopts its volumes",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let spec = json!({"replicas": 3, "volumeClaims": {"whenDeleted": "Retain"}});
    flower.apply(spec.clone()).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    work.wait_for_writes().await?;
    let before = pod_restarts(&flower).await?;

    helm(
        &fixture.cluster.paths,
        &[
            "uninstall",
            OPERATOR,
            "--namespace",
            OPERATOR_NAMESPACE,
            "--wait",
        ],
    )
    .await?;
    flower.object().await?;
    work.wait_for_writes().await?;
    deploy::charts(&fixture.cluster.paths).await?;
    flower.ready().await?;
    let after = pod_restarts(&flower).await?;
    ensure!(
        before == after,
        "the pods were {before:?} and are {after:?}"
    );
    let history = work.finish().await?;

    let members = member_ids(&flower).await?;
    let volumes = claims(&fixture).await?;
    fixture.delete("FlowerCluster", &flower.name).await?;
    wait_for("the pods are gone", || async {
        let left = flower.pods().await?.len();
        ensure!(left == 0, "{left} are left");
        Ok(())
    })
    .await?;
    ensure!(
        claims(&fixture).await? == volumes,
        "the claims did not stay"
    );
    flower.apply(spec).await?;
    flower.ready().await?;
    ensure!(claims(&fixture).await? == volumes, "the claims are others");
    let again = member_ids(&flower).await?;
    ensure!(
        members == again,
        "the members were {members:?} and are {again:?}"
    );
    // Read everything back again, now from the adopted volumes.
    let rows = crate::workload::Caller::of(&flower).await?;
    let page = rows
        .query_with_retries("page", "fresh", &json!({"client": 0, "after": 0}))
        .await?;
    ensure!(
        page.as_array().is_some_and(|rows| !rows.is_empty()),
        "the rows are missing: {page}"
    );
    Ok(format!(
        "no restart by the operator's absence, {} mutations meanwhile; the same members {again:?}",
        history.acknowledged()
    ))
}

async fn member_ids(flower: &Flower) -> Result<Vec<String>> {
    wait_for("three members respond", || async {
        let reports = flower.reports().await?;
        let ids: Vec<_> = reports
            .values()
            .filter_map(|report| report.identity.member.map(|id| id.to_string()))
            .collect();
        ensure!(ids.len() == 3, "{ids:?}");
        Ok(ids)
    })
    .await
}
