//! Kills the leader under 16 writers and checks that every acknowledged mutation is stored exactly once.

use std::time::Duration;

use anyhow::{Result, ensure};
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
/// Kills that must interrupt calls, and the number of attempts allowed.
const KILLS: usize = 2;
const ATTEMPTS: usize = 10;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;

    let work = Workload::start(&flower, 16, Duration::from_millis(40)).await?;
    work.wait_for_writes().await?;
    let mut in_flight = Vec::new();
    // A kill can land while every writer pauses. It proves nothing then, so it does not count.
    while in_flight.iter().filter(|calls| **calls > 0).count() < KILLS {
        ensure!(
            in_flight.len() < ATTEMPTS,
            "fewer than {KILLS} kills interrupted a call; calls in flight: {in_flight:?}"
        );
        let (leader, before) = flower.wait_leader().await?;
        flower.kill(&leader).await?;
        in_flight.push(work.in_flight());
        wait_for("another term has a leader", || async {
            let (_, now) = flower.leader().await?;
            ensure!(now.term > before.term, "the term is still {}", now.term);
            Ok(())
        })
        .await?;
        work.wait_for_writes().await?;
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
