//! Marks and deletes the objects that no row refers to. The engine decides; this does the I/O.
//!
//! All progress is in the store, below `CLUSTER/sweep`. Two sweeps may run at once, as after a change
//! of leader, because each deletes only what its own fresh reads allow.

use std::{collections::BTreeSet, time::Duration};

use flower_backup::KeptFiles;
use flower_engine::{
    admin::files::{
        Unused,
        sweep::{Mark, Sweep, SweepDecision, created_ms},
    },
    partition::Partition,
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::{
    Files,
    archives::EarlierArchive,
    maintenance::{CONCURRENCY, Failure, Result, Run, list},
    owner,
    store::Store,
};
use crate::files::locate::{RowLocation, unused_files};

/// Objects in one mark, and in one question to a group.
const BATCH: usize = 500;

/// Holds the time at which the last complete sweep ended.
const FINISHED: &str = "finished";
/// Written to read the store's clock.
const STARTED: &str = "started";
const MARKS: &str = "marks";

/// The inputs that a sweep reads before its first decision.
pub(super) struct SweepInputs {
    sweep: Sweep,
    kept: KeptFiles,
    /// An earlier archive or owner may refer to any object that was uploaded up to this time.
    spared_until_ms: Option<u64>,
}

impl Files {
    pub(super) fn sweep_key(&self, name: &str) -> super::Result<String> {
        Ok(format!("{}/sweep/{name}", self.own_folder()?))
    }

    /// `None` if there was none, or if it seems to lie in the future.
    pub(super) async fn since_last_sweep(&self, store: &Store) -> Result<Option<Duration>> {
        let stored = store.get(&self.sweep_key(FINISHED)?).await?;
        let at_ms = stored.and_then(|json| serde_json::from_slice::<u64>(&json).ok());
        let since_ms = at_ms.and_then(|at_ms| self.now_ms().checked_sub(at_ms));
        Ok(since_ms.map(Duration::from_millis))
    }
}

impl Run<'_> {
    async fn put_json(&self, key: &str, value: &(impl Serialize + Sync)) -> Result<()> {
        let json = serde_json::to_vec(value).unwrap_or_default();
        Ok(self.store.put(key, json).await?)
    }

    /// Reads the clocks and the backups.
    pub(super) async fn begin_sweep(&self) -> Result<SweepInputs> {
        let (files, store) = (self.files, &self.store);
        if files.is_superseded() {
            let why = "a standby was promoted in place of this cluster, and may need its files";
            return Err(Failure::Error(why.to_owned()));
        }
        let (key, now_ms) = (files.sweep_key(STARTED)?, files.now_ms());
        self.put_json(&key, &now_ms).await?;
        let store_ms = store.head(&key).await?.map_or(0, |entry| entry.modified_ms);
        let live = files.cluster.all_groups()?;
        let failed = |why: anyhow::Error| Failure::Error(format!("{why:#}"));
        let sweep = Sweep {
            now_ms,
            store_ms,
            grace_ms: files.settings.grace.as_millis() as u64,
            backups: files.backups.restorable(&live).await.map_err(failed)?,
        };
        let kept = files.backups.kept_files(now_ms).await.map_err(failed)?;
        let mut spared_until_ms = None;
        let key = files.sweep_key(owner::INHERITED)?;
        if let Some(note) = store.head(&key).await? {
            // An earlier owner goes on uploading until it has noticed.
            let margin_ms = sweep.grace_ms.max(2 * owner::PAUSE.as_millis() as u64);
            spared_until_ms = Some(note.modified_ms.saturating_add(margin_ms));
            let why = format!(
                "the objects from before this cluster took its folder; if no other cluster needs them, delete {key}"
            );
            list(&mut self.outcome.lock().skipped, why);
        }
        for EarlierArchive { url, left_ms, key } in files.note_archives(store).await? {
            spared_until_ms = spared_until_ms.max(Some(left_ms.saturating_add(sweep.grace_ms)));
            let why = format!(
                "the files that the earlier backups at {url} may refer to; once those are gone, delete {key}"
            );
            list(&mut self.outcome.lock().skipped, why);
        }
        Ok(SweepInputs {
            sweep,
            kept,
            spared_until_ms,
        })
    }

    /// Those of `objects` that no row, kept snapshot or earlier archive refers to.
    async fn unused(
        &self,
        inputs: &SweepInputs,
        place: RowLocation,
        partition: &Partition,
        mut objects: Vec<String>,
    ) -> Result<Unused> {
        objects.retain(|key| {
            inputs
                .spared_until_ms
                .is_none_or(|ms| created_ms(key) > Some(ms))
                && !inputs.kept.spares(partition, key, inputs.sweep.grace_ms)
        });
        let cluster = &self.files.cluster;
        Ok(unused_files(cluster, place, partition, objects).await?)
    }

    pub(super) async fn finish_sweep(&self) -> Result<()> {
        let key = self.files.sweep_key(FINISHED)?;
        self.put_json(&key, &self.files.now_ms()).await
    }

    /// The partitions that have objects or marks.
    pub(super) async fn stored_partitions(&self) -> Result<BTreeSet<Partition>> {
        let objects = format!("{}/files", self.files.own_folder()?);
        let mut names = self.store.folders(&objects).await?;
        names.extend(self.store.folders(&self.files.sweep_key(MARKS)?).await?);
        Ok(names.iter().flat_map(|name| Partition::new(name)).collect())
    }

    pub(super) async fn sweep(
        &self,
        inputs: &SweepInputs,
        place: RowLocation,
        partition: &Partition,
    ) -> Result<()> {
        let sweep = &inputs.sweep;
        let marks = self.files.sweep_key(&format!("{MARKS}/{partition}"))?;
        let folder = self.files.folder_of(partition)?;
        let mut listing = self.store.list(&marks);
        while let Some(entry) = listing.next().await? {
            let key = format!("{marks}/{}", entry.name);
            let Some(json) = self.store.get(&key).await? else {
                continue;
            };
            let verdict = match serde_json::from_slice::<Mark>(&json) {
                Ok(mark) if !sweep.is_due(&mark, entry.modified_ms) => SweepDecision::Wait,
                Ok(mark) => {
                    let mut objects = mark.objects().to_vec();
                    objects.retain(|key| key.rsplit_once('/').unwrap_or_default().0 == folder);
                    let current = self.unused(inputs, place, partition, objects).await?;
                    sweep.decide(&mark, entry.modified_ms, &current, self.files.now_ms())
                }
                Err(_) => SweepDecision::Forget,
            };
            self.apply(&key, verdict).await?;
        }
        let (mut listing, mut is_listed) = (self.store.list(&folder), false);
        while !is_listed {
            let mut objects = Vec::new();
            while objects.len() < BATCH && !is_listed {
                let entry = listing.next().await?;
                is_listed = entry.is_none();
                let entry = entry.filter(|entry| created_ms(&entry.name).is_some());
                objects.extend(entry.map(|entry| format!("{folder}/{}", entry.name)));
            }
            if objects.is_empty() {
                break;
            }
            let unused = self.unused(inputs, place, partition, objects).await?;
            if !unused.objects.is_empty() {
                self.outcome.lock().unused += unused.objects.len() as u64;
                let key = format!("{marks}/{}", self.files.new_name());
                self.put_json(&key, &sweep.mark(unused, self.files.now_ms()))
                    .await?;
            }
        }
        Ok(())
    }

    /// Carries out the verdict on the mark at `key`.
    async fn apply(&self, key: &str, verdict: SweepDecision) -> Result<()> {
        match verdict {
            SweepDecision::Wait => return Ok(()),
            SweepDecision::Replace(expired) => return self.put_json(key, &expired).await,
            SweepDecision::Forget => {}
            SweepDecision::Delete(objects) => {
                let deletions = Vec::from_iter(objects.iter().map(|key| self.delete(key)));
                let deletions = stream::iter(deletions).buffer_unordered(CONCURRENCY);
                deletions.try_collect::<()>().await?;
                // Afterwards, so that nothing copies them again. After a failure the mark stays.
                for backup in 0..self.files.backups.stores() {
                    self.delete_copies(backup, &objects).await?;
                }
            }
        }
        Ok(self.store.delete(key).await?)
    }

    /// An object is in several marks, so it may be gone already.
    async fn delete(&self, key: &str) -> Result<()> {
        if self.store.probe(key).await?.is_some() {
            self.store.delete(key).await?;
            self.outcome.lock().deleted += 1;
        }
        Ok(())
    }

    async fn delete_copies(&self, backup: usize, objects: &[String]) -> Result<()> {
        let Some(archive) = self.files.backups.file_archive(backup).await? else {
            let why = "a backup store is not ready, and keeps its copies of deleted files for now";
            return Err(Failure::Busy(why.to_owned()));
        };
        let mut deletions = Vec::new();
        for key in objects {
            if let [_, _, partition, name] = key.split('/').collect::<Vec<_>>()[..] {
                deletions.push(archive.delete(partition, name));
            }
        }
        let deletions = stream::iter(deletions).buffer_unordered(CONCURRENCY);
        Ok(deletions.try_collect::<()>().await?)
    }
}
