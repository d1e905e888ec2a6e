//! A member's claim and pod are deleted after the log was purged. A new member automatically
//! replaces it, from a single snapshot. Tested for a follower and for the leader.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flower_api::report::Report;
use serde_json::json;

use super::Test;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::progress::wait_for;
use crate::workload::Workload;

/// A follower loses its volume.
pub const FOLLOWER: Test = Test {
    name: "follower-volume-lost",
    description: "a follower loses its claim and pod after a log purge; a new member gets one snapshot and becomes a voter in the same term",
    run: |fixture| Box::pin(run(fixture, false)),
};

/// The leader loses its volume.
pub const LEADER: Test = Test {
    name: "leader-volume-lost",
    description: "the leader loses its claim and pod after a log purge; a new member replaces it, with one change of term",
    run: |fixture| Box::pin(run(fixture, true)),
};

/// Applies a cluster with a short log and writes until the log is purged, so that a new member
/// needs a snapshot. Returns the writers and the leader's report.
pub(super) async fn purged(flower: &Flower, source: &str) -> Result<(Workload, Report)> {
    let spec = json!({"replicas": 3, "snapshot": {"afterLogBytes": "1Mi"}});
    flower.apply_app(source, spec).await?;
    flower.ready().await?;
    let work = Workload::start(flower, 4, Duration::from_millis(2)).await?;
    let report = wait_for("the log is purged", || async {
        let (_, report) = flower.leader().await?;
        ensure!(
            report.positions.purged > 0,
            "it reaches from 0 to {}",
            report.positions.last_log
        );
        Ok(report)
    })
    .await?;
    Ok((work, report))
}

async fn run(fixture: Fixture, of_leader: bool) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let (work, before) = purged(&flower, LEDGER).await?;
    let (leader, _) = flower.leader().await?;
    let names: Vec<_> = (0..3).map(|ordinal| flower.pod(ordinal)).collect();
    let victim = names
        .iter()
        .find(|name| (**name == leader) == of_leader)
        .context("no such pod")?
        .clone();
    let lost = flower.lose_volume(&victim).await?;
    let newcomer = flower.replaced(&victim, lost).await?;
    flower.ready().await?;
    let history = work.finish().await?;
    let (_, after) = flower.leader().await?;
    ensure!(
        newcomer.images_received == 1,
        "{} images were received",
        newcomer.images_received
    );
    let moved = after.term - before.term;
    ensure!(
        moved == u64::from(of_leader),
        "the term moved {moved} times"
    );
    Ok(format!(
        "{victim}: {lost} is gone, {} votes after one snapshot; the term moved {moved} times; {} mutations, none lost",
        newcomer
            .identity
            .member
            .map(|id| id.to_string())
            .unwrap_or_default(),
        history.acknowledged()
    ))
}
