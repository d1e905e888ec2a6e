//! One manifest installs a cluster and recovers it from two total losses.

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    Test,
    backup::{reaches, request},
    conditions::reported,
    metrics,
};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::step;
use crate::s3::S3;
use crate::workload::Caller;

/// The test.
pub const TEST: Test = Test {
    name: "auto-restore",
    description: "by default, a cluster with backups holds while the store is down, starts empty, and restores the newest generation after each deletion of the namespace, which the operator does not report as a lost quorum",
    run: |fixture| Box::pin(run(fixture)),
};

const ROWS: u64 = 20;

async fn run(mut fixture: Fixture) -> Result<String> {
    let began = Instant::now();
    let mut server = S3::s3s().await?;
    server.stop().await?;
    let mut previous: Option<String> = None;
    for generation in 0..3 {
        let flower = Flower::new(&fixture, "db");
        let backup = json!({"store": server.store(&fixture).await?});
        flower.apply(json!({"backup": backup})).await?;
        if generation == 0 {
            reported(&flower, "Progressing", "SourceUnknown", "cannot be listed").await?;
            server.start().await?;
        }
        let object = step("installing", flower.ready()).await?;
        let restore = &object["status"]["restore"];
        ensure!(
            restore["source"].as_str() == previous.as_deref(),
            "restored {restore}"
        );
        ensure!(
            previous.is_none() || restore["groups"][0]["revision"].as_u64() > Some(ROWS),
            "restored {restore}"
        );
        let caller = Caller::of(&flower).await?;
        for client in 0..generation {
            let rows = caller
                .query_with_retries("page", "fresh", &json!({"client": client, "after": 0}))
                .await?;
            ensure!(
                rows.as_array().map(Vec::len) == Some(ROWS as usize),
                "generation {client} left {rows}"
            );
        }
        if generation < 2 {
            write(&flower, generation).await?;
            previous = Some(flower.shows("/clusterId", "").await?);
            fixture = step(
                "deleting the namespace",
                Fixture::open(&fixture.cluster, &fixture.namespace),
            )
            .await?;
        }
    }
    // The operator's half of FlowerNoLeader, which needs 30 seconds. The members' half does fire
    // while a restore waits for its source to stop, unless stale samples of the old leader hide it.
    let lost = format!(
        r#"count_over_time((flower_operator_group_quorum_margin{{namespace="{}"}} < 0)[{}s:5s]) >= 6"#,
        fixture.namespace,
        began.elapsed().as_secs()
    );
    let found = metrics::query("query", &[("query", &lost)]).await?;
    ensure!(
        found["result"][0].is_null(),
        "the operator reported a lost quorum: {found}"
    );
    Ok(format!(
        "{} rows of two generations survived two losses",
        2 * ROWS
    ))
}

/// Writes rows and waits until they are in the store.
async fn write(flower: &Flower, client: u32) -> Result<()> {
    let caller = Caller::of_leader(flower).await?;
    for seq in 1..=ROWS {
        let args = json!({"client": client, "seq": seq, "note": "kept"});
        let response = caller
            .mutate("add", &format!("{client}-{seq}"), &args)
            .await?;
        ensure!(response.status == 200, "{}", response.body);
    }
    request(flower, "last").await?;
    reaches(&flower.fixture, "last", &["Completed"]).await
}
