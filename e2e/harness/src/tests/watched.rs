//! `flower watch` follows a query through a rolling restart. It shows only real states, in order,
//! ends with the latest, and keeps delivering while each pod is replaced.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use flower_api::wire::code;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use super::Test;
use super::derived::agreed;
use super::restarts::{uids, watch_restarts};
use crate::cluster::Fixture;
use crate::flower::{BOARD, Flower};
use crate::paths::target;
use crate::progress::{WAIT_LIMIT, seconds, wait_for};
use crate::workload::{Caller, Workload};

/// The `watched` test.
pub const TEST: Test = Test {
    name: "watched",
    description: "during a rolling restart, `flower watch` keeps delivering real states in order and ends with the latest; checksums and recomputed cells match",
    run: |fixture| Box::pin(run(fixture)),
};

/// The fewest states that make a meaningful check.
const MIN_STATES: usize = 50;

/// A line of `flower watch` output, with its arrival time.
type Shown = (Instant, Value);

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply_app(BOARD, json!({"replicas": 3})).await?;
    flower.ready().await?;
    let work = Workload::start(&flower, 3, Duration::from_millis(25)).await?;
    work.wait_for_writes().await?;
    let (mut child, mut lines) = follow(&flower).await?;
    let before = uids(&flower).await?;
    let set = format!("statefulset/{}", flower.set());
    fixture
        .cluster
        .kubectl(&["-n", &fixture.namespace, "rollout", "restart", &set])
        .await?;
    let turns = watch_restarts(&flower, &before).await?;
    let restarted = Instant::now();
    flower.ready().await?;
    wait_for("enough updates", || async {
        ensure!(lines.len() > 2 * MIN_STATES, "{} so far", lines.len());
        Ok(())
    })
    .await?;
    let history = work.finish().await?;
    let newest = Caller::of(&flower)
        .await?
        .query_with_retries("board", "fresh", &json!({}))
        .await?;
    let shown = until(&mut lines, &newest).await?;
    child.kill().await?;
    let longest = check_states(&shown)?;
    let counts = updates_per_restart(&shown, &turns, restarted)?;
    let agreed = agreed(&flower).await?;
    Ok(format!(
        "{} states of {} mutations were shown, {counts:?} while each pod was replaced, the longest time between two {}, the last is the newest; {agreed}",
        shown.len(),
        history.acknowledged(),
        seconds(longest)
    ))
}

/// Starts `flower watch board`, through the Service.
async fn follow(flower: &Flower) -> Result<(Child, mpsc::UnboundedReceiver<Shown>)> {
    let url = format!(
        "http://{}:{}",
        flower.service().await?,
        flower_api::ports::CLIENT
    );
    let mut child = Command::new(target().join("debug/flower"))
        .args(["watch", "board", "--output", "json", "--url", &url])
        .env("FLOWER_TOKEN", flower.token("client").await?)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .context("starting `flower watch`")?;
    let out = child.stdout.take().context("no output to read")?;
    let (send, lines) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut out = BufReader::new(out).lines();
        while let Ok(Some(line)) = out.next_line().await {
            let value = serde_json::from_str(&line).unwrap_or(Value::String(line));
            if send.send((Instant::now(), value)).is_err() {
                return;
            }
        }
    });
    Ok((child, lines))
}

/// Collects the output until `newest` arrives.
async fn until(lines: &mut mpsc::UnboundedReceiver<Shown>, newest: &Value) -> Result<Vec<Shown>> {
    let mut shown = Vec::new();
    loop {
        let next = tokio::time::timeout(WAIT_LIMIT, lines.recv()).await;
        let next = next
            .ok()
            .flatten()
            .with_context(|| format!("the watch never showed {newest}; {} states", shown.len()))?;
        let last = next.1["value"] == *newest;
        shown.push(next);
        if last {
            return Ok(shown);
        }
    }
}

/// Counts the states shown during each pod's restart, up to the next one's. Fails if any count is
/// zero.
fn updates_per_restart(
    shown: &[Shown],
    turns: &[(Instant, String)],
    end: Instant,
) -> Result<Vec<usize>> {
    let ends = turns.iter().skip(1).map(|(start, _)| *start).chain([end]);
    let count = |((start, pod), end): (&(Instant, String), Instant)| {
        let states = shown
            .iter()
            .filter(|(at, state)| (*start..end).contains(at) && state["problem"].is_null());
        let count = states.count();
        ensure!(
            count > 0,
            "the watch showed nothing while {pod} was replaced"
        );
        Ok(count)
    };
    turns.iter().zip(ends).map(count).collect()
}

/// Checks the states, and returns the longest time between two. Each client enters 1, 2, 3…, so
/// every count must have the matching sum, and no count may decrease.
fn check_states(shown: &[Shown]) -> Result<Duration> {
    let (mut revision, mut longest) = (0, Duration::ZERO);
    let mut counts: BTreeMap<i64, i64> = BTreeMap::new();
    let mut last: Option<&Shown> = None;
    for now in shown {
        let (at, state) = now;
        // On a busy machine the query can time out, which the watch reports in place of a result.
        if state["problem"]["code"] == code::BUDGET {
            continue;
        }
        let to = state["revision"]
            .as_u64()
            .with_context(|| format!("not a state: {state}"))?;
        ensure!(to >= revision, "from revision {revision} back to {to}");
        revision = to;
        for row in state["value"].as_array().context("the board is no list")? {
            let number = |name: &str| row[name].as_i64().context("not a number");
            let (count, sum) = (number("count")?, number("sum")?);
            ensure!(
                sum == count * (count + 1) / 2 && sum == number("value")?,
                "this never was: {row}"
            );
            let was = counts.insert(number("client")?, count).unwrap_or(0);
            ensure!(count >= was, "from {was} entries back to {count}");
        }
        if let Some((before, old)) = last {
            ensure!(old["value"] != state["value"], "duplicate update: {state}");
            longest = longest.max(at.duration_since(*before));
        }
        last = Some(now);
    }
    ensure!(
        shown.len() > MIN_STATES,
        "only {} states were shown",
        shown.len()
    );
    Ok(longest)
}
