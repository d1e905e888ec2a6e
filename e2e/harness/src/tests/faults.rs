//! Faults that a cluster must survive unaided, each under a checked load: simultaneous kills, crash
//! loops, paused processes, a slow disk, killed operators and an API server outage.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kube::ResourceExt;
use kube::api::ListParams;
use nix::sys::signal::Signal;
use serde_json::json;

use super::Test;
use super::loaded::{Load, leader_signalled};
use super::operator_killed::rolled_out;
use super::refusals::pod_restarts;
use crate::cluster::{Cluster, Fixture};
use crate::deploy::{OPERATOR, OPERATOR_NAMESPACE};
use crate::flower::Flower;
use crate::kube::{apiserver, controllers};
use crate::process::{kill_all, stop};
use crate::progress::{note, wait_for};
use crate::run::run as command;

/// A majority is killed at once.
pub const TWO_KILLED: Test = Test {
    name: "two-killed",
    description: "two of three pods are killed at once, three times; no acknowledged write is lost, and the membership is unchanged",
    run: |fixture| Box::pin(killed(fixture, 2)),
};

/// All members are killed at once.
pub const ALL_KILLED: Test = Test {
    name: "all-killed",
    description: "all pods are killed at once, three times; no acknowledged write is lost, and the membership is unchanged",
    run: |fixture| Box::pin(killed(fixture, 3)),
};

/// Processes are killed repeatedly, soon after they start.
pub const RESTART_LOOPS: Test = Test {
    name: "restart-loops",
    description: "a follower and then the leader crash-loop until the kubelet backs off; calls continue, and the membership is unchanged",
    run: |fixture| Box::pin(restart_loops(fixture)),
};

/// A leader is paused, and resumes unaware of the elapsed time.
pub const LEADER_STOPPED: Test = Test {
    name: "leader-stopped",
    description: "the leader is paused for longer than its lease; another member leads, with no lost write or stale read",
    run: |fixture| Box::pin(leader_stopped(fixture)),
};

/// Disks that stall.
pub const SLOW_DISK: Test = Test {
    name: "slow-disk",
    description: "a follower's volume and then the leader's are frozen for most of every half second; writes continue, and no member is removed",
    run: |fixture| Box::pin(slow_disk(fixture)),
};

/// The operator's replicas are killed in turn.
pub const OPERATORS: Test = Test {
    name: "operators-killed",
    description: "three operators are killed in turn while a cluster grows and shrinks; it converges on the spec",
    run: |fixture| Box::pin(operators(fixture)),
};

/// Clusters keep serving without the API server.
pub const API_GONE: Test = Test {
    name: "api-server-gone",
    description: "the API server is down for ten minutes and a leader is killed; writes and failover continue, and no pod is touched afterwards",
    run: |fixture| Box::pin(api_gone(fixture)),
};

/// Kills of a pod that put the kubelet into its restart backoff.
const LOOPS: usize = 3;
/// Time under load between two faults.
const FAULT_INTERVAL: Duration = Duration::from_secs(5);
/// Duration of the API server outage.
const API_OUTAGE: Duration = Duration::from_secs(600);
/// A volume stalls by being repeatedly frozen and thawed.
const FROZEN: Duration = Duration::from_millis(400);
const THAWED: Duration = Duration::from_millis(100);
const STALLS: usize = 60;

async fn started(fixture: &Fixture, clients: u32) -> Result<(Flower, Load)> {
    let flower = Flower::new(fixture, "db");
    let load = Load::start(&flower, clients).await?;
    load.wait_for_writes().await?;
    Ok((flower, load))
}

async fn members(flower: &Flower) -> Result<Vec<String>> {
    let mut members = Vec::new();
    for ordinal in 0..3 {
        let pod = flower.pod(ordinal);
        let member = wait_for("all pods respond", || flower.member(&pod));
        members.push(member.await?.to_string());
    }
    Ok(members)
}

async fn same_members(flower: &Flower, before: &[String]) -> Result<()> {
    let after = members(flower).await?;
    ensure!(
        before == after,
        "the members were {before:?} and are {after:?}"
    );
    Ok(())
}

async fn killed(fixture: Fixture, how_many: usize) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 16).await?;
    let before = members(&flower).await?;
    for round in 0..3 {
        // The status may predate the last kills.
        wait_for("all pods respond", || async {
            let responding = flower.reports().await?.len();
            ensure!(responding == 3, "only {responding} pods respond");
            Ok(())
        })
        .await?;
        tokio::time::sleep(FAULT_INTERVAL).await;
        let (leader, _) = flower.wait_leader().await?;
        // The leader is always among them.
        let mut pods: Vec<String> = (0..3).map(|ordinal| flower.pod(ordinal)).collect();
        pods.sort_by_key(|pod| *pod != leader);
        let victims = &pods[..how_many];
        let kills = victims.iter().map(|pod| flower.kill(pod));
        for killed in futures::future::join_all(kills).await {
            killed?;
        }
        flower.ready().await?;
        note(&format!("round {round}: {victims:?} killed, and back"));
    }
    tokio::time::sleep(FAULT_INTERVAL).await;
    same_members(&flower, &before).await?;
    let verdict = load.finish().await?;
    Ok(format!(
        "{how_many} killed at once, three times; the same members; {verdict}"
    ))
}

async fn restart_loops(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 16).await?;
    let before = members(&flower).await?;
    let (leader, _) = flower.wait_leader().await?;
    let mut pods = (0..3).map(|ordinal| flower.pod(ordinal));
    let follower = pods.find(|pod| *pod != leader).context("no follower")?;
    for pod in [&follower, &leader] {
        for _ in 0..LOOPS {
            crash_until_backoff(&flower, pod).await?;
        }
        flower.ready().await?;
        note(&format!("{pod} crashed in a loop, and is back"));
    }
    same_members(&flower, &before).await?;
    let verdict = load.finish().await?;
    Ok(format!(
        "{follower}, then {leader}, in a loop of {LOOPS} crashes and more; the same members; {verdict}"
    ))
}

/// Keeps killing a pod's processes until the kubelet backs off.
async fn crash_until_backoff(flower: &Flower, pod: &str) -> Result<()> {
    wait_for("CrashLoopBackOff", || async {
        // There may be none between two starts.
        let killed = flower.kill(pod).await.unwrap_or_default();
        let object = flower.fixture.get("Pod", pod).await?;
        let state = &object["status"]["containerStatuses"][0]["state"];
        ensure!(
            killed.is_empty() && state["waiting"]["reason"] == "CrashLoopBackOff",
            "{pod} is {state}"
        );
        Ok(())
    })
    .await?;
    wait_for("the pod has restarted", || async {
        let runs = flower.processes(pod).await?;
        ensure!(!runs.is_empty(), "{pod} has no process yet");
        Ok(())
    })
    .await
}

async fn leader_stopped(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 16).await?;
    let before = members(&flower).await?;
    tokio::time::sleep(FAULT_INTERVAL).await;
    leader_signalled(&flower, Signal::SIGSTOP).await?;
    flower.ready().await?;
    tokio::time::sleep(FAULT_INTERVAL).await;
    same_members(&flower, &before).await?;
    load.finish().await
}

async fn slow_disk(fixture: Fixture) -> Result<String> {
    let (flower, load) = started(&fixture, 8).await?;
    let before = members(&flower).await?;
    let (leader, _) = flower.wait_leader().await?;
    let follower = (0..3)
        .map(|ordinal| flower.pod(ordinal))
        .find(|pod| *pod != leader)
        .context("no follower")?;
    for pod in [&follower, &leader] {
        let folder = flower.volume_folder(pod).await?;
        let first_revision = load.revision().await?;
        for _ in 0..STALLS {
            stall(&folder).await?;
        }
        let now = load.revision().await?;
        ensure!(
            now > first_revision,
            "no write while the volume of {pod} stalled"
        );
        note(&format!(
            "{pod} stalled: {} revisions meanwhile",
            now - first_revision
        ));
    }
    flower.ready().await?;
    same_members(&flower, &before).await?;
    load.finish().await
}

/// Briefly freezes a file system, which blocks its writes.
async fn stall(folder: &Path) -> Result<()> {
    let folder = folder.display().to_string();
    command("fsfreeze", &["--freeze", &folder]).await?;
    tokio::time::sleep(FROZEN).await;
    command("fsfreeze", &["--unfreeze", &folder]).await?;
    tokio::time::sleep(THAWED).await;
    Ok(())
}

async fn operators(fixture: Fixture) -> Result<String> {
    let cluster = &fixture.cluster;
    let before = scaled(cluster, "3").await;
    let result = match before {
        Ok(()) => killed_in_turn(&fixture).await,
        Err(error) => Err(error),
    };
    scaled(cluster, "2").await?;
    result
}

async fn killed_in_turn(fixture: &Fixture) -> Result<String> {
    let (flower, load) = started(fixture, 4).await?;
    let mut killed = 0;
    for replicas in [5, 3] {
        flower.change(json!({"replicas": replicas})).await?;
        for name in operator_pods(&fixture.cluster).await? {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let (namespace, now) = (OPERATOR_NAMESPACE, ["--force", "--grace-period=0"]);
            let args = ["-n", namespace, "delete", "pod", &name, now[0], now[1]];
            fixture.cluster.kubectl(&args).await?;
            killed += 1;
        }
        flower.ready().await?;
        let (_, report) = flower.wait_leader().await?;
        let voters = report
            .configuration
            .map_or(0, |known| known.voters.concat().len());
        ensure!(voters == replicas, "{voters} voters of {replicas}");
    }
    let verdict = load.finish().await?;
    Ok(format!(
        "{killed} operators killed in turn; 3, 5, 3 voters; {verdict}"
    ))
}

/// Scales the operator, and waits for its Deployment.
pub async fn scaled(cluster: &Cluster, replicas: &str) -> Result<()> {
    let deployment = format!("deployment/{OPERATOR}");
    let count = format!("--replicas={replicas}");
    let scale = ["-n", OPERATOR_NAMESPACE, "scale", &deployment, &count];
    cluster.kubectl(&scale).await?;
    rolled_out(cluster).await
}

async fn operator_pods(cluster: &Cluster) -> Result<Vec<String>> {
    let pods = cluster.api(OPERATOR_NAMESPACE, "Pod");
    let pods = pods.list(&ListParams::default()).await?;
    let live = pods
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let ours = live.map(ResourceExt::name_any);
    Ok(ours.filter(|name| name.starts_with(OPERATOR)).collect())
}

async fn api_gone(fixture: Fixture) -> Result<String> {
    let (flower, load) = started(&fixture, 4).await?;
    let paths = &fixture.cluster.paths;
    let before = pod_restarts(&flower).await?;
    let (leader, _) = flower.wait_leader().await?;
    // Look these up now, while the API server is available.
    let leads = flower.processes(&leader).await?;
    stop(paths, "kube-apiserver").await?;
    let without = async {
        let steps = API_OUTAGE.as_secs() / 20;
        for step in 0..steps {
            if step == steps / 2 {
                kill_all(&leads, &leader).await?;
            }
            tokio::time::sleep(Duration::from_secs(20)).await;
            load.wait_for_writes().await?;
        }
        Ok(())
    };
    let without: Result<()> = without.await;
    apiserver::up(paths).await?;
    apiserver::ready(paths).await?;
    // They may have exited during the outage.
    controllers::up(paths).await?;
    without?;
    operator_returns(&fixture.cluster).await?;
    flower.ready().await?;
    load.wait_for_writes().await?;
    // The kubelet restarted the killed leader on its own.
    let expected = before.into_iter().map(|(pod, uid, restarts)| {
        let more = u64::from(pod == leader);
        let restarts = restarts.as_u64().unwrap_or(0) + more;
        (pod, uid, json!(restarts))
    });
    let expected: Vec<_> = expected.collect();
    // The kubelet reports that once it has reconnected.
    wait_for("no pod was touched", || async {
        let after = pod_restarts(&flower).await?;
        ensure!(
            expected == after,
            "the pods were to be {expected:?} and are {after:?}"
        );
        Ok(())
    })
    .await?;
    let verdict = load.finish().await?;
    Ok(format!(
        "{} without the API server, {leader} killed meanwhile; no pod was touched; {verdict}",
        crate::progress::seconds(API_OUTAGE)
    ))
}

/// Waits until the operator renews its Lease. It reaches the API server through kube-proxy, which
/// can back off for minutes after an outage.
async fn operator_returns(cluster: &Cluster) -> Result<()> {
    let leases = cluster.api(OPERATOR_NAMESPACE, "Lease");
    let before = leases.get(OPERATOR).await?.resource_version();
    wait_for("the operator is back", || async {
        let now = leases.get(OPERATOR).await?.resource_version();
        ensure!(now != before, "its Lease is unchanged");
        Ok(())
    })
    .await
}
