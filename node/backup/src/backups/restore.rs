//! Restores a group's state from an archive, on request.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use flower_api::{
    GroupId,
    admin::Bootstrap,
    backup::{Job, Restore, Target, hold::JobHold},
    errors::{self, ErrorKind},
    wire::Problem,
};
use flower_engine::partition::catalog::{CONFIG, Config};
use flower_group::group::Group;
use flower_raft::{Detached, Founder};
use flower_runtime::env::{Env, ThreadId};
use flower_store::Verified;

use crate::{
    archive::{
        catalog,
        job::Tracker,
        promotion::{Promotions, Rival},
        store::Folder,
    },
    backups::Backups,
    restore::plan::Plan,
    restore::{download, rejoin_timeline, resolve},
};

const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(60);

/// The role of a restored group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A group of a new cluster.
    NewCluster,
    /// The replacement of a lost group in its own cluster.
    Rejoin,
    /// A group of a standby, at the revision where its follower stopped.
    Promotion,
}

impl Backups {
    /// Starts or polls a restore.
    pub fn restore(
        self: &Arc<Self>,
        group: &Arc<Group>,
        call: Restore,
        mode: Mode,
    ) -> Result<Job, Problem> {
        let refused =
            |kind: ErrorKind, why: String| Err(kind.titled("Restore refused").problem(why));
        let me = group.consensus.me();
        if (call.bootstrap.member, call.bootstrap.group) != (me.member, me.group) {
            let why = format!("this node is member {} of group {}", me.member, me.group);
            return refused(errors::WRONG_MEMBER, why);
        }
        if mode == Mode::Promotion && !matches!(call.target, Target::Revision(_)) {
            let why = "a promotion needs the revision at which the group's follower has stopped";
            return refused(errors::UNSAFE, why.into());
        }
        let mut current = self.restore.lock();
        if let Some((earlier, job)) = &mut *current {
            // The preconditions and size change with the FlowerCluster, but the restore stays the same.
            earlier.bootstrap.fence = call.bootstrap.fence.clone();
            earlier.bootstrap.size = call.bootstrap.size;
            if *earlier == call {
                if let Some(job) = job.poll(group.env.clock.mono()) {
                    return Ok(job);
                }
            } else if job.is_running() {
                let why = "a different restore is in progress; restart the node to cancel it";
                return refused(errors::UNSAFE, why.into());
            }
        }
        if let Some(cluster) = me.cluster() {
            let why = format!("this node belongs to cluster {cluster}; restore to an empty node");
            return refused(errors::ALREADY_INITIALIZED, why);
        }
        if mode == Mode::Promotion
            && let Some(why) = self.promotion_obstacle(call.target)
        {
            return refused(errors::UNSAFE, why);
        }
        let (backups, job) = (self.clone(), Tracker::default());
        *current = Some((call.clone(), job.clone()));
        let (tasks, group) = (&group.env.tasks, group.clone());
        tasks.spawn_brief("restore", async move {
            let result = tokio::select! {
                result = backups.run_restore(&group, &call, mode, &job) => result,
                () = group.env.tasks.stopping() => return,
            };
            match &result {
                Ok(()) => info!("restored the group from a backup"),
                Err(error) => error!(error = format!("{error:#}"), "the restore failed"),
            }
            job.finish(&result);
        });
        Ok(Job::default())
    }

    async fn run_restore(
        &self,
        group: &Group,
        call: &Restore,
        mode: Mode,
        job: &Tracker,
    ) -> Result<()> {
        let (env, consensus) = (&group.env, &group.consensus);
        // After a crash between installing and bootstrapping, only the latter remains.
        if consensus.view().installed().is_none() {
            let (mut rejoin, mut hold) = (None, None);
            let ((mut state, guard), restored) = match self.stop_following(call).await? {
                Some(followed) => followed,
                None => {
                    let mut plan;
                    (plan, hold) = self::plan(env, call, mode).await?;
                    if mode == Mode::Rejoin {
                        rejoin = Some(rejoin_timeline(&mut plan)?);
                    }
                    download(env, consensus, &mut plan, job).await?
                }
            };
            for why in &restored.warnings {
                warn!(why, "the restore needs attention");
            }
            let founder = Founder {
                member: call.bootstrap.member,
                address: call.bootstrap.address.clone(),
                formed: call.bootstrap.size <= 1,
                rejoin,
                store: call.store.clone(),
                hold,
            };
            let (now_ms, groups) = (env.clock.wall_ms(), call.groups);
            let source = restored.clone();
            let detach = move || {
                check_groups(&mut state, groups)?;
                Detached::new(state, &source, &founder, now_ms)
            };
            let state = env.run_on(ThreadId::Backup, detach).await??;
            consensus.snapshots().install_restored(state, guard).await?;
            job.update(|job| job.restored = Some(restored));
        }
        let latest = self
            .restore
            .lock()
            .as_ref()
            .map(|(call, _)| call.bootstrap.clone());
        let bootstrap = latest.as_ref().unwrap_or(&call.bootstrap);
        let done = group
            .bootstrap(bootstrap, env.clock.mono() + BOOTSTRAP_TIMEOUT)
            .await;
        done.map(drop).map_err(|problem| anyhow!("{problem}"))
    }
}

pub(crate) async fn plan(env: &Env, call: &Restore, mode: Mode) -> Result<(Plan, Option<JobHold>)> {
    let store = call.store.clone();
    let root = env
        .run_on(ThreadId::Backup, move || Folder::open(&store))
        .await??
        .patient();
    let Bootstrap { cluster, group, .. } = &call.bootstrap;
    if mode == Mode::Rejoin {
        ensure!(
            call.source.as_ref().is_none_or(|source| source == cluster),
            "a group can rejoin only the cluster that it is restored from"
        );
        let target = resolve(&root, cluster, call).await?;
        let plan = Plan::new(&root, cluster.clone(), *group, target, &*env.clock);
        return Ok((plan.await?, None));
    }
    let source = catalog::find_source(&root, call.source.as_ref(), cluster).await?;
    if mode == Mode::Promotion {
        let current = Promotions::of(&root, &source).current().await?;
        if let Some(other) = current.filter(|promotion| promotion.standby != *cluster) {
            bail!(Rival::Promoted(other.standby));
        }
        let plan = Plan::new(&root, source, *group, call.target, &*env.clock);
        return Ok((plan.await?, None));
    }
    ensure!(
        call.groups <= 1 || !matches!(call.target, Target::Revision(_)),
        "each group has its own revisions; restore a cluster of several groups to a time"
    );
    let target = resolve(&root, &source, call).await?;
    let plan = |group| Plan::for_copy(&root, (&source, Some(cluster)), group, target, &*env.clock);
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
