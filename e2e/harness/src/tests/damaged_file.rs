//! A bit flips in the leader's state file. It hands over, and the operator replaces it once the
//! others have passed a scrub.

use std::{os::unix::fs::FileExt, path::Path};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Test, drained::while_cordoned, volume_lost::purged};
use crate::{
    cluster::Fixture,
    flower::{Flower, LEDGER},
    progress::wait_for,
};

/// The `damaged-file` test.
pub const TEST: Test = Test {
    name: "damaged-file",
    description: "a bit flips in the leader's state file; it is replaced from a snapshot, and no write is lost",
    run: |fixture| Box::pin(run(fixture)),
};

/// The `damaged-cordoned` test.
pub const CORDONED: Test = Test {
    name: "damaged-cordoned",
    description: "with required anti-affinity, a damaged member on a cordoned node keeps voting until its replacement can be scheduled",
    run: |fixture| Box::pin(cordoned(fixture)),
};

/// Ends the bundle, whose page no write replaces.
pub(super) const MARKER: &str = "a text that occurs once";

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let (work, _) = purged(&flower, &format!("{LEDGER}\n// {MARKER}\n")).await?;
    let (victim, before) = flower.leader().await?;
    ensure!(
        before.integrity.is_some_and(|one| one.checksums),
        "a new group has no page checksums"
    );
    let lost = flower.member(&victim).await?;
    flip(&flower.volume_folder(&victim).await?)?;
    flower.kill(&victim).await?;
    let newcomer = flower.replaced(&victim, lost).await?;
    flower.ready().await?;
    ensure!(newcomer.damage().is_none(), "the new member is damaged");
    wait_for("an event names the damage", || async {
        let events = fixture.list("Event", "").await?;
        let mut texts = events
            .iter()
            .map(|event| json!([event["message"], event["note"]]).to_string());
        let found = texts.any(|text| text.contains("its state file is damaged"));
        found.then_some(()).context("no such event exists")
    })
    .await?;
    let history = work.finish().await?;
    Ok(format!(
        "{lost} in {victim} replaced; {} mutations, none lost",
        history.acknowledged()
    ))
}

async fn cordoned(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let term = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": {"matchLabels": {"flowerdb.dev/cluster": "db"}},
    });
    let apart = json!({"requiredDuringSchedulingIgnoredDuringExecution": [term]});
    let spec = json!({"pod": {"affinity": {"podAntiAffinity": apart}}});
    flower
        .apply_app(&format!("{LEDGER}\n// {MARKER}\n"), spec)
        .await?;
    flower.ready().await?;
    let victim = flower.follower().await?;
    let member = flower.member(&victim).await?;
    let deployed = flower.wait_leader().await?.1.positions.applied;
    wait_for("the bundle is in the state file", || async {
        let report = flower
            .reports()
            .await?
            .remove(&victim)
            .context("no report")?;
        ensure!(
            report.positions.checkpoint >= deployed,
            "{:?}",
            report.positions
        );
        Ok(())
    })
    .await?;
    let message = while_cordoned(&fixture, &victim, async {
        flip(&flower.volume_folder(&victim).await?)?;
        flower.kill(&victim).await?;
        let message = flower.shows("/plan/message", "is cordoned").await?;
        flower.shows("/groups/0/voters", "3").await?;
        Ok(message)
    })
    .await?;
    flower.replaced(&victim, member).await?;
    flower.ready().await?;
    Ok(message)
}

pub(super) fn flip(volume: &Path) -> Result<()> {
    let mut folders = std::fs::read_dir(volume)?
        .flatten()
        .map(|entry| entry.path());
    let inner = folders.find(|folder| folder.join("state.redb").exists());
    let path = inner.as_deref().unwrap_or(volume).join("state.redb");
    let bytes = std::fs::read(&path).with_context(|| path.display().to_string())?;
    let file = std::fs::OpenOptions::new().write(true).open(path)?;
    let mut places = (0..).zip(bytes.windows(MARKER.len()));
    let found = places
        .by_ref()
        .filter(|(_, text)| *text == MARKER.as_bytes());
    let mut flipped = 0;
    for (at, text) in found {
        file.write_all_at(&[text[0] ^ 8], at)?;
        flipped += 1;
    }
    ensure!(flipped > 0, "the bundle is not in the file");
    Ok(())
}
