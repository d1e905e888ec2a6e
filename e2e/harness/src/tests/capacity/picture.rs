//! Draws the README's picture: data outgrows memory, with a catch-up and a resize on the way.

use std::{
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{BULK, call_batches, members, resize};
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::paths::{root, target};
use crate::progress::{step, wait_for};
use crate::tests::{Test, dashboards, plugin::plugin};
use crate::workload::Caller;
use crate::{deploy, image::IMAGES};

/// The test. `FLOWER_E2E_NODE_DIR` names the folder of an optimized `flower`.
pub const TEST: Test = Test {
    name: "footprint-picture",
    description: "data grows to four times the memory limit, across a catch-up and a resize; `size` hears every member, and the footprint dashboard is drawn",
    run: |fixture| Box::pin(run(fixture)),
};

const IMAGE: &str = "localhost/flower:test-picture";
/// `nonce` defeats the query cache.
const READER: &str = r#"
import { mutation, query, t, table } from "@flower/sdk";
export const count = query({ args: { n: t.int(), nonce: t.int() } }, (db, { n }) => db.bulk.byN.range({ n }).all().length);
"#;
const BATCHES: u32 = 4_500;
const BATCHES_PER_SECOND: u32 = 20;
/// The mean age of a batch that is read.
const MEAN_AGE_BATCHES: f64 = 300.0;

async fn run(fixture: Fixture) -> Result<String> {
    let flower = start(&fixture).await?;
    let from = dashboards::now()?;
    let caller = Caller::of_leader(&flower).await?;
    let written = AtomicU32::new(0);
    let story = async { tokio::try_join!(grow(&flower, &written), disturb(&flower, &written)) };
    tokio::select! {
        () = read_recent(&caller, &written) => {}
        done = step("growth, a catch-up and a resize", story) => done.map(drop)?,
    }
    let range = from..dashboards::now()?;
    let shown = plugin(&fixture, &root(), "size db").await?;
    println!("{shown}");
    let size = wait_for("every member has an estimate", || async {
        let size = plugin(&fixture, &root(), "size db --output json").await?;
        let size: Value = serde_json::from_str(&size)?;
        ensure!(size["unavailable"] == json!([]), "{size}");
        Ok(size)
    })
    .await?;
    let drawn = dashboards::draw(&fixture, "dashboards/footprint", range, &Value::Null).await?;
    Ok(format!(
        "recommended {}; {drawn}",
        size["recommendedMemory"]
    ))
}

async fn start(fixture: &Fixture) -> Result<Flower> {
    let binaries = std::env::var_os("FLOWER_E2E_NODE_DIR");
    let binaries = binaries.map_or_else(|| target().join("debug"), PathBuf::from);
    let folder = tempfile::tempdir()?;
    let archive = folder.path().join("picture.tar");
    IMAGES[0].pack(&binaries, IMAGE, &archive).await?;
    deploy::import(&fixture.cluster.paths, &[archive]).await?;
    let flower = Flower::new(fixture, "db");
    let spec = json!({
        "image": IMAGE, "resources": resize::memory(256),
        "storage": {"size": "6Gi"}, "snapshot": {"bandwidth": "32Mi"},
    });
    flower.apply_app(&format!("{READER}{BULK}"), spec).await?;
    flower.ready().await?;
    Ok(flower)
}

async fn grow(flower: &Flower, written: &AtomicU32) -> Result<()> {
    let mut seconds = interval(Duration::from_secs(1));
    for first in (0..BATCHES).step_by(BATCHES_PER_SECOND as usize) {
        seconds.tick().await;
        call_batches(flower, "fill", first..first + BATCHES_PER_SECOND).await?;
        written.store(first + BATCHES_PER_SECOND, Relaxed);
    }
    Ok(())
}

async fn disturb(flower: &Flower, written: &AtomicU32) -> Result<()> {
    wait_for_batches(written, BATCHES / 3).await;
    let follower = flower.follower().await?;
    let lost = flower.lose_volume(&follower).await?;
    flower.replaced(&follower, lost).await?;
    flower.ready().await?;
    wait_for_batches(written, BATCHES / 3 * 2).await;
    let spec = json!({"resources": resize::memory(320)});
    flower.change(spec).await?;
    members(flower, "the limit grows", 3, resize::sized_for(320)).await?;
    Ok(())
}

async fn wait_for_batches(written: &AtomicU32, count: u32) {
    while written.load(Relaxed) < count {
        sleep(Duration::from_secs(1)).await;
    }
}

/// Reads for ever, mostly the newer batches.
async fn read_recent(caller: &Caller, written: &AtomicU32) {
    let mut ticks = interval(Duration::from_millis(50));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        // The last bits of a UUID are random.
        let nonce = uuid::Uuid::now_v7().as_u128() as u16;
        let age = -MEAN_AGE_BATCHES * (f64::from(nonce) / f64::from(u16::MAX)).ln();
        let args = json!({"n": written.load(Relaxed).saturating_sub(age as u32), "nonce": nonce});
        drop(caller.query("count", "local", &args).await);
    }
}
