//! Looks up the bytes of the files that a cluster has or can restore, and gives each partition its own
//! copy of those that it shares with another partition or cluster.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

use aws_lc_rs::digest::{Context, SHA256};
use flower_api::{GroupId, files::Outcome};
use flower_engine::{
    admin::files::inventory::{FilePosition, ListedFile},
    partition::Partition,
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::calls::OwnCalls;

use super::{
    Files, Rows,
    copies::Wanted,
    damage::{Damage, Note, Notes},
    maintenance::{CONCURRENCY, Result, list},
    sources::{self, Sources},
    store::Store,
};
use crate::files::locate::file_inventory;

/// The objects that a run remembers, in about 2 MiB. It looks up further ones for each snapshot.
const MAX_SEEN: usize = 100_000;
/// A file is verified in ranges of this size, so that transfers get their turns in between.
const RANGE_BYTES: u64 = 16 << 20;

/// How closely a run looks at the objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Only at those that may need a copy.
    Shared,
    /// At the size of each.
    Sizes,
    /// At its hash too.
    Contents,
}

pub(super) struct Checker<'a> {
    files: &'a Files,
    store: &'a Store,
    outcome: &'a Mutex<Outcome>,
    depth: Depth,
    sources: Sources<'a>,
    other_folders: OnceCell<Vec<String>>,
    damaged: OnceCell<Notes>,
    /// The hashes of the keys that it has looked up.
    seen: Mutex<BTreeSet<u64>>,
}

impl<'a> Checker<'a> {
    pub fn new(
        files: &'a Files,
        store: &'a Store,
        outcome: &'a Mutex<Outcome>,
        depth: Depth,
    ) -> Self {
        Self {
            files,
            store,
            outcome,
            depth,
            sources: Sources::new(files, store),
            other_folders: OnceCell::new(),
            damaged: OnceCell::new(),
            seen: Mutex::default(),
        }
    }

    /// Visits the live rows of a partition, which then name their own copies, and its data for an undo.
    pub(crate) async fn visit_partition(
        &self,
        group: GroupId,
        partition: &Partition,
    ) -> Result<()> {
        let rows = Rows(OwnCalls::new(&self.files.dispatcher, partition));
        let mut next = Some(FilePosition::Live(Vec::new()));
        while let Some(position) = next {
            let is_live = matches!(position, FilePosition::Live(_));
            let cluster = &self.files.cluster;
            let page = file_inventory(cluster, group, partition, position).await?;
            let visit = |file| self.visit_row(partition, file, is_live);
            let visits = Vec::from_iter(page.files.into_iter().map(visit));
            let visits = stream::iter(visits).buffer_unordered(CONCURRENCY);
            let moves: Vec<Option<Value>> = visits.try_collect().await?;
            let moves = Vec::from_iter(moves.into_iter().flatten());
            if !moves.is_empty() {
                let key = format!("file.{}", self.files.new_name());
                let args = json!({ "moves": moves });
                rows.mutate("__files.relocate", &key, &args).await?;
                self.outcome.lock().copied += moves.len() as u64;
            }
            next = page.next;
        }
        Ok(())
    }

    /// Returns the change that makes a live row name its own copy.
    async fn visit_row(
        &self,
        partition: &Partition,
        file: ListedFile,
        is_live: bool,
    ) -> Result<Option<Value>> {
        let ListedFile { row, sha256 } = file;
        let wanted = Wanted {
            partition,
            key: &row.object,
            size: Some(row.size),
            sha256: sha256.as_deref(),
        };
        let is_new = self.is_new(&wanted);
        if is_live {
            self.outcome.lock().files += 1;
        } else if is_new {
            self.outcome.lock().restorable += 1;
        } else {
            return Ok(None);
        }
        let Some(own) = self.own_copy(&wanted).await? else {
            let place = if is_live {
                ""
            } else {
                " in the data for a restore or its undo"
            };
            self.report_missing(format!("{partition}/{}/{}{place}", row.table, row.id));
            return Ok(None);
        };
        let change = || json!({ "table": row.table, "id": row.id, "from": row.object, "to": own });
        Ok((is_live && own != row.object).then(change))
    }

    /// Ends a run over all partitions: visits the kept snapshots, and says what still needs the folders
    /// of other clusters. `is_complete` is whether every partition was visited.
    pub(crate) async fn visit_backups(&self, is_complete: bool) -> Result<()> {
        let sources = self.sources.read().await?;
        if self.depth == Depth::Shared && sources.is_empty() {
            return Ok(());
        }
        let mut unlisted_ms = u64::MAX;
        let with_rows = self.outcome.lock().restorable;
        for document in self.files.backups.kept_lists().await? {
            let listed = document.read().await?;
            if !listed.partitions.is_empty() {
                unlisted_ms = unlisted_ms.min(document.time_ms);
            }
            let visit = |key| self.visit_kept(&document.snapshot, key);
            let visits = Vec::from_iter(listed.objects.into_iter().map(visit));
            let visits = stream::iter(visits).buffer_unordered(CONCURRENCY);
            visits.try_collect::<()>().await?;
        }
        // So far, only a group that has left out some of its files causes a warning.
        let is_complete = is_complete && self.outcome.lock().warnings.is_empty();
        let unverified = self.outcome.lock().restorable - with_rows;
        if unverified > 0 && self.depth == Depth::Contents {
            let why = format!(
                "{unverified} of the files are only in kept snapshots, which list no hashes, so their \
                 contents were not compared; restore the snapshot and check that cluster"
            );
            list(&mut self.outcome.lock().warnings, why);
        }
        self.sources
            .report(is_complete, unlisted_ms, self.outcome)
            .await
    }

    async fn visit_kept(&self, snapshot: &str, key: String) -> Result<()> {
        let partition = key
            .split('/')
            .nth(2)
            .and_then(|name| Partition::new(name).ok());
        let wanted = Wanted {
            partition: &partition.unwrap_or_default(),
            key: &key,
            size: None,
            sha256: None,
        };
        if self.is_new(&wanted) {
            self.outcome.lock().restorable += 1;
            if self.own_copy(&wanted).await?.is_none() {
                self.report_missing(format!("{key} in the kept snapshot '{snapshot}'"));
            }
        }
        Ok(())
    }

    /// Whether this run meets the partition's copy of an object for the first time.
    fn is_new(&self, wanted: &Wanted<'_>) -> bool {
        let mut hasher = DefaultHasher::new();
        (wanted.partition, wanted.key.rsplit('/').next()).hash(&mut hasher);
        let mut seen = self.seen.lock();
        match seen.len() < MAX_SEEN {
            true => seen.insert(hasher.finish()),
            false => !seen.contains(&hasher.finish()),
        }
    }

    /// The key of the partition's own sound copy, which it makes if need be.
    async fn own_copy(&self, wanted: &Wanted<'_>) -> Result<Option<String>> {
        let Some(own) = self.files.own_key(wanted.partition, wanted.key)? else {
            return Ok(None);
        };
        let is_own = own == wanted.key;
        if (is_own && self.depth == Depth::Shared) || self.has(&own, wanted).await? {
            return Ok(Some(own));
        }
        let Some(original) = self.find_elsewhere(&own, wanted).await? else {
            // This fails unless the store confirms its answer.
            self.store.head(&own).await?;
            let is_recovered = self.files.recover(self.store, &own, wanted).await?;
            self.outcome.lock().recovered += u64::from(is_recovered);
            return Ok((is_recovered && self.has(&own, wanted).await?).then_some(own));
        };
        if !is_own {
            self.sources.note_use(&original).await?;
        }
        self.store.copy(&original, &own).await?;
        self.files.queue_backup(self.store, &own).await?;
        Ok(self.has(&own, wanted).await?.then_some(own))
    }

    async fn find_elsewhere(&self, own: &str, wanted: &Wanted<'_>) -> Result<Option<String>> {
        if own != wanted.key && self.has(wanted.key, wanted).await? {
            return Ok(Some(wanted.key.to_owned()));
        }
        let folders = self
            .other_folders
            .get_or_init(|| sources::folders(self.store));
        for key in sources::other_copies(folders.await, own, wanted.key) {
            if self.has(&key, wanted).await? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    async fn has(&self, key: &str, wanted: &Wanted<'_>) -> Result<bool> {
        let found = self.store.probe(key).await?.map(|entry| entry.size);
        let Some(size) = found.filter(|size| wanted.size.is_none_or(|known| known == *size)) else {
            return Ok(false);
        };
        let damage = Damage::new(self.files, self.store)?;
        let notes = self.damaged.get_or_try_init(|| damage.list()).await?;
        let is_verified = self.depth == Depth::Contents || notes.is_suspect(key);
        let Some(sha256) = wanted.sha256.filter(|_| is_verified && size > 0) else {
            return Ok(true);
        };
        let mut hash = Context::new(&SHA256);
        let mut note = None;
        for start in (0..size).step_by(RANGE_BYTES as usize) {
            let range = start..size.min(start + RANGE_BYTES);
            let _memory = self.files.reserve_turn(&range).await;
            let (entry, mut body) = self.store.read(key, range).await?;
            note.get_or_insert_with(|| Note::of(key, &entry));
            while let Some(chunk) = body.next().await? {
                hash.update(&chunk);
                self.outcome.lock().verified_bytes += chunk.len() as u64;
            }
        }
        let is_sound = hex::encode(hash.finish()) == sha256;
        match note.filter(|_| !is_sound) {
            Some(note) => damage.record(&note).await,
            None => damage.clear(notes, key).await?,
        }
        Ok(is_sound)
    }

    fn report_missing(&self, file: String) {
        error!(
            file,
            "the file store lacks the bytes of a file, or has other ones"
        );
        self.files.group.metrics.files.missing.inc();
        let mut outcome = self.outcome.lock();
        outcome.missing += 1;
        list(&mut outcome.missing_files, file);
    }
}
