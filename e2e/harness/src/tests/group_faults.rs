//! A tenant of group 1 keeps writing while the cluster around it changes and fails.

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{Test, plugin::plugin};
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::paths::root;
use crate::progress::{step, wait_for};
use crate::tenant;
use crate::workload::Workload;

/// The test.
pub const TEST: Test = Test {
    name: "group-faults",
    description: "a tenant writes through a rejected deployment, leader spreading, an outage of group 0 and a scale-down",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"groups": 2})).await?;
    flower.ready().await?;
    let work = tenant::start(&flower, "acme", 1).await?;
    step("rejected deployment", rejected_deployment(&flower)).await?;
    step("leader spreading", spreading(&flower)).await?;
    step("group 0 down", outage(&flower, &work)).await?;
    flower.change(json!({"replicas": 1})).await?;
    step("scale-down", flower.ready()).await?;
    work.wait_for_writes().await?;
    Ok(format!(
        "{} writes stored exactly once",
        work.finish().await?.acknowledged()
    ))
}

/// Only the tenant has rows, and they lack the new column.
async fn rejected_deployment(flower: &Flower) -> Result<()> {
    flower
        .bundle(&LEDGER.replacen("client: t.int(),", "client: t.int(), added: t.int(),", 1))
        .await?;
    flower.shows("/conditions", "PartitionsRejected").await?;
    flower.shows("/conditions", "partition 'acme'").await?;
    flower
        .change(json!({"app": {"allowPartial": true}}))
        .await?;
    flower.shows("/conditions", "PartitionsFailed").await?;
    flower.shows("/groups/1/failedPartitions", "1").await?;
    flower.bundle(LEDGER).await?;
    flower.ready().await.map(drop)
}

/// Puts both leaders on one node, and waits for the operator to separate them.
async fn spreading(flower: &Flower) -> Result<()> {
    let fixture = &flower.fixture;
    let host = |pod: &Value| pod["spec"]["nodeName"].clone();
    let second = fixture.get("Pod", "db-g1-0").await?;
    let first = flower
        .pods()
        .await?
        .into_iter()
        .find(|pod| host(pod) == host(&second))
        .context("the groups share no node")?;
    let first = first["metadata"]["name"].as_str().context("no name")?;
    for pod in [first, "db-g1-0"] {
        plugin(fixture, &root(), &format!("promote db {pod}")).await?;
    }
    flower
        .shows("/leaders", &format!("{first},db-g1-0"))
        .await?;
    let release = json!({"metadata": {"annotations": {"flowerdb.dev/keep-leader": null}}});
    fixture.merge("Pod", "db-g1-0", &release).await?;
    wait_for("the leaders are on different nodes", || async {
        let hosts: Vec<Value> = fixture
            .list("Pod", "flowerdb.dev/role=leader")
            .await?
            .iter()
            .map(host)
            .collect();
        ensure!(
            hosts.len() == 2 && hosts[0] != hosts[1],
            "they are on {hosts:?}"
        );
        Ok(())
    })
    .await
}

async fn outage(flower: &Flower, work: &Workload) -> Result<()> {
    for ordinal in 0..3 {
        flower.signal(&flower.pod(ordinal), Signal::SIGSTOP).await?;
    }
    flower.shows("/conditions", "group 0: no leader").await?;
    work.wait_for_writes().await?;
    for ordinal in 0..3 {
        flower.signal(&flower.pod(ordinal), Signal::SIGCONT).await?;
    }
    flower.ready().await.map(drop)
}
