//! Volumes fill up under a checked load. Mutations are rejected with the reason, reads continue,
//! and everything resumes once there is space. The test fills the leader's volume, then both
//! followers', and finally one follower's to the last byte, restarting it in that state.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::Test;
use super::conditions::reported;
use super::loaded::Load;
use crate::cluster::Fixture;
use crate::flower::Flower;
use crate::progress::{note, wait_for};
use crate::workload::Caller;

/// The `storage-full` test.
pub const TEST: Test = Test {
    name: "storage-full",
    description: "the leader's volume fills up, then a majority's: mutations are refused and reads continue until space is freed; a follower recovers from a completely full volume",
    run: |fixture| Box::pin(run(fixture)),
};

/// Free space left on a filled volume: less than the 64 MiB reserve, but more than half of it.
const FREE_BYTES: u64 = 48 << 20;
/// Longer than a client retries one call.
const HELD: Duration = Duration::from_secs(20);
/// The largest and smallest chunk sizes for filling a volume.
const CHUNK_SIZES: (usize, usize) = (1 << 20, 4 << 10);

async fn run(fixture: Fixture) -> Result<String> {
    let flower = Flower::new(&fixture, "db");
    let load = Load::start(&flower, 8).await?;
    load.wait_for_writes().await?;
    let caller = Caller::of(&flower).await?;
    let (leader, _) = flower.wait_leader().await?;
    let (ours, others): (Vec<_>, Vec<_>) = (0..3)
        .map(|ordinal| flower.pod(ordinal))
        .partition(|name| *name == leader);
    for (who, pods) in [("the leader", ours), ("both followers", others)] {
        let mut ballast = Vec::new();
        for pod in &pods {
            ballast.push(fill(&flower, pod).await?);
        }
        let filled = full(&flower, &caller, &load).await;
        for file in ballast {
            std::fs::remove_file(file)?;
        }
        filled?;
        load.wait_for_writes().await?;
        note(&format!("{who}: refused, mended"));
    }
    let came_back = fill_and_kill(&flower, &load).await?;
    let verdict = load.finish().await?;
    Ok(format!(
        "storage-full by the leader and by a majority; reads went on; recovered once space was freed; {came_back}; {verdict}"
    ))
}

/// Fills a pod's volume from the host, and returns the filler file.
pub(super) async fn fill(flower: &Flower, pod: &str) -> Result<PathBuf> {
    fill_until(flower, pod, FREE_BYTES).await
}

/// Like [`fill`], leaving this much free.
pub(super) async fn fill_until(flower: &Flower, pod: &str, left_bytes: u64) -> Result<PathBuf> {
    let folder = flower.volume_folder(pod).await?;
    let free = free_bytes(&folder)?;
    ensure!(free > left_bytes, "{pod} has only {free} bytes free");
    let file = folder.join("ballast");
    let length = (free - left_bytes).to_string();
    crate::run::run(
        "fallocate",
        &["--length", &length, &file.display().to_string()],
    )
    .await?;
    Ok(file)
}

/// Checks for a while that mutations are rejected for lack of space and that fresh reads succeed.
async fn full(flower: &Flower, caller: &Caller, load: &Load) -> Result<()> {
    // These accounts do not exist, so the call cannot affect the checked history.
    let args = json!({"from": "nobody", "to": "nobody", "amount": 1, "serial": 0});
    let refused = || async {
        let key = uuid::Uuid::now_v7().to_string();
        let response = caller.mutate("transfer", &key, &args).await?;
        let (status, code) = (response.status, &response.body["code"]);
        ensure!(
            status == 503 && code == "storage-full",
            "a mutation returned {status} {code}"
        );
        Ok(())
    };
    wait_for("storage-full", refused).await?;
    tokio::time::sleep(HELD).await;
    for kind in ["Degraded", "Ready"] {
        reported(flower, kind, "StorageFull", "all mutations are refused").await?;
    }
    load.revision().await?;
    wait_for("still storage-full", refused).await
}

/// Fills a follower's volume completely and kills it. The others continue, and it returns with its
/// data once there is space.
async fn fill_and_kill(flower: &Flower, load: &Load) -> Result<String> {
    let pod = flower.follower().await?;
    let member = wait_for("the pod responds", || flower.member(&pod));
    let member = member.await?;
    let ballast = fill(flower, &pod).await?;
    let meanwhile = async {
        fill_volume(&ballast)?;
        note(&format!("{pod}: {} bytes free", free_bytes(&ballast)?));
        load.wait_for_writes().await?;
        started_again(flower, &pod).await?;
        load.wait_for_writes().await
    };
    let meanwhile = meanwhile.await;
    std::fs::remove_file(&ballast)?;
    let written = meanwhile?;
    let ends = flower.restarts(&pod).await?;
    wait_for("it is back", || async {
        let report = flower.reports().await?.remove(&pod);
        let report = report.with_context(|| format!("{pod} does not respond"))?;
        let (now, revision) = (report.identity.member, report.positions.revision.0);
        ensure!(now == Some(member), "{pod} was {member} and is {now:?}");
        ensure!(
            revision >= written,
            "{pod} is at {revision}, not yet at {written}"
        );
        Ok(())
    })
    .await?;
    flower.ready().await?;
    Ok(format!(
        "{pod} with a full volume, started {ends} times meanwhile, is back as {member}"
    ))
}

/// Writes to a file until its volume has no room for one more block.
fn fill_volume(file: &Path) -> Result<()> {
    let mut file = std::fs::File::options().append(true).open(file)?;
    let zeros = vec![0; CHUNK_SIZES.0];
    let mut size = zeros.len();
    while size >= CHUNK_SIZES.1 {
        match file.write(&zeros[..size]) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => size /= 2,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Kills a pod's processes, and waits until the kubelet has restarted it.
async fn started_again(flower: &Flower, pod: &str) -> Result<()> {
    let before = flower.restarts(pod).await?;
    // It may already have exited and be waiting for its restart.
    flower.kill(pod).await.ok();
    wait_for("the pod has restarted", || async {
        let now = flower.restarts(pod).await?;
        ensure!(now > before, "{pod} was started {now} times");
        Ok(())
    })
    .await
}

/// Free space of the file system that holds `folder`.
fn free_bytes(folder: &std::path::Path) -> Result<u64> {
    let stat = nix::sys::statvfs::statvfs(folder)?;
    // The block count has 32 bits on macOS.
    #[allow(clippy::useless_conversion)]
    Ok(u64::from(stat.blocks_available()) * stat.fragment_size())
}
