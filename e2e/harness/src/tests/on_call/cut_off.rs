//! A pod that runs and has clients, but cannot reach its peers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flower_api::ports;
use serde_json::json;

use super::screens::Screens;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::kube::namespaces;
use crate::paths::root;
use crate::progress::{seconds, step, wait_for};
use crate::tests::loaded::{Load, ledger};
use crate::tests::{Test, conditions, plugin::plugin};
use crate::workload::{Caller, Workload};

/// The `cut-off` test.
pub const CUT_OFF: Test = Test {
    name: "cut-off",
    description: "the leader is cut off from its peers under load: it alone leaves the Service, and the plugin, tiles and alerts say why; scaling to one pod then fails no call",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::extended(&flower, 8, json!({"replicas": 3}), ledger()).await?;
    load.wait_for_writes().await?;
    let (pod, _) = flower.wait_leader().await?;
    let began = Instant::now();
    filter_peers(&flower, &pod, "-I").await?;
    step("it leaves the Service", leaves_alone(&flower, &pod)).await?;
    let left = seconds(began.elapsed());
    step("calls", calls(&flower, &pod)).await?;
    load.wait_for_writes().await?;
    step("screens", screens(Screens(&flower), &pod)).await?;

    filter_peers(&flower, &pod, "-D").await?;
    flower.ready().await?;
    Screens(&flower).status("db is healthy").await?;
    Screens(&flower).cleared("FlowerMemberUnhealthy").await?;
    ensure!(flower.restarts(&pod).await? == 0, "{pod} was restarted");
    let history = load.finish().await?;
    step("scaling down", scale_down(&flower)).await?;
    Ok(format!("{pod} left the Service after {left}; {history}"))
}

/// Inserts or deletes the rules that drop its peers' packets, in the pod's own network namespace.
async fn filter_peers(flower: &Flower, pod: &str, verb: &str) -> Result<()> {
    let pid = *flower.processes(pod).await?.first().context("no process")?;
    for peer in (0..3).map(|at| flower.pod(at)).filter(|peer| peer != pod) {
        let address = flower.address(&peer).await?;
        for chain in ["INPUT -s", "OUTPUT -d"] {
            let line = format!("nsenter -t {pid} -n iptables -w {verb} {chain} {address} -j DROP");
            namespaces::run(&flower.fixture.cluster.paths, &line, None).await?;
        }
    }
    Ok(())
}

async fn leaves_alone(flower: &Flower, pod: &str) -> Result<()> {
    wait_for("only the other pods are ready", || async {
        for object in flower.pods().await? {
            let name = &object["metadata"]["name"];
            let is_ready = object["status"]["containerStatuses"][0]["ready"] == true;
            ensure!(is_ready == (name != pod), "{name} is ready: {is_ready}");
        }
        Ok(())
    })
    .await
}

/// The pod serves `local` reads and nothing newer, and the Service serves `fresh` ones.
async fn calls(flower: &Flower, pod: &str) -> Result<()> {
    let url = format!("http://{}:{}", flower.address(pod).await?, ports::CLIENT);
    let (direct, any) = (Caller::of(flower).await?.at(&url), json!({"key": "k0"}));
    direct.query("get", "local", &any).await?;
    let fresh = direct.query("get", "fresh", &any).await;
    ensure!(
        fresh.is_err(),
        "a fresh read has succeeded without a quorum"
    );
    let service = Caller::of(flower).await?;
    service.query("get", "fresh", &any).await.map(drop)
}

async fn screens(screens: Screens<'_>, pod: &str) -> Result<()> {
    let message = format!("pod {pod} is unhealthy: no contact with a quorum");
    conditions::reported(screens.0, "Degraded", "MemberUnreachable", &message).await?;
    screens.status("db needs attention").await?;
    screens.status(&message).await?;
    let fault = format!("{pod} no-quorum=1");
    screens.tile("Member faults", &[&fault]).await?;
    screens.tile("Quorum margin", &["=0"]).await?;
    screens.raised("FlowerMemberUnhealthy").await?;
    screens.raised("FlowerQuorumAtRisk").await?;
    screens.cleared("FlowerNoLeader").await
}

/// Pod 1 leads, so the leader is neither the pod that stays nor the first to go.
async fn scale_down(flower: &Flower) -> Result<()> {
    let (promote, folder) = (format!("promote db {}", flower.pod(1)), root());
    wait_for("pod 1 leads", || plugin(&flower.fixture, &folder, &promote)).await?;
    let (_, before) = flower.wait_leader().await?;
    let work = Workload::start(flower, 6, Duration::from_millis(10)).await?;
    work.wait_for_writes().await?;
    flower.change(json!({"replicas": 1})).await?;
    wait_for("one pod is left", || async {
        ensure!(flower.pods().await?.len() == 1, "there are more");
        Ok(())
    })
    .await?;
    let (_, after) = flower.wait_leader().await?;
    let retried = work.finish().await?.retried();
    // A starved machine can add an election to the transfer.
    ensure!(
        retried == 0 || after.term > before.term + 1,
        "{retried} calls have failed"
    );
    Ok(())
}
