//! Derived values on a cluster: a follower is replaced while they propagate, and two leaders are
//! killed during a backfill. All replicas must then have the same state, and the independent
//! reference evaluator must agree with every stored cell.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::report::BuildInfo;
use serde_json::{Value, json};
use tokio::process::Command;

use super::Test;
use super::volume_lost::purged;
use crate::cluster::{Fixture, ensure_condition};
use crate::flower::{BOARD, Flower};
use crate::paths::{root, target};
use crate::progress::{Ended, wait_for};
use crate::run::output;
use crate::workload::{Caller, Workload};

/// The `derived-replaced` test.
pub const REPLACED: Test = Test {
    name: "derived-replaced",
    description: "a follower is replaced while derived values propagate; checksums and recomputed cells match",
    run: |fixture| Box::pin(replaced(fixture)),
};

/// The `derived-built` test.
pub const BUILT: Test = Test {
    name: "derived-built",
    description: "the backfill of a changed derived value survives two killed leaders; recomputed cells match",
    run: |fixture| Box::pin(built(fixture)),
};

async fn replaced(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let (work, _) = purged(&flower, BOARD).await?;
    let (leader, _) = flower.leader().await?;
    let mut pods = (0..3).map(|ordinal| flower.pod(ordinal));
    let victim = pods.find(|pod| *pod != leader).context("no follower")?;
    let lost = flower.lose_volume(&victim).await?;
    let newcomer = flower.replaced(&victim, lost).await?;
    flower.ready().await?;
    ensure!(
        newcomer.images_received == 1,
        "{} images were received",
        newcomer.images_received
    );
    let history = work.finish().await?;
    let agreed = agreed(&flower).await?;
    Ok(format!(
        "{victim} replaced by one snapshot under {} mutations, none lost; {agreed}",
        history.acknowledged()
    ))
}

/// The clients that exist before the backfill, and the entries of each. The backfill takes most of
/// a minute, and one client's entries fit in a batch.
const CLIENTS: std::ops::Range<u64> = 10..42;
const ROWS: u64 = 500;
/// The cost of computing each entry's value, which makes the backfill slow enough to interrupt.
const STEPS: u64 = 40_000;

async fn built(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply_app(BOARD, json!({"replicas": 3})).await?;
    flower.ready().await?;
    let caller = Caller::of(&flower).await?;
    for from in (1..=ROWS).step_by(250) {
        for client in CLIENTS {
            let args = json!({"client": client, "from": from, "count": 250});
            let key = format!("fill-{client}-{from}");
            wait_for("rows to build over", || async {
                let response = caller.mutate("fill", &key, &args).await?;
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
    }
    let work = Workload::start(&flower, 3, Duration::from_millis(20)).await?;
    work.wait_for_writes().await?;
    flower
        .bundle(
            &BOARD
                .replace("const FACTOR = 1;", "const FACTOR = 2;")
                .replace("const STEPS = 0;", &format!("const STEPS = {STEPS};")),
        )
        .await?;
    let first = building(&flower, None).await?;
    let (leader, _) = flower.leader().await?;
    flower.kill(&leader).await?;
    // Kill its successor too, once all three respond and the backfill has advanced.
    let second = building(&flower, Some(first.done)).await?;
    let (successor, _) = flower.wait_leader().await?;
    flower.kill(&successor).await?;
    wait_for("the new code is active", || async {
        let object = flower.object().await?;
        ensure_condition(&object, "AppDeployed")?;
        let board = caller.query("board", "fresh", &json!({})).await?;
        doubled(&board)
    })
    .await?;
    flower.ready().await?;
    let history = work.finish().await?;
    let agreed = agreed(&flower).await?;
    Ok(format!(
        "{leader} killed at '{first}', {successor} at '{second}', the build went on; {} mutations \
         meanwhile, none lost; {agreed}",
        history.acknowledged()
    ))
}

/// Waits until all three replicas respond and the leader reports a backfill beyond `done`.
async fn building(flower: &Flower, done: Option<u64>) -> Result<BuildInfo> {
    wait_for("a build under way", || async {
        let reports = flower.reports().await?;
        ensure!(reports.len() == 3, "{} pods respond", reports.len());
        let (_, report) = flower.leader().await?;
        let deployment = report.deployment.context("no deployment")?;
        if done.is_some() && deployment.build.is_none() {
            let why = "the build ended before its next leader was killed";
            return Err(Ended(why.into()).into());
        }
        let build = deployment.build.context("no build yet")?;
        ensure!(build.done > done.unwrap_or(0), "{build}");
        Ok(build)
    })
    .await
}

/// Checks that each sum is twice the sum of the entries' numbers.
fn doubled(board: &Value) -> Result<()> {
    for row in board.as_array().context("the board is no list")? {
        let count = row["count"].as_i64().context("no count")?;
        ensure!(row["sum"] == count * (count + 1), "not yet: {row}");
    }
    Ok(())
}

/// Checks that all replicas have equal checksums, and that the reference evaluator agrees with an
/// export.
pub(super) async fn agreed(flower: &Flower) -> Result<String> {
    let checksum = wait_for("equal states", || async {
        let reports = flower.reports().await?;
        ensure!(reports.len() == 3, "{} pods respond", reports.len());
        let states: BTreeSet<_> = reports
            .values()
            .map(|report| (report.positions.applied, report.state_checksum.clone()))
            .collect();
        ensure!(states.len() == 1, "{states:?}");
        Ok(states)
    })
    .await?;
    ensure!(!checksum.is_empty(), "no checksum");
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("export.ndjson");
    export(flower, &file).await?;
    let mut check = Command::new("node");
    check
        .arg(root().join("node/sdk/reference/check.mjs"))
        .arg(&file);
    let printed = output(check, None).await?;
    let printed = printed.trim();
    ensure!(
        !printed.starts_with("0 cells"),
        "nothing was compared: {printed}"
    );
    Ok(format!("equal states; the reference: {printed}"))
}

async fn export(flower: &Flower, file: &Path) -> Result<()> {
    let (leader, _) = flower.leader().await?;
    let url = crate::flower::admin_endpoint(&flower.fixture.get("Pod", &leader).await?)?.0;
    let trust = flower.trust().await.context("the cluster has no CA")?;
    let ca_file = file.with_extension("crt");
    std::fs::write(&ca_file, trust.ca_bundle)?;
    let mut command = Command::new(target().join("debug/flower"));
    command
        .args(["export", "--cells", "--admin-url", &url])
        .arg(file)
        .env("FLOWER_CA_FILE", ca_file)
        .env("FLOWER_TLS_SERVER_NAME", trust.server_name)
        .env("FLOWER_ADMIN_TOKEN", flower.token("admin").await?);
    output(command, None).await.map(drop)
}
