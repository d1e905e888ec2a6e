//! The disk forecast is compared with a run that fills the volume.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{start, status};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::tests::Test;
use crate::workload::Caller;

/// The test.
pub const TEST: Test = Test {
    name: "forecast",
    in_ci: false,
    description: "the forecast predicts within 20 % how many more writes fit, and expansion ends the outage",
    run: |fixture| Box::pin(run(fixture)),
};

const PACE: Duration = Duration::from_millis(200);
/// Batches written before the forecast is read.
const WARM_UP: usize = 200;
/// More batches than the volume can hold.
const MAX_BATCHES: usize = 2_000;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let storage = json!({"storageClassName": "flower-expandable"});
    let load = start(&flower, json!({"replicas": 1, "storage": storage})).await?;
    load.wait_for_writes().await?;
    let caller = Caller::of(&flower).await?;
    let mut pace = tokio::time::interval(PACE);
    let mut written: Vec<Instant> = Vec::new();
    let mut predicted = 0.0;
    for n in 0..MAX_BATCHES {
        pace.tick().await;
        if n == WARM_UP {
            let capacity = flower.leader().await?.1.capacity;
            let forecast = capacity
                .and_then(|now| now.forecast)
                .context("no forecast")?;
            // Converted to batches, so that the check does not depend on this machine's speed.
            let recent = written
                .iter()
                .filter(|at| at.elapsed().as_secs() < forecast.measured_seconds);
            let rate = recent.count() as f64 / forecast.measured_seconds as f64;
            predicted = rate * forecast.seconds_until_full.context("not filling up")? as f64;
        }
        let response = caller
            .mutate("fill", &format!("batch-{n}"), &json!({"n": n}))
            .await?;
        if response.body["code"] == "storage-full" {
            break;
        }
        ensure!(response.status == 200, "{}", response.body);
        written.push(Instant::now());
    }
    let actual = written.len().saturating_sub(WARM_UP) as f64;
    let result = format!("forecast {predicted:.0} more batches, {actual} fitted");
    ensure!((0.8..=1.2).contains(&(predicted / actual)), "{result}");
    status(&flower, "/daysUntilFull").await?;
    flower.change(json!({"storage": {"size": "600Mi"}})).await?;
    load.wait_for_writes().await?;
    Ok(format!("{result}; {}", load.finish().await?))
}
