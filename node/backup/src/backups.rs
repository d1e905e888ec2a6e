//! A node's backups and restores, as the server uses them.
//!
//! The leader archives the log and takes snapshots. All progress is recorded in the archive, and
//! only the group's id is replicated.

pub(crate) mod files;
mod hold;
pub(crate) mod kept;
pub(crate) mod listed;
pub(crate) mod partition;
mod restorable;
pub mod restore;
pub(crate) mod standby;

use std::sync::{Arc, atomic::Ordering::Relaxed};

use flower_api::{
    GroupId,
    admin::Bootstrap,
    backup::{BackupStatus, Job, MAX_NAME_BYTES, Restore, Schedules, TakeBackup},
    errors,
    wire::Problem,
};
use flower_engine::{
    View,
    partition::{
        Successor,
        restored::{self, Pending},
    },
};
use flower_group::write::route::Router;
use flower_raft::{Consensus, Rejoined};
use flower_runtime::{
    config::{ArchiveOptions, BackupSettings},
    env::{Env, ThreadId},
};
use parking_lot::Mutex;

use crate::{
    archive::{Archive, catalog, job::Tracker, origin::restored_from, store::Folder},
    leader::{Leader, schedules::Timetable, startup},
    standby::Standby,
};

/// A node's backups and restore.
#[derive(Default)]
pub struct Backups {
    archive: Option<Arc<Archive>>,
    leader: Mutex<Option<Arc<Leader>>>,
    restore: Mutex<Option<(Restore, Tracker)>>,
    standby: Mutex<Option<Arc<Standby>>>,
}

impl Backups {
    /// Archives nothing unless there are settings.
    pub fn start(
        env: &Env,
        consensus: &Consensus,
        router: &Router,
        settings: Option<BackupSettings>,
        options: ArchiveOptions,
    ) -> Arc<Self> {
        let watch = hold::SourceWatch {
            env: env.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
        };
        env.tasks.spawn("job hold", watch.run());
        let Some(settings) = settings else {
            return Arc::default();
        };
        consensus.retention().retain_log_from(0);
        let archive = Arc::new(Archive::new(env, consensus, router, settings, options));
        startup::start(archive.clone());
        let backups = Arc::new(Self {
            archive: Some(archive.clone()),
            ..Self::default()
        });
        let this = backups.clone();
        env.tasks.spawn("backup", async move {
            let mut leadership = archive.consensus.leadership();
            loop {
                let term = leadership.borrow_and_update().map(|held| held.term());
                let leader = term.map(|term| Arc::new(Leader::new(&archive, term)));
                this.leader.lock().clone_from(&leader);
                let work = async {
                    match &leader {
                        Some(leader) => leader.run().await,
                        None => archive.follow().await,
                    }
                };
                tokio::select! {
                    () = archive.env.tasks.stopping() => return Ok(()),
                    Ok(()) = leadership.changed() => {}
                    () = work => {}
                }
            }
        });
        backups
    }

    fn leader(&self) -> Option<Arc<Leader>> {
        self.leader.lock().clone()
    }

    /// Adds what only this node knows to the group's stored status.
    pub fn status(&self, stored: BackupStatus) -> BackupStatus {
        BackupStatus {
            restored_from: stored.restored_from,
            enabled: self.archive.is_some(),
            live_schedules: true,
            can_encrypt: true,
            follower: self.follower_status(),
            source_moved: self.source_moved(),
            superseded_by: stored.superseded_by,
            uploaded_bytes: self
                .archive
                .as_ref()
                .map_or(0, |a| a.uploaded_bytes.load(Relaxed)),
            restore: self.restore.lock().as_ref().map(|(_, job)| job.get()),
            jobs_held: stored.jobs_held,
            restoring_files: stored.restoring_files,
            ..self.leader_status().unwrap_or_default()
        }
    }

    fn leader_status(&self) -> Option<BackupStatus> {
        let leader = self.leader()?;
        let mut status = leader.status();
        let files = leader.base.archive.files.progress.lock();
        status.copying_files = files.is_behind;
        status.error = status.error.or(files.error(0));
        if let Some(copy) = &mut status.copy {
            copy.error = copy.error.take().or(files.error(1));
        }
        Some(status)
    }

    /// The fields of [`Self::status`] that are read from the state.
    pub fn stored_status(view: &dyn View) -> BackupStatus {
        BackupStatus {
            restored_from: Rejoined::read(view)
                .map(|rejoined| rejoined.source)
                .or_else(|| restored_from(view)),
            superseded_by: Successor::of(view)
                .ok()
                .flatten()
                .map(|successor| successor.cluster),
            jobs_held: restored::job_hold(view).ok().flatten(),
            restoring_files: Pending::Files.is_in(view).unwrap_or(false),
            ..BackupStatus::default()
        }
    }

    fn archive(&self) -> Result<&Arc<Archive>, Problem> {
        self.archive.as_ref().ok_or_else(|| {
            let why = "backups are not configured; set FLOWER_BACKUP_URL on every node";
            errors::BACKUP_DISABLED.problem(why)
        })
    }

    /// Fails if this node has no backup store.
    pub fn check_enabled(&self) -> Result<(), Problem> {
        self.archive().map(drop)
    }

    /// Refuses to start an empty cluster under an id that has an archive, whose data it would hide.
    pub async fn check_unused(&self, call: &Bootstrap) -> Result<(), Problem> {
        let Some(Archive {
            env,
            consensus,
            settings,
            ..
        }) = self.archive.as_deref()
        else {
            return Ok(());
        };
        let has_data = consensus.me().cluster().is_some() || consensus.view().applied().is_some();
        // A later group may take the number of one that was removed.
        if has_data || call.group != GroupId(0) {
            return Ok(());
        }
        let (store, cluster) = (settings.store.clone(), &call.cluster);
        let list = async {
            let open = move || Folder::open(&store);
            let root = env.run_on(ThreadId::Backup, open).await??;
            catalog::timelines(&catalog::group_folder(&root, cluster, call.group)).await
        };
        let timelines = list.await.map_err(|why| {
            let why = format!("cannot tell whether cluster {cluster} has backups: {why:#}");
            errors::BACKUP_STORE_UNAVAILABLE.problem(why).retryable()
        })?;
        if timelines.is_empty() {
            return Ok(());
        }
        let why = format!(
            "the backup store holds an archive of cluster {cluster}; to get its data back, run \
             `flower restore`. To start empty, choose another cluster id or FLOWER_BACKUP_URL"
        );
        Err(errors::UNSAFE.titled("Bootstrap refused").problem(why))
    }

    /// Starts or polls a snapshot or drill.
    pub fn request(&self, call: TakeBackup) -> Result<Job, Problem> {
        self.check_enabled()?;
        if !(1..=MAX_NAME_BYTES).contains(&call.name.len()) {
            let why = format!("the backup name must be 1 to {MAX_NAME_BYTES} bytes long");
            return Err(errors::INVALID_ARGS.problem(why));
        }
        self.required_leader()?.maintenance.request(call)
    }

    /// Replaces, suspends or resets the schedules of the settings.
    pub fn set_schedules(&self, change: Schedules) -> Result<(), Problem> {
        let timetable = Timetable::new(&self.archive()?.settings, change)
            .map_err(|why| errors::INVALID_ARGS.problem(why))?;
        self.required_leader()?.scheduler.set(timetable);
        Ok(())
    }

    fn required_leader(&self) -> Result<Arc<Leader>, Problem> {
        let why = "the group has no leader at the moment; retry shortly";
        let no_leader = || errors::NOT_LEADER_CONFLICT.problem(why);
        self.leader().ok_or_else(|| no_leader().retryable())
    }

    /// Gives a stopping leader a moment to archive its last writes.
    pub async fn flush(&self) {
        if let Some(leader) = self.leader() {
            leader.flush().await;
        }
    }
}
