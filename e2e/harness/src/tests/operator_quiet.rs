//! An idle operator writes only its Lease. Under steady database writes, it updates a status at
//! most once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::Test;
use crate::audit;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::workload::Workload;

/// The `operator-quiet` test.
pub const TEST: Test = Test {
    name: "operator-quiet",
    description: "an idle operator writes only its Lease for 60 s; under load it writes the status at most once a minute",
    run: |fixture| Box::pin(run(fixture)),
};

/// Time for the operator to finish its writes for a new cluster.
const SETTLED: Duration = Duration::from_secs(150);
/// Observation time in each state.
const WATCHED: Duration = Duration::from_secs(60);

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    // The last events are written shortly after Ready. The footprint is written once more, by the
    // first reconciliation that finds it a minute old.
    tokio::time::sleep(SETTLED).await;
    let from = Timestamp::now();
    tokio::time::sleep(WATCHED).await;
    let idle = writes(&fixture, from).await?;
    ensure!(
        idle.is_empty(),
        "writes while nothing was to be done: {idle:?}"
    );

    let work = Workload::start(&flower, 4, Duration::from_millis(20)).await?;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let from = Timestamp::now();
    tokio::time::sleep(WATCHED).await;
    let busy = writes(&fixture, from).await?;
    let history = work.finish().await?;
    let count: usize = busy.values().sum();
    ensure!(
        count <= 1,
        "writes in a minute of steady mutations: {busy:?}"
    );
    Ok(format!(
        "no write but the Lease in {} s; {count} status writes in a minute of {} mutations",
        WATCHED.as_secs(),
        history.acknowledged()
    ))
}

/// The operator's writes on this test's cluster since a time, without those of its Lease.
async fn writes(fixture: &Fixture, from: Timestamp) -> Result<BTreeMap<String, usize>> {
    let mut found = BTreeMap::new();
    for event in audit::requests(&fixture.cluster, from).await? {
        let verb = event["verb"].as_str().unwrap_or_default();
        let object = &event["objectRef"];
        let here = object["namespace"] == fixture.namespace.as_str();
        if here && !["get", "list", "watch"].contains(&verb) {
            *found
                .entry(format!(
                    "{verb} {} {}",
                    object["resource"], object["subresource"]
                ))
                .or_default() += 1;
        }
    }
    Ok(found)
}
