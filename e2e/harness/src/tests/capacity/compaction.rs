//! Rolling compaction returns the space of deleted rows.

use anyhow::{Result, ensure};
use flower_api::limits::MIB;
use serde_json::json;

use super::{batches, event, members, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::steady::Steady;
use crate::tests::Test;

/// The test.
pub const TEST: Test = Test {
    name: "compaction",
    description: "after 90 % of the rows are deleted, every member compacts in turn and no call fails",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let storage = |enabled| json!({"storage": {"size": "1Gi", "compaction": {"enabled": enabled}}});
    let load = start(&flower, storage(false)).await?;
    batches(&flower, "fill", 200).await?;
    batches(&flower, "thin", 200).await?;
    let before = flower.wait_leader().await?.1.disk_bytes()[0] / MIB;
    let steady = Steady::start(&flower).await?;
    flower.change(storage(true)).await?;
    let compacted = members(&flower, "every member has compacted", 3, |report| {
        report
            .capacity
            .as_ref()
            .is_some_and(|now| now.compaction.last.is_some())
    })
    .await?;
    event(&flower, "Compacting").await?;
    flower.ready().await?;
    let calls = steady.finish().await?;
    let after: Vec<u64> = compacted
        .iter()
        .map(|report| report.disk_bytes()[0] / MIB)
        .collect();
    ensure!(
        after.iter().all(|after| after * 3 < before),
        "{before} MiB became {after:?}"
    );
    Ok(format!(
        "{before} MiB became {after:?}; {calls}; {}",
        load.finish().await?
    ))
}
