//! A template change and a `kubectl rollout restart` go through the pods one at a time, followers
//! first and the leader last, and no call fails.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::Test;
use crate::cluster::{Fixture, condition};
use crate::flower::Flower;
use crate::progress::{WAIT_LIMIT, wait_for};
use crate::steady::Steady;

/// The `restarts` test.
pub const TEST: Test = Test {
    name: "restarts",
    description: "a template change and a rollout restart replace pods one at a time, the leader last, without a failed call",
    run: |fixture| Box::pin(run(fixture)),
};

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    flower.apply(json!({"replicas": 3})).await?;
    flower.ready().await?;
    let steady = Steady::start(&flower).await?;
    let mut orders = Vec::new();
    for by_hand in [false, true] {
        let (leader, _) = flower.wait_leader().await?;
        let before = uids(&flower).await?;
        if by_hand {
            let set = format!("statefulset/{}", flower.set());
            fixture
                .cluster
                .kubectl(&["-n", &fixture.namespace, "rollout", "restart", &set])
                .await?;
        } else {
            flower
                .change(json!({"pod": {"annotations": {"e2e.flowerdb.dev/round": "1"}}}))
                .await?;
        }
        let turns = watch_restarts(&flower, &before).await?;
        let order: Vec<String> = turns.into_iter().map(|(_, pod)| pod).collect();
        ensure!(
            order.last() == Some(&leader),
            "{leader} led and the order was {order:?}"
        );
        flower.ready().await?;
        steady.wait_for_calls().await?;
        orders.push(order.join(" → "));
    }
    let report = steady.finish().await?;
    Ok(format!("{}; {report}", orders.join("; then ")))
}

/// Waits until every pod is replaced and ready, and returns the order with the start time of each
/// restart. Fails if two are down at once.
pub(super) async fn watch_restarts(
    flower: &Flower,
    before: &BTreeMap<String, Value>,
) -> Result<Vec<(Instant, String)>> {
    let mut order: Vec<(Instant, String)> = Vec::new();
    let start = Instant::now();
    loop {
        let pods = flower.pods().await?;
        let mut down = before.len() - pods.len().min(before.len());
        let mut renewed = 0;
        for pod in &pods {
            let name = pod["metadata"]["name"]
                .as_str()
                .context("a pod without name")?;
            let ready =
                condition(pod, "Ready").is_some_and(|condition| condition["status"] == "True");
            let going = !pod["metadata"]["deletionTimestamp"].is_null();
            down += usize::from(!ready || going);
            let other = before.get(name) != Some(&pod["metadata"]["uid"]);
            if (other || going) && !order.iter().any(|(_, known)| known == name) {
                order.push((Instant::now(), name.to_owned()));
            }
            renewed += usize::from(other && ready && !going);
        }
        ensure!(down <= 1, "{down} pods are down at once, after {order:?}");
        if renewed == before.len() {
            return Ok(order);
        }
        ensure!(
            start.elapsed() < WAIT_LIMIT,
            "the rollout did not finish; so far {order:?}"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The uid of each pod, once there are three.
pub(super) async fn uids(flower: &Flower) -> Result<BTreeMap<String, Value>> {
    wait_for("three pods", || async {
        let pods = flower.pods().await?;
        ensure!(pods.len() == 3, "there are {}", pods.len());
        let uid = |pod: &Value| {
            (
                pod["metadata"]["name"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned(),
                pod["metadata"]["uid"].clone(),
            )
        };
        Ok(pods.iter().map(uid).collect())
    })
    .await
}
