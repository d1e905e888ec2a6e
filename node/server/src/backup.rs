//! Backup and point-in-time recovery; see `docs/backup.md`.
//!
//! The leader archives the log and takes snapshots. All progress is recorded in the archive, and
//! only the group's id is replicated, so backups need no feature level.

mod ancestry;
mod archiver;
mod audit;
pub mod catalog;
mod clock;
pub mod copy;
mod download;
mod encryption;
mod fencing;
mod format;
mod job;
pub mod kept;
mod key_history;
mod keys;
mod leader;
pub mod lineage;
mod maintenance;
mod origin;
mod partition;
pub mod plan;
mod promotion;
mod restorable;
mod restore;
mod retention;
mod schedules;
pub(crate) mod standby;
pub mod store;
#[cfg(test)]
mod tests;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use anyhow::{Context, Result};
use flower_api::{
    ClusterId, admin,
    backup::{self, BackupStatus, Job, MAX_NAME_BYTES, Restore, Schedules, TakeBackup},
    wire::{self, Problem},
};
use flower_engine::{
    Space, View,
    key::meta,
    partition::{Successor, removal},
};
use parking_lot::Mutex;
use rand::rngs::StdRng;

use crate::{
    config::{ArchiveOptions, BackupSettings},
    consensus::{Consensus, Rejoined},
    env::{Env, ThreadId},
    partition::write::route::Router,
};
use catalog::Document;
pub use encryption::read_keys;
use format::{HEAD, Head};
pub(crate) use job::Tracker;
pub(crate) use kept::files::KeptFiles;
use leader::Leader;
use origin::restored_from;
pub(crate) use partition::Archived;
pub(crate) use restore::Mode;
pub use restore::rejoin_timeline;
use schedules::Timetable;
use store::Folder;

/// A node's backups and restore.
#[derive(Default)]
pub(crate) struct Backups {
    archive: Option<Arc<Archive>>,
    leader: Mutex<Option<Arc<Leader>>>,
    restore: Mutex<Option<(Restore, Tracker)>>,
    standby: Mutex<Option<Arc<standby::Standby>>>,
}

impl Backups {
    /// Starts no task unless there are settings.
    pub fn start(
        env: &Env,
        consensus: &Consensus,
        router: &Router,
        settings: Option<BackupSettings>,
        options: ArchiveOptions,
    ) -> Arc<Self> {
        let Some(settings) = settings else {
            return Arc::default();
        };
        consensus.retention().retain_log_from(0);
        let archive = Arc::new(Archive {
            env: env.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
            settings,
            options,
            root: Mutex::default(),
            salts: Mutex::new(env.seeds.child("backup salts").rng()),
            uploaded_bytes: AtomicU64::new(0),
        });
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

    pub fn status(&self, view: &dyn View) -> BackupStatus {
        BackupStatus {
            restored_from: Rejoined::read(view)
                .map(|rejoined| rejoined.source)
                .or_else(|| restored_from(view)),
            enabled: self.archive.is_some(),
            live_schedules: true,
            can_encrypt: true,
            follower: self.follower_status(),
            superseded_by: Successor::of(view).ok().flatten().map(|one| one.cluster),
            uploaded_bytes: self
                .archive
                .as_ref()
                .map_or(0, |a| a.uploaded_bytes.load(Relaxed)),
            restore: self.restore.lock().as_ref().map(|(_, job)| job.get()),
            ..self
                .leader()
                .map(|leader| leader.status())
                .unwrap_or_default()
        }
    }

    fn archive(&self) -> Result<&Archive, Problem> {
        self.archive.as_deref().ok_or_else(|| {
            let why = "backups are not configured; set FLOWER_BACKUP_URL on every node";
            Problem::new(409, backup::DISABLED, "Backups disabled", why)
        })
    }

    pub fn check_enabled(&self) -> Result<(), Problem> {
        self.archive().map(drop)
    }

    /// Starts or polls a snapshot or drill.
    pub fn request(&self, call: TakeBackup) -> Result<Job, Problem> {
        self.check_enabled()?;
        if !(1..=MAX_NAME_BYTES).contains(&call.name.len()) {
            let why = format!("the backup name must be 1 to {MAX_NAME_BYTES} bytes long");
            return Err(Problem::new(
                400,
                wire::code::INVALID_ARGS,
                "Invalid request",
                why,
            ));
        }
        self.required_leader()?.request(call)
    }

    /// Replaces, suspends or resets the schedules of the settings.
    pub fn set_schedules(&self, change: Schedules) -> Result<(), Problem> {
        let timetable = Timetable::new(&self.archive()?.settings, change)
            .map_err(|why| Problem::new(400, wire::code::INVALID_ARGS, "Invalid request", why))?;
        self.required_leader()?.set_timetable(timetable);
        Ok(())
    }

    fn required_leader(&self) -> Result<Arc<Leader>, Problem> {
        let why = "the group has no leader at the moment; retry shortly";
        let no_leader = || Problem::new(409, admin::code::NOT_LEADER, "Not the leader", why);
        self.leader().ok_or_else(|| no_leader().retryable())
    }

    /// Gives a stopping leader a moment to archive its last writes.
    pub async fn flush(&self) {
        if let Some(leader) = self.leader() {
            leader.flush().await;
            leader.flush_copy().await;
        }
    }
}

/// A node's access to the archive of its own group.
struct Archive {
    env: Env,
    consensus: Consensus,
    router: Router,
    settings: BackupSettings,
    options: ArchiveOptions,
    root: Mutex<Option<Folder>>,
    salts: Mutex<StdRng>,
    uploaded_bytes: AtomicU64,
}

impl Archive {
    fn cluster(&self) -> Result<ClusterId> {
        let cluster = self.consensus.me().cluster();
        cluster.context("the node has not joined a cluster")
    }

    async fn root(&self) -> Result<Folder> {
        if let Some(root) = self.root.lock().clone() {
            return Ok(root);
        }
        let (store, cluster) = (self.settings.store.clone(), self.cluster()?);
        let root = self
            .env
            .run_on(ThreadId::Archive, move || Folder::create(&store, &cluster))
            .await??;
        Ok(self.root.lock().insert(root).clone())
    }

    /// Makes the next request reread the credentials.
    fn disconnect(&self) {
        *self.root.lock() = None;
    }

    /// Every write and deletion goes through this folder.
    async fn group(&self) -> Result<Folder> {
        let me = self.consensus.me();
        let cluster = self.cluster()?;
        Ok(catalog::group_folder(
            &self.root().await?,
            &cluster,
            me.group,
        ))
    }

    /// The number of the current timeline.
    fn recovery(&self) -> Result<u32> {
        let recoveries = self.consensus.me().recovery().map_or(0, |last| last.number);
        Ok(removal::first_timeline(&*self.consensus.view())?.saturating_add(recoveries))
    }

    async fn timeline(&self) -> Result<Folder> {
        Ok(catalog::timeline_folder(
            &self.group().await?,
            self.recovery()?,
        ))
    }

    async fn upload(&self, folder: &Folder, name: &str, bytes: Vec<u8>) -> Result<()> {
        let size = bytes.len() as u64;
        folder.put(name, bytes).await?;
        self.uploaded_bytes.fetch_add(size, Relaxed);
        Ok(())
    }

    /// An empty head takes the place of a missing or corrupt one.
    async fn read_head(&self) -> Result<Head> {
        let head = Document::read(&self.timeline().await?, HEAD).await?;
        Ok(head.found().unwrap_or_default())
    }

    fn is_formed(&self) -> bool {
        matches!(
            self.consensus.view().get(Space::Meta, meta::FORMED),
            Ok(Some(_))
        )
    }

    /// A follower keeps unarchived entries in case it becomes the leader. It reads the head only
    /// when it has log to purge, and until that succeeds.
    async fn follow(&self) {
        let mut failing = false;
        loop {
            tokio::select! {
                biased;
                () = self.env.tick(self.settings.interval) => {}
                () = self.consensus.retention().archive_wanted(), if !failing => {}
            }
            if failing || self.consensus.retention().wants_purge() {
                let attempt = self.consensus.retention().begin_archive_attempt();
                let head = self.read_head().await;
                match &head {
                    Ok(head) => self.release_log(head),
                    Err(_) => self.disconnect(),
                }
                failing = head.is_err();
                attempt.finish(!failing);
            }
        }
    }

    fn release_log(&self, head: &Head) {
        self.consensus
            .retention()
            .retain_log_from(head.end().map_or(0, |end| end.index.saturating_add(1)));
    }
}
