//! Plans and downloads the state of a group at one time, for restores, drills and standbys.

pub(crate) mod ancestry;
mod copy;
pub(crate) mod download;
pub mod plan;

use anyhow::{Result, ensure};
use flower_api::{
    ClusterId,
    backup::{Restore, Restored, Target},
};
use flower_raft::Consensus;
use flower_runtime::env::Env;
use tokio::sync::OwnedMutexGuard;

use crate::{
    archive::{job::Tracker, kept_index::time_of, store::Folder},
    restore::plan::Plan,
};
use download::Guarded;

/// The timeline that a lost group's replacement starts.
pub fn rejoin_timeline(plan: &mut Plan) -> Result<u32> {
    ensure!(
        !plan.active,
        "the group wrote to its archive moments ago, so it may still be running; stop all its \
         nodes, and retry 90 seconds later"
    );
    if plan.target != Target::Latest {
        let why = "partitions that were deleted from this group after the target return with \
                   their data; check `flower partition list`, and delete them again";
        plan.warnings.push(why.into());
    }
    Ok(plan.last_timeline + 1)
}

/// Carries out `plan` on a running node and reports its progress in `job`.
pub(crate) async fn download(
    env: &Env,
    consensus: &Consensus,
    plan: &mut Plan,
    job: &Tracker,
) -> Result<(Guarded<OwnedMutexGuard<()>>, Restored)> {
    job.update(|job| job.total_bytes = plan.total_bytes());
    let progress = |bytes| job.update(|job| job.done_bytes += bytes);
    plan.download(env, || consensus.snapshots().reserve_incoming(), &progress)
        .await
}

/// The target of a restore, or the time of the kept snapshot that it names instead.
pub(crate) async fn resolve(root: &Folder, cluster: &ClusterId, call: &Restore) -> Result<Target> {
    let target = call.target;
    let Some(name) = &call.kept_snapshot else {
        return Ok(target);
    };
    ensure!(
        target == Target::Latest,
        "a kept snapshot cannot be combined with a time or a revision"
    );
    Ok(Target::TimeMs(time_of(root, cluster, name).await?))
}
