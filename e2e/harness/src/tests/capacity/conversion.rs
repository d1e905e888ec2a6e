//! `spec.storage.format` converts the state files by rolling restart.

use anyhow::Result;
use flower_api::{capacity::StorageFormat, report::Report};
use serde_json::json;

use super::{batches, members, start};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::steady::Steady;
use crate::tests::Test;

/// The test.
pub const TEST: Test = Test {
    name: "conversion",
    description: "a cluster with plain state files converts them to the dense format and back, and no call fails",
    run: |fixture| Box::pin(run(fixture)),
};

fn has(format: StorageFormat) -> impl Fn(&Report) -> bool {
    move |report| {
        report
            .resources
            .is_some_and(|now| now.storage_format == Some(format))
    }
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let storage = |format| json!({"storage": {"format": format}});
    let load = start(&flower, storage(StorageFormat::Plain)).await?;
    batches(&flower, "fill", 20).await?;
    members(&flower, "the files are plain", 3, has(StorageFormat::Plain)).await?;
    let steady = Steady::start(&flower).await?;
    for format in [StorageFormat::Dense, StorageFormat::Plain] {
        flower.change(storage(format)).await?;
        members(&flower, "the files are converted", 3, has(format)).await?;
        flower.ready().await?;
        steady.wait_for_calls().await?;
    }
    Ok(format!(
        "{}; {}",
        steady.finish().await?,
        load.finish().await?
    ))
}
