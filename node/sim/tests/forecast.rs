//! The disk forecast, compared with a steady workload that fills the volume.

use std::time::Duration;

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::Deploy,
    limits::{self, MIB},
    wire::code,
};
use flower_load::target::AttemptResult;
use flower_sim::{
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    simulation::{Shape, Simulation},
};
use flower_store::{Disk, FileName, SimDisk};
use serde_json::json;

const HOST: &str = "a";
const PACE: Duration = Duration::from_millis(500);
/// The forecast may be off by this fraction of the remaining time.
const TOLERANCE: f64 = 0.1;
/// It may also be off by this many seconds, because usage is sampled and the state grows in steps.
const LAG_SECONDS: f64 = 4.0;

/// A batch holds about 150 kB.
const APP: &str = r#"
import { mutation, t, table } from "@flower/sdk";
table("bulk", { text: t.text() });
const noise = () => Math.random().toString(36).slice(2, 12).padEnd(10, "x");
export const fill = mutation({}, (tx) => {
  const text = Array.from({ length: 250 }, noise).join("");
  for (let i = 0; i < 100; i++) tx.bulk.insert({ text: text.slice(i * 10, i * 10 + 1500) });
});
"#;

/// The volume and the forecast before a batch.
#[derive(Debug)]
struct Observation {
    seconds_until_full: Option<u64>,
    log_bytes: u64,
    state_bytes: u64,
}

/// Writes batches until one is rejected for lack of space.
async fn fill(cluster: Cluster, disk: SimDisk) -> Vec<Observation> {
    let hosts = [HOST.to_owned()];
    cluster.form(&hosts).await;
    let deploy = Deploy {
        fence: preconditions(&cluster.leader(&hosts).await.1),
        source: APP.into(),
        managed_by: None,
    };
    requests::Deploy
        .send(cluster.admin(), &endpoint(HOST), &deploy)
        .await
        .unwrap();
    let mut pace = tokio::time::interval(PACE);
    let mut observations = Vec::new();
    loop {
        pace.tick().await;
        let capacity = cluster.report(HOST, |_| true).await.capacity.unwrap();
        observations.push(Observation {
            seconds_until_full: capacity.forecast.map(|one| one.seconds_until_full.unwrap()),
            log_bytes: disk.allocated(FileName::Log).unwrap(),
            state_bytes: disk.allocated(FileName::State).unwrap(),
        });
        let key = format!("batch-{}", observations.len());
        match cluster.mutate(HOST, "fill", &key, &json!({})).await {
            AttemptResult::Result { .. } => {}
            AttemptResult::Problem(problem) if problem.code == code::STORAGE_FULL => {
                return observations;
            }
            other => panic!("{key}: {other:?}"),
        }
    }
}

/// The log's file still grows when the first forecasts are made, which must not count as lasting
/// growth. Its later changes cannot be foreseen, and move the end by their own size.
#[test]
fn every_forecast_matches_the_time_until_writes_are_rejected() {
    let observations = entropy::with_seed(1, || {
        let mut sim = Simulation::new(&Shape {
            seed: 1,
            hosts: vec![HOST.into()],
            limits: NodeLimits {
                snapshot_after_log_bytes: 12 * MIB,
                checkpoint_bytes: limits::CHECKPOINT_BYTES,
                ..NodeLimits::default()
            },
            latency_ms: 1,
            disk_bytes: limits::RESERVE_BYTES.start() + 80 * MIB,
        });
        let disk = sim.places[HOST].disk.clone();
        sim.script(|name, audit| fill(Cluster::new(&name, &audit), disk))
    });
    let (end, earlier) = observations.split_last().unwrap();
    let seconds = |batches: usize| batches as f64 * PACE.as_secs_f64();
    let bytes_per_second = end.state_bytes as f64 / seconds(earlier.len());
    let mut forecasts = 0;
    for (batch, seen) in earlier.iter().enumerate() {
        let Some(forecast) = seen.seconds_until_full else {
            assert_eq!(forecasts, 0, "no forecast before batch {batch}");
            continue;
        };
        forecasts += 1;
        let log_change = end.log_bytes as f64 - seen.log_bytes as f64;
        let expected = seconds(earlier.len() - batch) + log_change / bytes_per_second;
        assert!(
            (forecast as f64 - expected).abs() <= TOLERANCE * expected + LAG_SECONDS,
            "before batch {batch}: {seen:?}, but {expected:.0} s were left; at the end: {end:?}"
        );
    }
    assert!(2 * forecasts > earlier.len(), "only {forecasts} forecasts");
}
