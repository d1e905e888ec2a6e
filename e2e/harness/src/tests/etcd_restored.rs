//! Kubernetes' etcd is restored from an older copy, and the operator must not act on the stale
//! spec. This rolls back the whole cluster, so the test runs last.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::{Fixture, ensure_condition};
use crate::flower::Flower;
use crate::kube::{apiserver, controllers, coredns, etcd, kubelet, proxy};
use crate::net::Node;
use crate::paths::Paths;
use crate::process::stop;
use crate::progress::wait_for;
use crate::run::run as command;
use crate::workload::{Caller, Workload};

/// The `etcd-restored` test.
pub const TEST: Test = Test {
    name: "etcd-restored",
    description: "restoring etcd to before a scale-up reports StaleSpec, removes no member and loses no write; a newer spec is applied",
    run: |fixture| Box::pin(run(fixture)),
};

/// Long enough for a faulty operator to act.
const WATCHED: Duration = Duration::from_secs(60);

async fn run(fixture: Fixture) -> Result<String> {
    let paths = &fixture.cluster.paths;
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    copied(paths).await?;
    flower.change(json!({"replicas": 5})).await?;
    flower.ready().await?;
    let (_, grown) = flower.wait_leader().await?;
    let grown = grown.configuration.context("no configuration")?.members;
    ensure!(grown.len() == 5, "{} members", grown.len());
    let work = Workload::start(&flower, 2, Duration::from_millis(20)).await?;
    work.wait_for_writes().await?;
    let history = work.finish().await?;

    restored(paths).await?;
    wait_for("StaleSpec", || async {
        ensure_condition(&flower.object().await?, "StaleSpec")
    })
    .await?;
    let later = Flower::new(&fixture, "later");
    later.apply(json!({"replicas": 1, "paused": true})).await?;
    later.shows("/plan/hold", "Paused").await?;
    // The kubelets stop the pods that the restored API does not know. The group tolerates that.
    tokio::time::sleep(WATCHED).await;
    let (_, report) = flower.wait_leader().await?;
    let now = report.configuration.context("no configuration")?.members;
    ensure!(now == grown, "the members were {grown:?} and are {now:?}");
    ensure_condition(&flower.object().await?, "StaleSpec")?;
    history.verify(&Caller::of(&flower).await?).await?;

    // Follow the condition's advice: update the current spec until its generation has caught up.
    for round in 0..2 {
        let annotations = json!({"e2e.flowerdb.dev/restored": round.to_string()});
        let change = json!({"pod": {"annotations": annotations}, "replicas": 5});
        flower.change(change).await?;
    }
    flower.ready().await?;
    let (_, report) = flower.wait_leader().await?;
    let voters = report
        .configuration
        .map_or(0, |known| known.voters.concat().len());
    ensure!(voters == 5, "{voters} voters");
    history.verify(&Caller::of(&flower).await?).await?;
    Ok(format!(
        "StaleSpec, the same {} members after {}; five voters again by a newer spec; all {} mutations of before are there",
        grown.len(),
        crate::progress::seconds(WATCHED),
        history.acknowledged()
    ))
}

const COPY: &str = "etcd-copy";

/// Copies etcd's data while it is stopped.
async fn copied(paths: &Paths) -> Result<()> {
    down(paths).await?;
    let result = replace(&paths.dir("etcd")?, &paths.state().join(COPY)).await;
    up(paths).await?;
    result
}

/// Replaces etcd's data with the copy.
async fn restored(paths: &Paths) -> Result<()> {
    down(paths).await?;
    // A running kubelet would miss every pod that is created before the revisions have caught up.
    for node in Node::ALL {
        stop(paths, &format!("kubelet-{}", node.name())).await?;
    }
    let result = replace(&paths.state().join(COPY), &paths.dir("etcd")?).await;
    up(paths).await?;
    for node in Node::ALL {
        kubelet::up(paths, node).await?;
    }
    kubelet::ready(paths).await?;
    result
}

async fn replace(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    command(
        "cp",
        &["-a", &from.display().to_string(), &to.display().to_string()],
    )
    .await
    .map(drop)
}

/// Stops etcd and the components that cache API state.
async fn down(paths: &Paths) -> Result<()> {
    for program in [
        "coredns",
        "kube-proxy",
        "kube-controller-manager",
        "kube-scheduler",
        "kube-apiserver",
        "etcd",
    ] {
        stop(paths, program).await?;
    }
    Ok(())
}

async fn up(paths: &Paths) -> Result<()> {
    etcd::up(paths).await?;
    apiserver::up(paths).await?;
    apiserver::ready(paths).await?;
    controllers::up(paths).await?;
    // Otherwise it would keep watching from a revision that the copy has not reached, and Services,
    // including the API server's, would have no endpoints.
    proxy::up(paths).await?;
    coredns::up(paths).await?;
    coredns::ready(paths).await
}
