//! A full volume shows in the status, and expansion ends the outage. The forecast's accuracy is
//! tested on virtual time, in `node/sim/tests/forecast.rs`.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::json;
use tokio::time::MissedTickBehavior;

use super::{start, status};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::tests::Test;
use crate::workload::Caller;

/// The test.
pub const TEST: Test = Test {
    name: "forecast",
    description: "the status of a full volume has a forecast, and expansion ends the outage",
    run: |fixture| Box::pin(run(fixture)),
};

/// Nodes measure free space once a second, and a second's batches must fit in the reserve.
const PACE: Duration = Duration::from_millis(100);
/// More batches than the volume can hold.
const MAX_BATCHES: u32 = 2_000;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let storage = json!({"storageClassName": "flower-expandable"});
    let load = start(&flower, json!({"replicas": 1, "storage": storage})).await?;
    load.wait_for_writes().await?;
    let caller = Caller::of(&flower).await?;
    let written = fill(&caller).await?;
    status(&flower, "/daysUntilFull").await?;
    flower.change(json!({"storage": {"size": "600Mi"}})).await?;
    load.wait_for_writes().await?;
    Ok(format!(
        "{written} batches fitted; {}",
        load.finish().await?
    ))
}

/// Writes batches until the volume is full, and returns their number.
async fn fill(caller: &Caller) -> Result<u32> {
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for n in 0..MAX_BATCHES {
        pace.tick().await;
        let key = format!("batch-{n}");
        let fitted = wait_for("a batch is written or rejected", || async {
            let response = caller.mutate("fill", &key, &json!({"n": n})).await?;
            let full = response.body["code"] == "storage-full";
            ensure!(full || response.status == 200, "{}", response.body);
            Ok(!full)
        });
        if !fitted.await? {
            return Ok(n);
        }
    }
    bail!("the volume holds more than {MAX_BATCHES} batches")
}
