//! A permanently lost quorum is recovered from one survivor with `flower recover`: once with the
//! other volumes deleted, and once with nodes that fail and return with their old data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::ids::MemberId;
use nix::sys::signal::Signal;
use serde_json::json;

use super::Test;
use super::drained::node_of;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::failure;
use crate::progress::{note, wait_for};
use crate::workload::{Caller, History, Workload};

/// Two members' volumes are deleted.
pub const VOLUMES: Test = Test {
    name: "recover-volumes",
    description: "two of three volumes are deleted: the operator holds, then the cluster is recovered with all of the survivor's data and grows again",
    run: |fixture| Box::pin(volumes(fixture)),
};

/// Two members' nodes fail, and return after the recovery.
pub const NODES: Test = Test {
    name: "recover-nodes",
    description: "two of three nodes fail and return after a recovery; the old members stay out, and new ones replace them",
    run: |fixture| Box::pin(nodes(fixture)),
};

/// Creates a cluster and writes to it.
async fn written(fixture: &Fixture) -> Result<(Flower, History)> {
    let flower = Flower::new(fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    work.wait_for_writes().await?;
    let history = work.finish().await?;
    // Wait for full replication, so that the survivor has every acknowledged write.
    wait_for("the members are even", || async {
        let reports = flower.reports().await?;
        let applied: Vec<u64> = reports.values().map(|one| one.positions.applied).collect();
        ensure!(
            applied.len() == 3 && applied.iter().all(|at| *at == applied[0]),
            "{applied:?}"
        );
        Ok(())
    })
    .await?;
    Ok((flower, history))
}

/// Runs `flower` in a pod, and returns its output whether or not it succeeds.
async fn flower_in(flower: &Flower, pod: &str, args: &[&str]) -> Result<String> {
    let namespace = flower.fixture.namespace.as_str();
    let exec = ["-n", namespace, "exec", pod, "--", "/usr/bin/flower"];
    flower
        .fixture
        .cluster
        .kubectl(&[&exec, args].concat())
        .await
}

/// Recovers the group from a pod, as the runbook says.
async fn recover(flower: &Flower, pod: &str) -> Result<MemberId> {
    let survivor = flower.member(pod).await?;
    let index = wait_for("a recovery is offered", || async {
        let printed = flower_in(flower, pod, &["recover"]).await?;
        let flag = "--accept-loss-after ";
        let (_, index) = printed.rsplit_once(flag).with_context(|| printed.clone())?;
        Ok(index.trim().to_owned())
    })
    .await?;
    note(&format!("{pod}: recovered behind entry {index}"));
    let accepted = flower_in(flower, pod, &["recover", "--accept-loss-after", &index]).await?;
    ensure!(accepted.contains("accepted"), "{accepted}");
    wait_for("the survivor leads", || async {
        let (now, report) = flower.leader().await?;
        let number = report.recovery.map_or(0, |recovery| recovery.number);
        ensure!(
            now == pod && number == 1,
            "{now} leads after {number} recoveries"
        );
        Ok(())
    })
    .await?;
    Ok(survivor)
}

/// Waits until the group is complete again, with the survivor as its only old member.
async fn wait_until_complete(flower: &Flower, survivor: MemberId, lost: &[MemberId]) -> Result<()> {
    flower.ready().await?;
    wait_for("three voters", || async {
        let (_, report) = flower.leader().await?;
        let known = report.configuration.context("no configuration")?;
        let voters = known.voters.concat();
        ensure!(voters.len() == 3, "{voters:?}");
        ensure!(
            voters.contains(&survivor),
            "{survivor} is not among {voters:?}"
        );
        ensure!(
            !lost.iter().any(|id| voters.contains(id)),
            "{lost:?} vote again"
        );
        Ok(())
    })
    .await
}

async fn volumes(fixture: Fixture) -> Result<String> {
    let (flower, before) = written(&fixture).await?;
    let mut lost = Vec::new();
    for ordinal in [0, 1] {
        lost.push(flower.member(&flower.pod(ordinal)).await?);
    }
    // Pause both first. If one outlived the other, the operator could remove the first from the
    // group, and the quorum would never be lost.
    for ordinal in [0, 1] {
        flower.signal(&flower.pod(ordinal), Signal::SIGSTOP).await?;
    }
    for ordinal in [0, 1] {
        let pod = flower.pod(ordinal);
        let claim = flower.claim_of(&pod).await?;
        fixture.delete("PersistentVolumeClaim", &claim).await?;
        let args = [
            "-n",
            &fixture.namespace,
            "delete",
            "pod",
            &pod,
            "--force",
            "--grace-period=0",
        ];
        fixture.cluster.kubectl(&args).await?;
    }
    let survivor = flower.pod(2);
    // The operator must not recover the group on its own.
    wait_for("the operator holds", || async {
        let object = flower.object().await?;
        let hold = &object["status"]["plan"]["hold"];
        ensure!(hold == "NoLeader", "the hold is {hold}");
        Ok(())
    })
    .await?;
    let stays = recover(&flower, &survivor).await?;
    wait_until_complete(&flower, stays, &lost).await?;
    before.verify(&Caller::of(&flower).await?).await?;
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    work.wait_for_writes().await?;
    Ok(format!(
        "{lost:?} lost, {stays} recovered, all {} mutations there, three voters again",
        before.acknowledged()
    ))
}

async fn nodes(fixture: Fixture) -> Result<String> {
    let (flower, before) = written(&fixture).await?;
    let paths = &fixture.cluster.paths;
    let (mut lost, mut failed) = (Vec::new(), Vec::new());
    for ordinal in [0, 1] {
        let pod = flower.pod(ordinal);
        lost.push(flower.member(&pod).await?);
        failed.push(failure::named(&node_of(&fixture, &pod).await?)?);
    }
    let survivor = flower.pod(2);
    let on = node_of(&fixture, &survivor).await?;
    ensure!(
        failed.iter().all(|node| node.name() != on),
        "the pods share {on}"
    );
    for node in &failed {
        failure::fail(paths, *node).await?;
    }
    let recovered = recover(&flower, &survivor).await;
    // Restore the nodes even after a failure, because the next test needs them.
    for node in &failed {
        failure::back(paths, *node).await?;
    }
    let stays = recovered?;
    wait_until_complete(&flower, stays, &lost).await?;
    before.verify(&Caller::of(&flower).await?).await?;
    Ok(format!(
        "{lost:?} came back and take no part; {stays} recovered, all {} mutations there, three voters again",
        before.acknowledged()
    ))
}
