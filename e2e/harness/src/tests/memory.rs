//! Uniform reads of incompressible rows that total four times the memory limit. The node stays
//! below its limit, restarts, and sends and receives a snapshot.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{note, wait_for};
use crate::workload::Caller;

/// The `larger-than-memory` test.
pub const TEST: Test = Test {
    name: "larger-than-memory",
    description: "with data of four times the memory limit, a pod serves, restarts, and sends and receives a snapshot within that limit",
    run: |fixture| Box::pin(run(fixture)),
};

const LIMIT_MIB: u64 = 288;
/// Bytes of one row's text.
const ROW: usize = 64 << 10;
const WRITERS: usize = 8;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let memory = json!({"memory": format!("{LIMIT_MIB}Mi")});
    let spec = json!({
        "replicas": 3,
        "resources": {"requests": memory, "limits": memory},
        "storage": {"size": "4Gi"},
    });
    flower.apply(spec).await?;
    flower.ready().await?;
    let rows = usize::try_from((4 * LIMIT_MIB) << 20)? / ROW;
    fill(&flower, rows).await?;
    note(&format!("{rows} rows of {ROW} bytes are written"));

    read_scattered(&flower, rows).await?;
    let after_reads = peak_rss(&flower).await?;

    let victim = flower.follower().await?;
    let restarts = flower.restarts(&victim).await?;
    flower.kill(&victim).await?;
    wait_for("the pod responds again", || async {
        let now = flower.restarts(&victim).await?;
        ensure!(now > restarts, "it was restarted {now} times");
        flower.member(&victim).await.map(drop)
    })
    .await?;
    flower.ready().await?;
    let lost = flower.lose_volume(&victim).await?;
    flower.replaced(&victim, lost).await?;
    flower.ready().await?;
    let after_image = peak_rss(&flower).await?;
    for pod in flower.pods().await? {
        let last = &pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["reason"];
        ensure!(
            last != "OOMKilled",
            "{} was killed for its memory",
            pod["metadata"]["name"]
        );
    }
    Ok(format!(
        "{} MiB of rows under a limit of {LIMIT_MIB} MiB; resident set at most {after_reads} MiB after reads, {after_image} MiB after a snapshot",
        (rows * ROW) >> 20
    ))
}

/// Reads rows in an order that is scattered over the file.
async fn read_scattered(flower: &Flower, rows: usize) -> Result<()> {
    let caller = Caller::of(flower).await?;
    for step in 0..2_000_usize {
        // The stride is coprime to the row count.
        let seq = 1 + step * 7_919 % (rows / WRITERS);
        let client = step % WRITERS;
        let args = json!({"client": client, "after": seq - 1, "limit": 1});
        let read = caller.query_with_retries("page", "local", &args).await?;
        ensure!(
            read[0]["seq"] == seq,
            "row {client}/{seq} reads as {}",
            read[0]["seq"]
        );
    }
    Ok(())
}

/// Writes incompressible rows.
async fn fill(flower: &Flower, rows: usize) -> Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    for client in 0..WRITERS {
        let caller = Caller::of(flower).await?;
        tasks.spawn(async move {
            for seq in 1..=rows / WRITERS {
                let args = json!({"client": client, "seq": seq, "note": noise(ROW)});
                let key = uuid::Uuid::now_v7().to_string();
                wait_for("a row is written", || async {
                    let response = caller.mutate("add", &key, &args).await?;
                    ensure!(
                        response.status == 200,
                        "{}: {}",
                        response.status,
                        response.body
                    );
                    Ok(())
                })
                .await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(done) = tasks.join_next().await {
        done??;
    }
    Ok(())
}

/// Random text of a length.
fn noise(length: usize) -> String {
    let mut text = String::with_capacity(length + 32);
    while text.len() < length {
        text.push_str(&uuid::Uuid::new_v4().simple().to_string());
    }
    text
}

/// The largest resident set of the nodes in MiB; all must be below the limit.
async fn peak_rss(flower: &Flower) -> Result<u64> {
    let reports = flower.reports().await?;
    ensure!(reports.len() == 3, "only {} pods respond", reports.len());
    let most = reports
        .values()
        .filter_map(|report| report.footprint.resident_bytes)
        .max()
        .context("no resident set")?
        >> 20;
    ensure!(most < LIMIT_MIB, "a resident set of {most} MiB");
    Ok(most)
}
