//! Snapshots, retention and restore drills. They run one at a time, beside log archiving.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow, bail};
use flower_api::{
    GroupId,
    backup::{Drill, Job, Restored, TakeBackup, Target},
    errors,
    wire::Problem,
};
use flower_runtime::env::{Mono, ThreadId};
use flower_store::SnapshotReader;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{drill, retention::Retention, schedules::Scheduler};
use crate::{
    archive::{
        Archive,
        archiver::Archiver,
        base::Base,
        chunk::Damaged,
        clock::TOLERANCE_MS,
        files::FileTask,
        format::{self, MANIFESTS, Manifest, PARTS, Pair},
        health::Health,
        inventory::{self, Inventory},
        job::Tracker,
        keys::Keys,
        parts,
        store::{LONG_RETRY, SHORT_RETRY, retrying},
        term::Term,
    },
    restore::download::{NoRoom, UNCOMPARED},
    restore::plan::Plan,
};

const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// On-demand requests that are remembered, whether waiting or finished.
const MAX_REQUESTS: usize = 64;

pub(crate) struct Maintenance {
    archive: Arc<Archive>,
    term: Arc<Term>,
    inventory: Arc<Inventory>,
    keys: Arc<Keys>,
    archiver: Arc<Archiver>,
    scheduler: Arc<Scheduler>,
    retention: Retention,
    requests: Mutex<Vec<(TakeBackup, Tracker)>>,
    requested: Notify,
    pub health: Health,
}

impl Maintenance {
    pub fn new(base: &Base, scheduler: &Arc<Scheduler>) -> Self {
        Self {
            archive: base.archive.clone(),
            term: base.term.clone(),
            inventory: base.inventory.clone(),
            keys: base.keys.clone(),
            archiver: base.archiver.clone(),
            scheduler: scheduler.clone(),
            retention: Retention::new(base),
            requests: Mutex::default(),
            requested: Notify::new(),
            health: Health::new("backup maintenance"),
        }
    }

    pub fn request(&self, call: TakeBackup) -> Result<Job, Problem> {
        let requests = &mut *self.requests.lock();
        if let Some(at) = requests.iter().position(|(known, _)| *known == call) {
            if let Some(job) = requests[at].1.poll(self.archive.env.clock.mono()) {
                return Ok(job);
            }
            requests.remove(at);
        }
        if requests.len() >= MAX_REQUESTS {
            let Some(finished) = requests.iter().position(|(_, job)| !job.is_running()) else {
                let why = format!("{MAX_REQUESTS} backups are already waiting; retry later");
                return Err(errors::OVERLOADED.problem(why).retryable());
            };
            requests.remove(finished);
        }
        requests.push((call, Tracker::default()));
        self.requested.notify_one();
        Ok(Job::default())
    }

    pub async fn run(&self) {
        let clock = &self.archive.env.clock;
        let (mut backoff, mut retry_at) = (MIN_BACKOFF, Mono::default());
        loop {
            tokio::select! {
                biased;
                () = self.inventory.changed.notified() => {}
                () = self.requested.notified() => {}
            }
            while let Some((call, job)) = self.next_request() {
                job.finish(&self.serve(call, &job).await);
            }
            if clock.mono() < retry_at || self.archiver.health.error().is_some() {
                continue;
            }
            let result = self.run_schedules().await;
            (retry_at, backoff) = match result {
                Ok(()) => (Mono::default(), MIN_BACKOFF),
                Err(_) => (clock.mono() + backoff, MAX_BACKOFF.min(2 * backoff)),
            };
            self.health.record(&self.archive, &result);
        }
    }

    fn next_request(&self) -> Option<(TakeBackup, Tracker)> {
        let requests = self.requests.lock();
        requests.iter().find(|(_, job)| job.is_running()).cloned()
    }

    async fn serve(&self, call: TakeBackup, job: &Tracker) -> Result<()> {
        self.archiver.confirm().await?;
        if call.verify {
            return self.drill(job).await;
        }
        self.inventory
            .audit(&self.archive.timeline().await?.patient())
            .await?;
        let name = Some(call.name);
        let snapshots = self.inventory.catalog().snapshots();
        let snapshot = match snapshots.into_iter().find(|known| known.name == name) {
            Some(known) => known,
            None => self.snapshot(name, job).await?.summary(),
        };
        self.ask_files(FileTask::Flush).await?;
        job.update(|job| job.snapshot = Some(snapshot));
        Ok(())
    }

    /// Group 0 copies the files of all groups.
    async fn ask_files(&self, task: FileTask) -> Result<()> {
        match self.archive.consensus.me().group {
            GroupId(0) => self.archive.files.run(task).await,
            _ => Ok(()),
        }
    }

    async fn run_schedules(&self) -> Result<()> {
        if !self.inventory.is_audited() {
            self.archiver.archive_log(false).await?;
            self.inventory
                .audit(&self.archive.timeline().await?)
                .await?;
        }
        let timetable = self.scheduler.timetable().await?;
        let now_ms = self.archive.now_ms();
        let snapshot_due = {
            let catalog = self.inventory.catalog();
            let last = catalog.last_snapshot(now_ms);
            let last_ms = last.map(|last| last.point.time_ms());
            // Without a sound snapshot the log is useless, so a suspension does not skip that one.
            self.inventory.needs_snapshot()
                || self.keys.has_outdated_key()
                || timetable.is_snapshot_due(last_ms, now_ms)
        };
        if snapshot_due {
            self.snapshot(None, &Tracker::default()).await?;
        }
        let last_ms = self.inventory.drill().map(|last| last.at_ms);
        // A drill that a fast clock has dated in the future does not count.
        let last_ms = last_ms.filter(|ms| *ms <= self.archive.now_ms() + TOLERANCE_MS);
        let timetable = self.scheduler.timetable().await?;
        // A drill would wait for those files, and snapshots for the drill.
        let awaits_files = self.archive.files.progress.lock().is_behind;
        if timetable.is_drill_due(last_ms, self.archive.now_ms()) && !awaits_files {
            // A failure is reported as the drill's result.
            let _ = self.drill(&Tracker::default()).await;
        }
        let schedule = self.scheduler.timetable().await?.snapshots;
        self.retention.enforce(&schedule).await
    }

    async fn snapshot(&self, name: Option<String>, job: &Tracker) -> Result<Manifest> {
        let archive = &self.archive;
        // Nothing is uploaded unless the archive is known to be this group's.
        retrying(SHORT_RETRY, || self.archiver.archive_log(false)).await?;
        let timeline = archive.timeline().await?.patient();
        let (point, view) = self.term.current().await?;
        if let Some(why) = view.damage() {
            bail!(no_snapshot(why));
        }
        let (id, parts) = (point.id(), timeline.child(PARTS));
        let mut manifest = Manifest {
            name,
            point,
            parts: 0,
            bytes: 0,
            stored_bytes: view.totals().stored_bytes(),
            verified: true,
            keys: Vec::new(),
        };
        let reader = SnapshotReader::new(view);
        let uploaded = tokio::select! {
            done = parts::upload(archive, &self.keys, reader, &parts, &mut manifest, job) => done,
            why = archive.consensus.hold().ended() => Err(anyhow!("the snapshot was {why}")),
        };
        if let Err(error) = uploaded {
            // If this fails too, retention removes the parts after the next snapshot.
            let _ = parts
                .delete(move |name| Pair::parse(name) == Some(id))
                .await;
            return Err(error);
        }
        // Confirms leadership, and extends the archived log past the snapshot.
        retrying(LONG_RETRY, || self.archiver.archive_log(true)).await?;
        let encoded = format::encode(&manifest)?;
        let _listing = self.inventory.listing.lock().await;
        archive
            .upload(&timeline.child(MANIFESTS), &id.manifest(), encoded)
            .await?;
        let (revision, bytes) = (manifest.point.revision.0, manifest.bytes);
        info!(revision, bytes, "uploaded a backup snapshot");
        self.inventory.add_snapshot(manifest.clone());
        Ok(manifest)
    }

    /// Reads the objects back that no drill has read, then restores the latest archived state and
    /// discards it. The download compares its checksum with the one that the live state had at the
    /// same log entry. Group 0 also checks the files.
    async fn drill(&self, job: &Tracker) -> Result<()> {
        let began_at = self.archive.consensus.view().revision();
        let result = async {
            let restored = self.restore_and_discard(job).await?;
            self.ask_files(FileTask::Verify).await.map(|()| restored)
        };
        let result = result.await;
        let drill = Drill {
            at_ms: self.archive.now_ms(),
            revision: result
                .as_ref()
                .map_or(began_at, |restored| restored.revision),
            error: result.as_ref().err().map(|error| format!("{error:#}")),
        };
        match &drill.error {
            Some(error) => error!(error, "the restore drill failed"),
            None => info!(revision = drill.revision.0, "the restore drill passed"),
        }
        self.inventory.set_drill(drill);
        result.map(|restored| job.update(|job| job.restored = Some(restored)))
    }

    /// Narrows the windows to the objects that are there, and fails if any is missing or corrupt. It
    /// downloads the snapshots at `indexes`, and the log after those.
    async fn read_back(&self, indexes: std::ops::Range<u64>) -> Result<()> {
        let timeline = self.archive.timeline().await?.patient();
        let suspects = self.inventory.corrupt();
        let corrupt = drill::find_corrupt(&self.archive.env, &timeline, indexes, &suspects);
        self.inventory.set_corrupt(corrupt.await?);
        let loss = self.inventory.audit(&timeline).await?;
        let damage = self.inventory.catalog().data_damage();
        (loss.or(inventory::summary(&damage))).map_or(Ok(()), |why| Err(anyhow!(why)))
    }

    async fn restore_and_discard(&self, job: &Tracker) -> Result<Restored> {
        let (env, consensus) = (&self.archive.env, &self.archive.consensus);
        let passed = self.inventory.drill().filter(|last| last.error.is_none());
        let catalog = self.inventory.catalog();
        let first = passed.map_or(0, |last| drill::snapshot_before(&catalog, last.at_ms));
        // The restore reads the rest.
        let newest = drill::snapshot_before(&catalog, u64::MAX);
        self.read_back(first..newest).await?;
        if self.keys.has_outdated_key() || self.inventory.catalog().needs_snapshot() {
            self.snapshot(None, &Tracker::default()).await?;
        }
        let (root, cluster) = (
            self.archive.root().await?.patient(),
            self.archive.cluster()?,
        );
        let group = consensus.me().group;
        let mut plan = Plan::in_window(&root, cluster, group, Target::Latest, &*env.clock).await?;
        let downloaded = crate::restore::download(env, consensus, &mut plan, job).await;
        if downloaded.as_ref().is_err_and(|error| error.is::<NoRoom>()) {
            self.read_back(newest..u64::MAX).await?;
            return Ok(Restored {
                source: plan.source,
                revision: plan.end.revision,
                state_checksum: String::new(),
                time_ms: None,
                warnings: Vec::new(),
            });
        }
        let is_damaged = match &downloaded {
            Ok((_, restored)) => restored.warnings.iter().any(|why| why != UNCOMPARED),
            Err(error) => error.is::<Damaged>(),
        };
        if is_damaged {
            self.inventory.want_snapshot();
            // The error of the restore says more than that of the listing.
            let _ = self.read_back(newest..u64::MAX).await;
        }
        let (state, restored) = downloaded?;
        env.run_on(ThreadId::Backup, move || drop(state)).await?;
        if restored.warnings == [UNCOMPARED] {
            bail!(
                "the archive restores completely, but this node's state file is damaged, so the \
                 two cannot be compared; replace the node"
            );
        }
        inventory::summary(&restored.warnings).map_or(Ok(restored), |why| Err(anyhow!(why)))
    }
}

/// The error of a leader whose state file has this damage.
pub(crate) fn no_snapshot(why: &str) -> String {
    format!("cannot take a snapshot, because the leader's state file is damaged: {why}")
}
