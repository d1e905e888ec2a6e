//! Compares the whole file store with the backups: when a store or a key is new, with each sweep's
//! interval, and in drills. It copies what the backlog cannot know of.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use flower_api::{backup::encryption::PLAINTEXT, files::Task};
use flower_backup::{
    FileArchive, FileListing,
    archive::files::{FileCopy, FileRequest, FileTask, Summary},
};
use flower_engine::{
    admin::files::sweep::created_ms,
    partition::{Command, Partition, restored::Pending},
};
use flower_runtime::env::Mono;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    Files,
    check::Depth,
    maintenance::{CONCURRENCY, Failure, POLL, Result},
    store::{Entry, Store},
};

/// The objects that are in memory at once.
const BATCH: usize = 500;
/// About how much of the copies one drill downloads.
const SAMPLE_BYTES: u64 = 256 << 20;
/// How far the store's clock may be behind the node's.
const CLOCK_MARGIN_MS: u64 = 300_000;

/// One comparison with one store.
struct Survey<'a> {
    files: &'a Files,
    store: &'a Store,
    archive: &'a FileArchive,
    /// In a drill, the summary that the archive must live up to.
    promised: Option<Summary>,
    found: Mutex<Findings>,
}

#[derive(Default)]
struct Findings {
    bytes: u64,
    /// Whether a copy has changed its key.
    has_reencrypted: bool,
    /// The first copy that was missing or damaged.
    damage: Option<String>,
}

impl Survey<'_> {
    /// Returns the ids of the keys that the archive had copies under.
    async fn run(&self) -> Result<BTreeSet<String>> {
        let objects = format!("{}/files", self.files.own_folder()?);
        let (names, mut keys) = (self.store.folders(&objects).await?, BTreeSet::new());
        for partition in names.iter().flat_map(|name| Partition::new(name)) {
            let copies = self.archive.list(partition.name()).await?;
            let mut listing = self.store.list(&self.files.folder_of(&partition)?);
            let mut is_listed = false;
            while !is_listed {
                let mut batch = Vec::new();
                while batch.len() < BATCH && !is_listed {
                    let object = listing.next().await?;
                    is_listed = object.is_none();
                    let object = object.filter(|object| created_ms(&object.name).is_some());
                    batch.extend(object.map(|object| self.visit(&partition, &copies, object)));
                }
                let visits = stream::iter(batch).buffer_unordered(CONCURRENCY);
                visits.try_collect::<()>().await?;
            }
            keys.extend(copies.keys);
        }
        Ok(keys)
    }

    async fn visit(
        &self,
        partition: &Partition,
        copies: &FileListing,
        object: Entry,
    ) -> Result<()> {
        let (files, stores) = (self.files, (self.store, self.archive));
        let copy = FileCopy {
            name: object.name,
            key: self.archive.key.clone(),
            size: object.size,
        };
        self.found.lock().bytes += copy.size;
        let mut damage = None;
        if !copies.has(&copy) {
            let was_absent = files.back_up(stores, partition, &copy).await?;
            let is_old =
                |promised: &Summary| object.modified_ms + CLOCK_MARGIN_MS < promised.complete_ms;
            if was_absent && self.promised.as_ref().is_some_and(is_old) {
                damage = Some(format!("{partition}/{} was missing", copy.name));
            }
            self.found.lock().has_reencrypted |= !was_absent;
        } else if self.is_sampled(&copy) {
            for file in self.archive.find(partition.name(), &copy.name).await? {
                damage = damage.or(files.damage_of(&file).await?);
            }
            if damage.is_some() {
                files.write_copy(stores, partition, &copy, None).await?;
            }
        }
        let found = &mut *self.found.lock();
        found.damage = found.damage.take().or(damage);
        Ok(())
    }

    /// Each drill reads other copies, since each follows another comparison.
    fn is_sampled(&self, copy: &FileCopy) -> bool {
        self.promised.as_ref().is_some_and(|promised| {
            let mut hasher = DefaultHasher::new();
            (promised.complete_ms, copy).hash(&mut hasher);
            let every = promised.bytes.div_ceil(SAMPLE_BYTES).max(1);
            hasher.finish().is_multiple_of(every)
        })
    }
}

/// When a store is compared next, as far as this leader knows.
#[derive(Default)]
struct Schedule {
    due: Mono,
    key: Option<String>,
}

impl Files {
    /// Compares one store with the file store, and returns the damage that a drill has repaired.
    async fn survey(
        &self,
        archive: &FileArchive,
        promised: Option<Summary>,
    ) -> Result<Option<String>> {
        let (store, complete_ms) = (&self.store().await?, self.now_ms());
        let mut survey = Survey {
            files: self,
            store,
            archive,
            promised,
            found: Mutex::default(),
        };
        let mut keys = survey.run().await?;
        let mut found = std::mem::take(survey.found.get_mut());
        if found.has_reencrypted {
            // Only another listing shows whether the earlier keys are still needed.
            survey.promised = None;
            keys = survey.run().await?;
        }
        let key = archive.key.clone();
        keys.extend(Some(key.clone()).filter(|key| key != PLAINTEXT && found.bytes > 0));
        let summary = Summary {
            complete_ms,
            key,
            keys: keys.into_iter().collect(),
            bytes: found.bytes,
        };
        archive.set_summary(&summary).await?;
        Ok(found.damage.take())
    }

    /// Compares one store unless that is recent. Returns how long the result lasts, or `None` if the
    /// store is not ready.
    async fn survey_if_due(&self, backup: usize) -> Result<Option<std::time::Duration>> {
        let Some(archive) = self.backups.file_archive(backup).await? else {
            return Ok(None);
        };
        let (summary, interval) = (archive.summary().await?, self.sweep_interval());
        if backup == 0 {
            let is_behind = summary.is_none();
            self.backups.report_files(|all| all.is_behind = is_behind);
        }
        let current = summary.filter(|summary| summary.key == archive.key);
        let age_ms = current.and_then(|summary| self.now_ms().checked_sub(summary.complete_ms));
        let left = age_ms.and_then(|ms| interval.checked_sub(std::time::Duration::from_millis(ms)));
        if left.is_none() {
            self.survey(&archive, None).await?;
        }
        if backup == 0 {
            self.backups.report_files(|all| all.is_behind = false);
        }
        Ok(Some(left.unwrap_or(interval)))
    }

    /// Runs a check, which also copies the objects that rows name elsewhere, and fetches lost ones.
    /// Returns the first file that remains missing.
    async fn check_rows(&self, depth: Depth) -> Result<Option<String>> {
        let outcome = Mutex::default();
        self.run(Task::Check, depth, None, &outcome).await;
        let mut outcome = outcome.into_inner();
        match outcome.errors.is_empty() {
            true => Ok(outcome.missing_files.pop()),
            false => Err(Failure::Error(outcome.errors.join("; "))),
        }
    }

    async fn serve_request(&self, task: FileTask) -> Result<()> {
        let fail = |why: String| Err(Failure::Error(why));
        if !self.leads_files() {
            return Ok(());
        }
        if task == FileTask::Verify
            && self.has_objects(&self.store().await?).await?
            && !self.is_superseded()
            && let Some(file) = self.check_rows(Depth::Sizes).await?
        {
            return fail(format!(
                "neither the file store nor a backup has the file {file}; run `flower files check`"
            ));
        }
        let archive = match self.backup_stores().is_empty() {
            true => return Ok(()),
            false => self.backups.file_archive(0).await?,
        };
        let Some(archive) = archive else {
            return fail("the backup store does not take this cluster's files yet".to_owned());
        };
        self.work_off_backlog(0).await?;
        let summary = archive.summary().await?;
        if task == FileTask::Flush && summary.is_some() {
            return Ok(());
        }
        let promised = (task == FileTask::Verify).then(|| summary.unwrap_or_default());
        match self.survey(&archive, promised).await? {
            Some(why) => fail(format!(
                "the archive had lost a file, which was copied again: {why}"
            )),
            None => Ok(()),
        }
    }

    /// Compares one store while this node leads group 0. Never returns.
    pub(super) async fn keep_surveying(&self, backup: usize) {
        let (group, mut schedule) = (&self.group, Schedule::default());
        let Some(settings) =
            (group.settings.backup.as_ref()).filter(|_| self.backup_stores().contains(&backup))
        else {
            return std::future::pending().await;
        };
        loop {
            group.env.tick(settings.interval).await;
            let key = self.backups.file_key();
            if !self.leads_files() {
                schedule = Schedule::default();
                self.backups.report_files(|all| {
                    (all.is_behind, all.survey_errors[backup]) = (false, None);
                });
            } else if key != schedule.key || group.now() >= schedule.due {
                let result = self.survey_if_due(backup).await;
                let pause = match result {
                    Ok(Some(left)) => left,
                    Ok(None) => settings.interval,
                    Err(_) => settings.probe_interval(),
                };
                let (due, error) = (group.now() + pause, self.backup_error(result));
                schedule = Schedule { due, key };
                self.backups
                    .report_files(|all| all.survey_errors[backup] = error);
            }
        }
    }

    /// Answers the snapshots and drills of this node. Never returns.
    pub(super) async fn keep_serving(&self, requests: Option<mpsc::Receiver<FileRequest>>) {
        if let Some(mut requests) = requests {
            while let Some((task, mut reply)) = requests.recv().await {
                let result = tokio::select! {
                    biased;
                    () = reply.closed() => continue,
                    result = self.serve_request(task) => result,
                };
                let _ = reply.send(result.map_err(Failure::into_text));
            }
        }
        std::future::pending().await
    }

    /// Gives a restored cluster its own copy of every file, and records that. Never returns.
    pub(super) async fn keep_restoring(&self) {
        let (group, mut pause) = (&self.group, POLL / 60);
        let mut leadership = group.consensus.leadership();
        loop {
            let is_leader = leadership.borrow_and_update().is_some();
            let is_pending = Pending::Files.is_in(&*group.consensus.view());
            if !is_leader || group.id().0 > 0 || is_pending.is_ok_and(|pending| !pending) {
                if leadership.changed().await.is_err() {
                    return std::future::pending().await;
                }
                continue;
            }
            group.env.tick(pause).await;
            if !self.leads_files() || self.cluster.all_groups().is_err() {
                continue;
            }
            let restore = async {
                self.check_rows(Depth::Shared).await?;
                let settle = Command::Settle(Pending::Files);
                Result::Ok(
                    self.cluster
                        .run_in(group.id(), settle, group.now() + POLL)
                        .await?,
                )
            };
            if let Err(why) = restore.await {
                warn!(
                    why = why.into_text(),
                    "cannot copy the files of the restore; will retry"
                );
                pause = POLL.min(2 * pause);
            }
        }
    }
}
