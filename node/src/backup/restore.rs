//! Restores a group on a running, empty node, in place of a bootstrap.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use flower_api::{
    GroupId,
    admin::code,
    backup::{Job, Restore, Restored, Target},
    wire::Problem,
};
use flower_engine::partition::catalog::{CONFIG, Config};
use flower_store::Verified;
use tokio::sync::OwnedMutexGuard;

use super::{
    catalog,
    download::{Guarded, Plan},
    job::Tracker,
    store::Folder,
};
use crate::{
    consensus::{Consensus, Detached, Founder},
    env::{Env, LaneId},
    group::service::Service,
};

const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);

impl Service {
    /// Starts or polls a restore.
    pub(crate) fn restore(&self, call: Restore) -> Result<Job, Problem> {
        let refused = |code, why: String| Err(Problem::new(409, code, "Restore refused", why));
        let me = self.consensus.me();
        if (call.bootstrap.member, call.bootstrap.group) != (me.member, me.group) {
            let why = format!("this node is member {} of group {}", me.member, me.group);
            return refused(code::WRONG_MEMBER, why);
        }
        let mut current = self.backups.restore.lock();
        if let Some((earlier, job)) = &mut *current {
            // The fence and size change with the FlowerCluster, but the restore stays the same.
            earlier.bootstrap.fence = call.bootstrap.fence.clone();
            earlier.bootstrap.size = call.bootstrap.size;
            if *earlier == call {
                if let Some(job) = job.poll(self.env.clock.mono()) {
                    return Ok(job);
                }
            } else if job.is_running() {
                let why = "a different restore is in progress; restart the node to cancel it";
                return refused(code::UNSAFE, why.into());
            }
        }
        if let Some(cluster) = me.cluster() {
            let why = format!("this node belongs to cluster {cluster}; restore to an empty node");
            return refused(code::ALREADY_INITIALIZED, why);
        }
        let (service, job) = (self.clone(), Tracker::default());
        *current = Some((call.clone(), job.clone()));
        self.env.tasks.spawn_brief("restore", async move {
            let result = tokio::select! {
                result = service.run_restore(&call, &job) => result,
                () = service.env.tasks.stopping() => return,
            };
            match &result {
                Ok(()) => tracing::info!("restored the group from a backup"),
                Err(error) => tracing::error!(error = format!("{error:#}"), "the restore failed"),
            }
            job.finish(&result);
        });
        Ok(Job::default())
    }

    async fn run_restore(&self, call: &Restore, job: &Tracker) -> Result<()> {
        let (env, consensus) = (&self.env, &self.consensus);
        // After a crash between installing and bootstrapping, only the latter remains.
        if consensus.view().installed().is_none() {
            let plan = plan(env, call).await?;
            let ((mut state, guard), restored) = download(env, consensus, &plan, job).await?;
            let founder = Founder {
                member: call.bootstrap.member,
                address: call.bootstrap.address.clone(),
                formed: call.bootstrap.size <= 1,
            };
            let (now_ms, groups) = (env.clock.wall_ms(), call.groups);
            let detach = move || {
                check_groups(&mut state, groups)?;
                Detached::new(state, &founder, now_ms)
            };
            let state = env.run_on(LaneId::Backup, detach).await??;
            consensus.install_restored(state, guard).await?;
            job.update(|job| job.restored = Some(restored));
        }
        let latest = self
            .backups
            .restore
            .lock()
            .as_ref()
            .map(|(call, _)| call.bootstrap.clone());
        let bootstrap = latest.as_ref().unwrap_or(&call.bootstrap);
        let done = self
            .bootstrap(bootstrap, env.clock.mono() + BOOTSTRAP_TIMEOUT)
            .await;
        done.map(drop).map_err(|problem| anyhow!("{problem}"))
    }
}

async fn plan(env: &Env, call: &Restore) -> Result<Plan> {
    let store = call.store.clone();
    let root = env
        .run_on(LaneId::Backup, move || Folder::open(&store))
        .await??;
    let source = catalog::find_source(&root, call.source.as_ref(), &call.bootstrap.cluster).await?;
    ensure!(
        call.groups <= 1 || !matches!(call.target, Target::Revision(_)),
        "each group has its own revisions; restore a cluster of several groups to a time"
    );
    let plan = |group| Plan::new(&root, source.clone(), group, call.target);
    // Group 0 is restored first and keeps its target, so that must suit all the others too.
    if call.bootstrap.group == GroupId(0) {
        for group in (1..call.groups).rev().map(GroupId) {
            plan(group).await.with_context(|| {
                format!("cannot restore group {group} (if it was added after the target, start over with fewer groups)")
            })?;
        }
    }
    plan(call.bootstrap.group).await
}

/// Fails if the source had more groups at the target. The archive may also hold later ones.
fn check_groups(state: &mut Verified, groups: u32) -> Result<()> {
    let config = state.meta(CONFIG)?.map(|bytes| Config::decode(&bytes));
    let needed = config.transpose()?.map_or(0, |config| config.groups.len());
    ensure!(
        needed <= groups as usize,
        "the source has {needed} groups at the target, but the new cluster has {groups}; use the same number"
    );
    Ok(())
}

/// Carries out `plan` on a running node and reports its progress in `job`.
pub(super) async fn download(
    env: &Env,
    consensus: &Consensus,
    plan: &Plan,
    job: &Tracker,
) -> Result<(Guarded<OwnedMutexGuard<()>>, Restored)> {
    job.update(|job| job.total_bytes = plan.total_bytes());
    let progress = |bytes| job.update(|job| job.done_bytes += bytes);
    plan.download(env, consensus.reserve_incoming().await, &progress)
        .await
}
