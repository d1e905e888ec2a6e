//! Memory, catch-up and disk management, each under `flower-load`.

use std::{ops::Range, path::Path};

use anyhow::{Context, Result, ensure};
use flower_api::report::Report;
use serde_json::{Value, json};

use super::{loaded::Load, plugin::plugin};
use crate::agent::volumes::CHANGES;
use crate::flower::Flower;
use crate::progress::wait_for;
use crate::workload::Caller;

pub mod catch_up;
pub mod compaction;
pub mod deployment;
pub mod forecast;
pub mod no_room;
pub mod outgrown;
pub mod picture;
pub mod resize;
pub mod returning;
pub mod volumes;

/// Appended to the load generator's application. A batch holds about 300 kB; `add` and `ping`
/// are the functions that [`crate::steady::Steady`] calls.
pub(super) const BULK: &str = r#"
table("bulk", { n: t.int(), text: t.text() }, { indexes: { byN: ["n"] } });
const noise = () => Math.random().toString(36).slice(2, 12).padEnd(10, "x");
const batch = { args: { n: t.int() } };
export const fill = mutation(batch, (tx, { n }) => {
  for (const row of tx.bulk.byN.range({ n })) tx.bulk.delete(row.id);
  const text = Array.from({ length: 350 }, noise).join("");
  for (let i = 0; i < 200; i++) tx.bulk.insert({ n, text: text.slice(i * 10, i * 10 + 1500) });
});
export const thin = mutation(batch, (tx, { n }) => {
  let i = 0;
  for (const row of tx.bulk.byN.range({ n })) if (i++ % 10) tx.bulk.delete(row.id);
});
export const add = mutation({ args: { client: t.int(), seq: t.int(), note: t.text() } },
  (tx, { note }) => tx.bulk.insert({ n: -1, text: note }));
export const read = mutation(batch, (tx, { n }) => tx.bulk.byN.range({ n }).all().length);
export const bulkRows = query(batch, (db, { n }) => db.bulk.byN.range({ n }).all());
export const ping = query({ args: {} }, () => "pong");
"#;

async fn start(flower: &Flower, spec: Value) -> Result<Load> {
    Load::extended(flower, 2, spec, BULK).await
}

/// Calls `fill` or `thin` on batches `0..count`.
async fn batches(flower: &Flower, name: &str, count: u32) -> Result<()> {
    call_batches(flower, name, 0..count).await
}

/// Adds batches until the leader's report satisfies `is_full`.
async fn fill_until(flower: &Flower, is_full: impl Fn(&Report) -> bool) -> Result<()> {
    let mut next = 0;
    while !is_full(&flower.wait_leader().await?.1) {
        call_batches(flower, "fill", next..next + 20).await?;
        next += 20;
    }
    Ok(())
}

async fn call_batches(flower: &Flower, name: &str, numbers: Range<u32>) -> Result<()> {
    let caller = Caller::of_leader(flower).await?;
    for n in numbers {
        let key = uuid::Uuid::now_v7().to_string();
        wait_for("a batch is written", || async {
            let response = caller.mutate(name, &key, &json!({"n": n})).await?;
            ensure!(response.status == 200, "{}", response.body);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until `count` ready members satisfy `check`, and returns their reports.
pub(super) async fn members(
    flower: &Flower,
    what: &str,
    count: usize,
    check: impl Fn(&Report) -> bool,
) -> Result<Vec<Report>> {
    wait_for(what, || async {
        let mut reports: Vec<Report> = flower.reports().await?.into_values().collect();
        reports.retain(|report| report.ready && check(report));
        ensure!(reports.len() == count, "true of {} members", reports.len());
        Ok(reports)
    })
    .await
}

/// Waits for an event, and returns its message.
async fn event(flower: &Flower, reason: &str) -> Result<String> {
    wait_for(&format!("the event {reason}"), || async {
        let events = flower.fixture.list("Event", "").await?;
        let event = events.iter().find(|event| event["reason"] == reason);
        Ok(event.context("not published")?["message"].to_string())
    })
    .await
}

/// Waits until `kubectl flower status` prints all of `texts`, and returns its output.
async fn plugin_status(flower: &Flower, texts: &[&str]) -> Result<String> {
    wait_for("the plugin describes the catch-up", || async {
        let shown = plugin(&flower.fixture, Path::new("."), "status db").await?;
        ensure!(texts.iter().all(|text| shown.contains(text)), "{shown}");
        Ok(shown)
    })
    .await
}

/// Checks that a pod's volume was expanded exactly once, and returns its size.
async fn ensure_one_expansion(flower: &Flower, pod: &str) -> Result<Value> {
    let fixture = &flower.fixture;
    let claim = fixture
        .get("PersistentVolumeClaim", &flower.claim_of(pod).await?)
        .await?;
    let name = claim["spec"]["volumeName"].as_str().context("no volume")?;
    let volume = fixture.cluster.all("PersistentVolume").get(name).await?;
    let changes = volume
        .metadata
        .annotations
        .unwrap_or_default()
        .remove(CHANGES);
    ensure!(
        changes.as_deref() == Some("1"),
        "{pod} had {changes:?} expansions"
    );
    Ok(claim["status"]["capacity"]["storage"].clone())
}

/// Waits until the status has a field, and returns it.
async fn status(flower: &Flower, pointer: &str) -> Result<Value> {
    wait_for(&format!("status field {pointer}"), || async {
        let found = flower.object().await?["status"].pointer(pointer).cloned();
        found.ok_or_else(|| anyhow::anyhow!("it is absent"))
    })
    .await
}
