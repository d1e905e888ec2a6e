//! Copies new objects to the backups within seconds.
//!
//! Whoever writes an object leaves an empty note for each store in `CLUSTER/sweep/backlog`, before a
//! row names the object. The leader of group 0 works the notes off, so no crash loses one.

use flower_backup::{FileArchive, archive::files::FileCopy};
use flower_engine::partition::Partition;
use flower_runtime::env::Mono;
use futures::{StreamExt, stream};

use super::{
    Files,
    maintenance::{CONCURRENCY, Result},
    store::Store,
};

/// The notes that are in memory at once.
const BATCH: usize = 500;

impl Files {
    /// The numbers of the stores that get copies.
    pub(super) fn backup_stores(&self) -> std::ops::Range<usize> {
        0..self.backups.stores() * usize::from(self.settings.is_backed_up)
    }

    fn backlog_of(&self, backup: usize) -> super::Result<String> {
        self.sweep_key(&format!("backlog/{backup}"))
    }

    /// Has an object of this cluster copied to its backups.
    pub(super) async fn queue_backup(&self, store: &Store, key: &str) -> super::Result<()> {
        let mut segments = key.rsplit('/');
        let (name, partition) = (segments.next(), segments.next());
        let note = format!(
            "{}.{}",
            partition.unwrap_or_default(),
            name.unwrap_or_default()
        );
        for backup in self.backup_stores() {
            let key = format!("{}/{note}", self.backlog_of(backup)?);
            store.put(&key, Vec::new()).await?;
        }
        Ok(())
    }

    /// Copies the objects that have a note for one store. Returns false if that store is not ready.
    pub(super) async fn work_off_backlog(&self, backup: usize) -> Result<bool> {
        let (store, folder) = (self.store().await?, self.backlog_of(backup)?);
        let (mut listing, mut archive) = (store.list(&folder), None);
        // An object that cannot be copied must not hold up those behind it.
        let mut result = Ok(true);
        loop {
            let mut notes = Vec::new();
            while notes.len() < BATCH
                && let Some(note) = listing.next().await?
            {
                notes.push(note.name);
            }
            let is_last = notes.len() < BATCH;
            if !notes.is_empty() {
                if archive.is_none() {
                    archive = self.backups.file_archive(backup).await?;
                }
                let Some(archive) = &archive else {
                    return Ok(false);
                };
                let count = notes.len();
                let copy = |note| self.work_off((&store, archive), &folder, note);
                let copies = stream::iter(Vec::from_iter(notes.into_iter().map(copy)));
                let failures = copies.buffer_unordered(CONCURRENCY);
                let failures = failures.filter_map(|done| std::future::ready(done.err()));
                // As many failures as there are requests in flight mean that a store is down.
                let mut failures: Vec<_> = failures.take(CONCURRENCY).collect().await;
                let is_down = failures.len() == CONCURRENCY.min(count);
                result = failures.pop().map_or(result, Err);
                if is_down {
                    return result;
                }
            }
            if is_last {
                return result;
            }
        }
    }

    async fn work_off(
        &self,
        stores: (&Store, &FileArchive),
        folder: &str,
        note: String,
    ) -> Result<()> {
        let (store, archive) = stores;
        if let Some((partition, name)) = note.rsplit_once('.')
            && let Ok(partition) = Partition::new(partition)
            && let Some(object) = store
                .head(&format!("{}/{name}", self.folder_of(&partition)?))
                .await?
        {
            let copy = FileCopy {
                name: object.name,
                key: archive.key.clone(),
                size: object.size,
            };
            self.back_up(stores, &partition, &copy).await?;
        }
        Ok(store.delete(&format!("{folder}/{note}")).await?)
    }

    /// Works off one store's backlog while this node leads group 0. Never returns.
    pub(super) async fn keep_working_off(&self, backup: usize) {
        let (group, mut seen, mut due) = (&self.group, None, Mono::default());
        let Some(settings) =
            (group.settings.backup.as_ref()).filter(|_| self.backup_stores().contains(&backup))
        else {
            return std::future::pending().await;
        };
        loop {
            group.env.tick(settings.interval).await;
            if !self.leads_files() {
                self.backups
                    .report_files(|all| all.backlog_errors[backup] = None);
                continue;
            }
            // An upload to this group changes its revision. Those to others are found by polling.
            let has_files = self.are_declared().unwrap_or(true);
            let revision = has_files.then(|| group.consensus.view().revision());
            if revision == seen && group.now() < due {
                continue;
            }
            let result = self.work_off_backlog(backup).await;
            let is_shared = self.cluster.all_groups().is_ok_and(|all| all.len() > 1);
            let pause = match result {
                Ok(true) if !(has_files && is_shared) => settings.heartbeat(),
                _ => 5 * settings.interval,
            };
            (seen, due) = (revision, group.now() + pause);
            let error = self.backup_error(result);
            self.backups
                .report_files(|all| all.backlog_errors[backup] = error);
        }
    }

    /// The text of a failure, after which the stores' credentials are read again.
    pub(super) fn backup_error<T>(&self, result: Result<T>) -> Option<String> {
        let why = result.err()?.into_text();
        warn!(why, "the backup of files failed; will retry");
        self.backups.reconnect();
        Some(why)
    }
}
