//! The folders of the clusters that this one has its data from, and what still depends on them.
//!
//! A row that was deleted before its object was copied remains in the backups, and nothing lists it.
//! So each folder has a note with the time by which all listed objects had been copied from it.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{backup::Source, files::Outcome};
use flower_backup::archive::catalog::format_time;
use flower_engine::{Space, View, data::key::meta};
use parking_lot::Mutex;
use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::{
    ESCAPED, Files,
    maintenance::{Result, list},
    store::Store,
};

const NOTES: &str = "sources";
/// The folders in which a lost object is looked for.
const MAX_FOLDERS: usize = 64;

/// A listing has the names as the store escapes them.
fn unescaped(name: &str) -> String {
    percent_decode_str(name).decode_utf8_lossy().into_owned()
}

/// The folders of the clusters in a store; none if they cannot be listed.
pub(super) async fn folders(store: &Store) -> Vec<String> {
    let names = store.folders("").await.unwrap_or_default();
    let names = names.iter().take(MAX_FOLDERS);
    names.map(|name| unescaped(name)).collect()
}

/// Where else an object may be. A row in a backup names the `original`, even if only the copy that a
/// later cluster has made is left. Copies keep the name, which is unique.
pub(super) fn other_copies(folders: &[String], own: &str, original: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for (_, rest) in [own, original].iter().filter_map(|key| key.split_once('/')) {
        keys.extend(folders.iter().map(|folder| format!("{folder}/{rest}")));
    }
    keys.retain(|key| key != own && key != original);
    keys
}

/// One run's access to the notes.
pub(super) struct Sources<'a> {
    files: &'a Files,
    store: &'a Store,
    /// The folders that this run has copied from.
    used: tokio::sync::Mutex<BTreeSet<String>>,
}

impl<'a> Sources<'a> {
    pub fn new(files: &'a Files, store: &'a Store) -> Self {
        Self {
            files,
            store,
            used: tokio::sync::Mutex::default(),
        }
    }

    fn key(&self, folder: &str) -> super::Result<String> {
        self.files.sweep_key(&format!("{NOTES}/{folder}"))
    }

    async fn write(&self, folder: &str, copied_ms: Option<u64>) -> Result<()> {
        let json = serde_json::to_vec(&copied_ms).unwrap_or_default();
        Ok(self.store.put(&self.key(folder)?, json).await?)
    }

    /// Call it before an object is copied.
    pub async fn note_use(&self, key: &str) -> Result<()> {
        let folder = key.split('/').next().unwrap_or_default();
        let mut used = self.used.lock().await;
        if folder != self.files.own_folder()? && !used.contains(folder) {
            self.write(folder, None).await?;
            used.insert(folder.to_owned());
        }
        Ok(())
    }

    /// The source folders that still hold files, each with the time in its note.
    pub async fn read(&self) -> Result<BTreeMap<String, Option<u64>>> {
        let group = &self.files.group;
        let record = group.stored(group.consensus.view().get(Space::Meta, meta::RESTORED_FROM))?;
        let source = record.and_then(|json| serde_json::from_slice::<Source>(&json).ok());
        let source =
            source.map(|source| utf8_percent_encode(&source.cluster.0, ESCAPED).to_string());
        let mut folders = BTreeSet::from_iter(source);
        let mut listing = self.store.list(&self.files.sweep_key(NOTES)?);
        while let Some(entry) = listing.next().await? {
            folders.insert(unescaped(&entry.name));
        }
        folders.remove(&self.files.own_folder()?);
        let mut sources = BTreeMap::new();
        for folder in folders {
            if !self
                .store
                .folders(&format!("{folder}/files"))
                .await?
                .is_empty()
            {
                let note = self.store.get(&self.key(&folder)?).await?;
                sources.insert(
                    folder,
                    note.and_then(|json| serde_json::from_slice(&json).ok()),
                );
            }
        }
        Ok(sources)
    }

    /// Warns of each source folder. `is_complete` is whether the run has copied all listed objects, and
    /// `unlisted_ms` is the time of the oldest kept snapshot that does not list all of its own.
    pub async fn report(
        &self,
        is_complete: bool,
        unlisted_ms: u64,
        outcome: &Mutex<Outcome>,
    ) -> Result<()> {
        let sources = self.read().await?;
        if sources.is_empty() {
            return Ok(());
        }
        let live = self.files.cluster.all_groups()?;
        let oldest_ms = match self.files.backups.restorable(&live).await {
            Ok(None) => u64::MAX,
            // Without a window, the first snapshot may be on its way.
            Ok(Some(backups)) => backups
                .spans
                .iter()
                .map(|span| span.from_ms)
                .min()
                .unwrap_or(0),
            Err(_) => 0,
        };
        for (folder, mut copied_ms) in sources {
            if copied_ms.is_none() && is_complete {
                copied_ms = Some(self.files.now_ms());
                self.write(&folder, copied_ms).await?;
            }
            let need = match copied_ms.filter(|_| is_complete) {
                None => Some("some of its files may not have been copied yet".to_owned()),
                Some(ms) => (oldest_ms.min(unlisted_ms) <= ms).then(|| {
                    format!(
                        "this cluster's backups from before {} may refer to it",
                        format_time(ms)
                    )
                }),
            };
            let theirs = "the backups and pins of that folder's cluster";
            let warning = match &need {
                Some(why) => format!("keep the folder {folder}: {why}, and {theirs} need it"),
                None => {
                    format!("this cluster no longer needs the folder {folder}, but {theirs} do")
                }
            };
            let mut outcome = outcome.lock();
            list(&mut outcome.warnings, warning);
            outcome.needed_folders.extend(need.map(|_| folder));
        }
        Ok(())
    }
}
