//! Kills the leader under 16 writers and checks that every acknowledged mutation is stored exactly once.

use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{seconds, wait_for};
use crate::workload::Workload;

/// The `leader-killed` test.
pub const TEST: Test = Test {
    name: "leader-killed",
    description: "the leader is killed twice under 16 writers; every acknowledged mutation is applied once, and retries are replayed",
    run: |fixture| Box::pin(run(fixture)),
};

/// Minimum numbers of mutations and replays.
const MUTATIONS: usize = 2_000;
const REPLAYS: usize = 50;
const KILLS: usize = 2;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;

    let work = Workload::start(&flower, 16, Duration::from_millis(40)).await?;
    work.wait_for_writes().await?;
    let mut in_flight = Vec::new();
    for _ in 0..KILLS {
        let (leader, before) = flower.wait_leader().await?;
        let restarts = wait_for("its pod is ready", || restarts_if_ready(&fixture, &leader));
        let restarts = restarts.await?;
        // A kill that lands while every writer pauses would prove nothing.
        flower.signal(&leader, Signal::SIGSTOP).await?;
        let calls = wait_for("calls wait for the leader", || async {
            let calls = work.in_flight();
            ensure!(calls > 0, "none is in flight");
            Ok(calls)
        });
        in_flight.push(calls.await?);
        flower.kill(&leader).await?;
        wait_for("another term has a leader", || async {
            let (_, now) = flower.leader().await?;
            ensure!(now.term > before.term, "the term is still {}", now.term);
            Ok(())
        })
        .await?;
        work.wait_for_writes().await?;
        // The cluster's own status may still date from before the kill.
        wait_for("the killed pod is back", || async {
            let now = restarts_if_ready(&fixture, &leader).await?;
            ensure!(now > restarts, "it has not restarted");
            Ok(())
        })
        .await?;
        flower.ready().await?;
    }
    wait_for("enough mutations", || async {
        let so_far = work.acknowledged().await;
        ensure!(so_far >= MUTATIONS, "{so_far} of {MUTATIONS}");
        Ok(())
    })
    .await?;
    let history = work.finish().await?;
    ensure!(
        history.replays >= REPLAYS,
        "only {} replays",
        history.replays
    );
    Ok(format!(
        "{} acknowledged, all there once; {} replays, {} calls needed more than one try; {in_flight:?} in flight at the kills; longest gap {}",
        history.acknowledged(),
        history.replays,
        history.retried(),
        seconds(history.longest_gap())
    ))
}

/// The number of restarts of a pod's node. Fails unless the kubelet reports it ready.
async fn restarts_if_ready(fixture: &Fixture, pod: &str) -> Result<u64> {
    let pod = fixture.get("Pod", pod).await?;
    let container = &pod["status"]["containerStatuses"][0];
    ensure!(container["ready"] == true, "it is not ready");
    Ok(container["restartCount"].as_u64().unwrap_or(0))
}
