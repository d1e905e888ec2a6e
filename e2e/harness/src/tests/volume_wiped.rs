//! A volume is wiped under a running member. The new process must not pass for the old member, and
//! joins as a new one. The same holds if the data is gone but the identity remains.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::Test;
use super::volume_lost::purged;
use crate::cluster::Fixture;
use crate::flower::{Flower, LEDGER};
use crate::progress::{note, wait_for};

/// The `volume-wiped` test.
pub const TEST: Test = Test {
    name: "volume-wiped",
    description: "a follower is refused and then replaced after its volume is wiped, or only its data is",
    run: |fixture| Box::pin(run(fixture)),
};

/// The part of the data directory that survives.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Left {
    Nothing,
    Identity,
}

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let (work, _) = purged(&flower, LEDGER).await?;
    let mut summaries = Vec::new();
    for left in [Left::Nothing, Left::Identity] {
        summaries.push(round(&flower, left).await?);
    }
    let history = work.finish().await?;
    Ok(format!(
        "{}; {} mutations, none lost",
        summaries.join("; "),
        history.acknowledged()
    ))
}

async fn round(flower: &Flower, left: Left) -> Result<String> {
    let (leader, before) = flower.leader().await?;
    let mut names = (0..3).map(|ordinal| flower.pod(ordinal));
    let victim = names.find(|name| *name != leader).context("no follower")?;
    let lost = flower.member(&victim).await?;
    wipe(&flower.volume_folder(&victim).await?, left)?;
    flower.kill(&victim).await?;
    if left == Left::Nothing {
        note(refused(flower, &victim).await?);
    }
    let newcomer = flower.replaced(&victim, lost).await?;
    flower.ready().await?;
    let images = newcomer.images_received;
    ensure!(images == 1, "{images} images were received");
    let (_, after) = flower.leader().await?;
    ensure!(
        after.term == before.term,
        "the term moved from {} to {}",
        before.term,
        after.term
    );
    let summary =
        format!("{left:?} left of {lost} in {victim}: replaced by one snapshot, term unmoved");
    note(&summary);
    Ok(summary)
}

/// Removes the files under the running process.
fn wipe(volume: &Path, left: Left) -> Result<()> {
    let mut removed = 0;
    let mut folders = vec![volume.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder)?.flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            } else if left == Left::Nothing || path.extension().is_some_and(|ext| ext == "redb") {
                std::fs::remove_file(&path)?;
                removed += 1;
            }
        }
    }
    ensure!(removed >= 2, "only {removed} files in {}", volume.display());
    Ok(())
}

/// Waits until the new process logs that it rejected a request for the old member, or that it
/// joined as a new member before any such request arrived.
async fn refused(flower: &Flower, pod: &str) -> Result<&'static str> {
    let namespace = flower.fixture.namespace.clone();
    let cluster = flower.fixture.cluster.clone();
    wait_for(
        "the wiped node refuses requests for the old member",
        || async {
            let log = cluster.kubectl(&["-n", &namespace, "logs", pod]).await?;
            let logged = |what| log.lines().any(|line| line.contains(what));
            if logged("the expected member is gone") {
                return Ok("refused requests for the old member");
            }
            let joined = logged("joined a cluster");
            joined
                .then_some("joined before any request for the old member")
                .context("its log shows neither a refusal nor a join")
        },
    )
    .await
}
