//! Remembers which snapshots are kept, so that one which vanishes from the store is missed.
//!
//! The ledger is in the leader's memory and in group 0's folder, from where it is copied to a second
//! store. It is rewritten at every look at the snapshots, so no rule that goes by age removes it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Result;
use flower_api::{
    GroupId,
    backup::kept::{KeepPolicy, Pin},
};
use flower_engine::{Space, View, data::key::meta};
use flower_runtime::env::ThreadId;
use flower_store::sabotage::{Bug, has_bug};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::archive::{
    Archive,
    catalog::{self, Document},
    format::{self, Pair},
    kept_index::{Entry, Index, KeptFolder, PARTIAL, Record},
    store::Folder,
};

const DOCUMENT: &str = "ledger.json";
/// How long the second store may take to supply a ledger that the first lacks.
const COPY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
struct Stored {
    /// See [`KeptLedger::archive_name`].
    archive: String,
    snapshots: Vec<Note>,
}

/// The facts that determine a snapshot's retention.
#[derive(Clone, Serialize, Deserialize)]
struct Note {
    id: (u64, u64),
    name: String,
    policy: Option<KeepPolicy>,
    pins: Vec<Pin>,
}

#[derive(Default)]
struct Notes {
    is_loaded: bool,
    by_id: BTreeMap<Pair, Note>,
}

impl Notes {
    fn add(&mut self, entry: &Entry) {
        let known_policy = self.by_id.get(&entry.id).and_then(|note| note.policy);
        let note = Note {
            id: (entry.id.0, entry.id.1),
            name: entry.name(),
            policy: entry.policy().or(known_policy),
            pins: entry.pins.clone(),
        };
        self.by_id.insert(entry.id, note);
    }

    /// Adds what the store has lost to `index`, and notes what it has gained.
    fn reconcile(&mut self, index: &mut Index, folder: &KeptFolder, now_ms: u64) {
        for entry in &mut index.entries {
            let note = self.by_id.get(&entry.id);
            for pin in note.iter().flat_map(|note| &note.pins) {
                if entry.pin(&pin.name).is_some() || entry.has_corrupt_pin {
                    continue;
                }
                entry.pins.push(pin.clone());
                if pin.until_ms > now_ms {
                    let name = &pin.name;
                    entry.damage.push(format!(
                        "its pin '{name}' is missing from the backup store; pin it again"
                    ));
                }
            }
            self.add(entry);
        }
        self.by_id.retain(|id, note| {
            if index.get(*id).is_some() {
                return true;
            }
            // A midnight that is still in the window is made again.
            let replaces = |entry: &Entry| {
                entry.is_sound() && entry.time_ms() == id.0 && entry.name() == note.name
            };
            if (note.pins.is_empty() && index.entries.iter().any(replaces))
                || has_bug(Bug::MissingPinForgotten)
            {
                return false;
            }
            index.entries.push(missing(*id, note.clone(), folder));
            true
        });
        index.entries.sort_by_key(|entry| entry.id);
    }
}

fn missing(id: Pair, note: Note, folder: &KeptFolder) -> Entry {
    let why = format!(
        "it is missing from the backup store, where a lifecycle rule may have removed {}. Copy it \
         back from a second store or from the bucket's versions, or release it; until then, its \
         files are spared",
        folder.data_path(id)
    );
    Entry {
        record: Some(Record {
            name: note.name,
            policy: note.policy,
            groups: Vec::new(),
            warnings: Vec::new(),
        }),
        pins: note.pins,
        damage: vec![why],
        is_missing: true,
        ..Entry::new(id)
    }
}

pub(crate) struct KeptLedger {
    archive: Arc<Archive>,
    /// Held across requests, so that a deletion is never taken for a loss.
    notes: Mutex<Notes>,
}

impl KeptLedger {
    pub fn new(archive: &Arc<Archive>) -> Self {
        Self {
            archive: archive.clone(),
            notes: Mutex::default(),
        }
    }

    /// The kept snapshots, including the missing ones. Writes nothing.
    pub async fn index(&self) -> Result<Index> {
        let notes = &mut *self.notes.lock().await;
        self.load(notes).await?;
        let folder = self.archive.kept().await?;
        let mut index = folder.read().await?;
        notes.reconcile(&mut index, &folder, self.archive.now_ms());
        Ok(index)
    }

    /// Notes a snapshot that was made, pinned or released.
    pub async fn add(&self, entry: &Entry) -> Result<()> {
        let notes = &mut *self.notes.lock().await;
        self.load(notes).await?;
        notes.add(entry);
        self.store(notes).await
    }

    /// Writes the ledger again, unless it is empty.
    pub async fn refresh(&self) -> Result<()> {
        let notes = self.notes.lock().await;
        match notes.by_id.is_empty() {
            true => Ok(()),
            false => self.store(&notes).await,
        }
    }

    /// Deletes a snapshot of the [`KeptLedger::index`]. If that fails before its record is gone, it is
    /// noted again.
    pub async fn delete(&self, id: Pair) -> Result<()> {
        let notes = &mut *self.notes.lock().await;
        let folder = self.archive.kept().await?;
        folder.mark(id, PARTIAL).await?;
        notes.by_id.remove(&id);
        self.store(notes).await?;
        folder.delete(id).await
    }

    /// Identifies the archive in the first store. A second store may also hold an earlier one's ledger.
    fn archive_name(&self) -> Result<String> {
        let history = self
            .archive
            .consensus
            .view()
            .get(Space::Meta, meta::HISTORY)?;
        let url = self.archive.settings.store.url.trim_end_matches('/');
        Ok(format!(
            "{url} {}",
            hex::encode(history.unwrap_or_default())
        ))
    }

    fn folder(&self, root: &Folder) -> Result<Folder> {
        Ok(catalog::group_folder(
            root,
            &self.archive.cluster()?,
            GroupId(0),
        ))
    }

    async fn read(&self, root: &Folder) -> Result<Option<Stored>> {
        Ok(Document::read(&self.folder(root)?, DOCUMENT).await?.found())
    }

    async fn read_copy(&self) -> Result<Option<Stored>> {
        let Some(store) = self.archive.options.copy.clone() else {
            return Ok(None);
        };
        let open = move || Folder::open(&store);
        let root = self.archive.env.run_on(ThreadId::Archive, open).await??;
        let name = self.archive_name()?;
        Ok(self.read(&root).await?.filter(|copy| copy.archive == name))
    }

    async fn load(&self, notes: &mut Notes) -> Result<()> {
        if notes.is_loaded {
            return Ok(());
        }
        let mut stored = self.read(&self.archive.root().await?).await?;
        if stored.is_none() {
            // A second store that is down stops nothing, and is asked again next time.
            let env = &self.archive.env;
            let Some(Ok(copy)) = env.within(COPY_TIMEOUT, self.read_copy()).await else {
                return Ok(());
            };
            stored = copy;
        }
        for note in stored.into_iter().flat_map(|stored| stored.snapshots) {
            notes
                .by_id
                .entry(Pair(note.id.0, note.id.1))
                .or_insert(note);
        }
        notes.is_loaded = true;
        Ok(())
    }

    async fn store(&self, notes: &Notes) -> Result<()> {
        let encoded = format::encode(&Stored {
            archive: self.archive_name()?,
            snapshots: notes.by_id.values().cloned().collect(),
        })?;
        let folder = self.folder(&self.archive.root().await?)?;
        self.archive.upload(&folder, DOCUMENT, encoded).await
    }
}
