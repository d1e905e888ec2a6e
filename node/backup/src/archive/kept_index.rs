//! The objects of kept snapshots. A snapshot's id is the time of its state and the time at which it
//! was begun, so that two attempts never share an object.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use flower_api::{
    ClusterId,
    backup::{
        encryption::{NeededKey, PLAINTEXT},
        kept::{KeepPolicy, KeptSnapshot, Pin},
    },
};
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::dates;
use crate::archive::{
    catalog::Document,
    format::{self, KEPT_PREFIX, Manifest, PARTS, Pair},
    store::Folder,
};

pub(crate) const FILES: &str = "files";
const DUPLICATE_LISTS: &str = "lists";
const RECORD: &str = "json";
/// Says that objects without a record are being written or deleted, and have not lost it.
pub(crate) const PARTIAL: &str = "partial.json";
/// Says that a snapshot was deleted from the second store, and must not be copied again.
pub(crate) const PRUNED: &str = "pruned.json";
const PIN: &str = "pin-";
const CONCURRENT_READS: usize = 8;

/// Describes a kept snapshot. It is written after its other objects, and deleted before them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub name: String,
    /// The policy under which it was made, if it is a scheduled one.
    pub policy: Option<KeepPolicy>,
    /// By group number.
    pub groups: Vec<GroupRecord>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupRecord {
    pub snapshot: Manifest,
    /// The number of files that its rows refer to, and of the documents that list them.
    pub files: u64,
    pub file_lists: u64,
}

/// A kept snapshot as it was found in a store.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub id: Pair,
    /// `None` if it is missing or corrupt.
    pub record: Option<Record>,
    pub pins: Vec<Pin>,
    /// Whether a pin is corrupt, so that its end is unknown.
    pub has_corrupt_pin: bool,
    /// Whether only the ledger knows it. Its record then has no groups.
    pub is_missing: bool,
    pub damage: Vec<String>,
}

impl Entry {
    pub fn new(id: Pair) -> Self {
        Self {
            id,
            record: None,
            pins: Vec::new(),
            has_corrupt_pin: false,
            is_missing: false,
            damage: Vec::new(),
        }
    }

    pub fn time_ms(&self) -> u64 {
        self.id.0
    }

    pub fn name(&self) -> String {
        match (&self.record, self.pins.first()) {
            (Some(record), _) => record.name.clone(),
            (None, Some(pin)) if !dates::is_midnight(self.time_ms()) => pin.name.clone(),
            (None, _) => dates::date(self.time_ms()),
        }
    }

    pub fn pin(&self, name: &str) -> Option<&Pin> {
        self.pins.iter().find(|pin| pin.name == name)
    }

    pub(crate) fn set_pin(&mut self, pin: Pin) {
        self.pins.retain(|other| other.name != pin.name);
        self.pins.push(pin);
    }

    pub fn policy(&self) -> Option<KeepPolicy> {
        self.record.as_ref()?.policy
    }

    /// Whether it was released under its own name. Other pins may still keep it.
    pub fn is_released(&self) -> bool {
        self.pin(&self.name()).is_some_and(|pin| pin.released)
    }

    pub fn is_sound(&self) -> bool {
        self.record.is_some() && self.damage.is_empty()
    }

    pub fn groups(&self) -> &[GroupRecord] {
        self.record.as_ref().map_or(&[], |record| &record.groups)
    }

    pub fn summary(&self) -> KeptSnapshot {
        let groups = self.groups();
        let keys = groups.iter().flat_map(|group| group.snapshot.keys.clone());
        let warnings = self
            .record
            .iter()
            .flat_map(|record| record.warnings.clone());
        KeptSnapshot {
            name: self.name(),
            time_ms: self.time_ms(),
            policy: self.policy(),
            pins: self.pins.clone(),
            groups: groups.len() as u32,
            bytes: groups.iter().map(|group| group.snapshot.bytes).sum(),
            files: groups.iter().map(|group| group.files).sum(),
            keys: Vec::from_iter(BTreeSet::from_iter(keys)),
            warnings: warnings.collect(),
            damage: self.damage.clone(),
        }
    }
}

/// All kept snapshots of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Index {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// The ids that have these markers. A record takes precedence over either.
    pub partial: BTreeSet<Pair>,
    pub pruned: BTreeSet<Pair>,
}

impl Index {
    /// The snapshot with this name or pin. A damaged one comes last.
    pub fn find(&self, name: &str) -> Option<&Entry> {
        let is_named = |entry: &&Entry| entry.name() == name || entry.pin(name).is_some();
        let named = self.entries.iter().filter(is_named);
        named.max_by_key(|entry| entry.is_sound())
    }

    pub fn get(&self, id: Pair) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == id)
    }
}

/// The kept snapshots of a cluster in one store.
pub(crate) struct KeptFolder {
    /// `CLUSTER/kept`, with all records, pins and markers, so that one listing finds them.
    pub index: Folder,
    cluster: Folder,
}

fn stem(id: Pair) -> String {
    format!("{:020}-{}", id.0, id.1)
}

pub(crate) fn document_name(id: Pair, suffix: &str) -> String {
    format!("{}.{suffix}", stem(id))
}

pub(crate) fn file_list_name(number: u64) -> String {
    format!("{number:06}.json")
}

impl KeptFolder {
    pub fn of(root: &Folder, cluster: &ClusterId) -> Self {
        let cluster = root.child(&cluster.0);
        Self {
            index: cluster.child("kept"),
            cluster,
        }
    }

    /// This folder, retrying like [`Folder::patient`].
    pub fn retrying(self) -> Self {
        Self {
            index: self.index.patient(),
            cluster: self.cluster.patient(),
        }
    }

    fn data(&self, id: Pair) -> Folder {
        self.cluster.child(&format!("{KEPT_PREFIX}{}", stem(id)))
    }

    /// Holds one group's parts and file lists.
    pub fn group(&self, id: Pair, group: usize) -> Folder {
        self.data(id).child(&format!("g{group}"))
    }

    pub(crate) fn data_path(&self, id: Pair) -> String {
        self.cluster
            .path(&format!("{KEPT_PREFIX}{}", stem(id)))
            .into()
    }

    fn duplicates(&self, id: Pair) -> Folder {
        self.cluster.child(DUPLICATE_LISTS).child(&stem(id))
    }

    pub(crate) fn duplicate_lists(&self, id: Pair, group: usize) -> Folder {
        self.duplicates(id).child(&format!("g{group}"))
    }

    /// Tries a part of the largest group, because lifecycle rules skip small objects.
    pub async fn is_cold(&self, entry: &Entry) -> bool {
        let groups = entry.groups().iter().enumerate();
        let Some((number, group)) = groups.max_by_key(|(_, group)| group.snapshot.bytes) else {
            return false;
        };
        let parts = self.group(entry.id, number).child(PARTS);
        parts.is_cold(&group.snapshot.point.id().part(0)).await
    }

    /// The id and suffix of each document.
    async fn documents(&self) -> Result<BTreeSet<(Pair, String)>> {
        let parse = |name: &str, _| Some((Pair::parse(name)?, name.split_once('.')?.1.to_owned()));
        Ok(BTreeSet::from_iter(self.index.list(None, parse).await?))
    }

    /// The ids that have a record, oldest first.
    pub async fn ids(&self) -> Result<Vec<Pair>> {
        let documents = self.documents().await?.into_iter();
        let records = documents.filter(|(_, suffix)| suffix == RECORD);
        Ok(records.map(|(id, _)| id).collect())
    }

    pub async fn record(&self, id: Pair) -> Result<Document<Record>> {
        Document::read(&self.index, &document_name(id, RECORD)).await
    }

    /// Reads all records and pins.
    pub async fn read(&self) -> Result<Index> {
        // A marker precedes its objects, so it must be listed after them.
        let id_of = |name: &String| Pair::parse(&format!("{}.", name.strip_prefix(KEPT_PREFIX)?));
        let stored = Vec::from_iter(self.cluster.children().await?.iter().filter_map(id_of));
        let (mut index, mut pins) = (Index::default(), BTreeMap::<Pair, Vec<String>>::new());
        let mut ids = BTreeSet::new();
        for (id, suffix) in self.documents().await? {
            match &*suffix {
                RECORD => ids.extend([id]),
                PARTIAL => index.partial.extend([id]),
                PRUNED => index.pruned.extend([id]),
                _ if suffix.starts_with(PIN) => pins.entry(id).or_default().push(suffix),
                _ => {}
            }
        }
        let is_unmarked = |id: &Pair| !index.partial.contains(id) && !index.pruned.contains(id);
        ids.extend(stored.into_iter().filter(is_unmarked));
        let reads = ids.into_iter();
        let reads = reads.map(|id| self.entry(id, pins.remove(&id).unwrap_or_default()));
        let mut entries = stream::iter(Vec::from_iter(reads)).buffered(CONCURRENT_READS);
        while let Some(entry) = entries.next().await {
            index.entries.extend(entry?);
        }
        Ok(index)
    }

    async fn entry(&self, id: Pair, pins: Vec<String>) -> Result<Option<Entry>> {
        let mut entry = Entry::new(id);
        match self.record(id).await? {
            Document::Found(record, _) => entry.record = Some(record),
            Document::Corrupt(why) => entry.damage.push(why),
            // Some stores list a folder for a while after it has been emptied.
            Document::Missing(_) if self.sizes(id).await?.is_empty() => return Ok(None),
            Document::Missing(why) => entry.damage.push(why),
        }
        for suffix in pins {
            match Document::read(&self.index, &document_name(id, &suffix)).await? {
                Document::Found(pin, _) => entry.pins.push(pin),
                Document::Corrupt(why) => {
                    entry.has_corrupt_pin = true;
                    entry.damage.push(why);
                }
                Document::Missing(_) => {}
            }
        }
        Ok(Some(entry))
    }

    /// The size of each part and file list.
    pub async fn sizes(&self, id: Pair) -> Result<Vec<u64>> {
        self.data(id).list(None, |_, size| Some(size)).await
    }

    /// Lists the objects of every snapshot, and records those that are lost.
    pub async fn audit(&self, index: &mut Index) -> Result<()> {
        for entry in &mut index.entries {
            let lost = self.lost_objects(entry).await?;
            entry.damage.extend(lost);
        }
        Ok(())
    }

    pub(crate) async fn lost_objects(&self, entry: &Entry) -> Result<Option<String>> {
        for (number, group) in entry.groups().iter().enumerate() {
            let folder = self.group(entry.id, number);
            let (parts, lists) = (folder.child(PARTS), folder.child(FILES));
            let sizes = parts.list(None, |_, size| Some(size)).await?;
            if sizes.iter().sum::<u64>() < group.snapshot.bytes {
                let path = folder.path(PARTS);
                return Ok(Some(format!("a part in {path} is missing or truncated")));
            }
            if group.file_lists > 0
                && (lists.list(None, |_, _| Some(())).await?.len() as u64) < group.file_lists
            {
                let path = folder.path(FILES);
                return Ok(Some(format!("a list in {path} is missing")));
            }
        }
        Ok(None)
    }

    async fn put(&self, id: Pair, suffix: &str, bytes: Vec<u8>) -> Result<()> {
        self.index.put(&document_name(id, suffix), bytes).await
    }

    pub(crate) async fn put_record(&self, id: Pair, record: &Record) -> Result<()> {
        self.put(id, RECORD, format::encode(record)?).await
    }

    pub(crate) async fn put_pin(&self, id: Pair, pin: &Pin) -> Result<()> {
        let hash = hex::encode(&Sha256::digest(&pin.name)[..16]);
        let suffix = format!("{PIN}{hash}.json");
        self.put(id, &suffix, format::encode(pin)?).await
    }

    /// Writes [`PARTIAL`] or [`PRUNED`].
    pub async fn mark(&self, id: Pair, marker: &str) -> Result<()> {
        self.put(id, marker, format::encode(&())?).await
    }

    pub(crate) async fn delete_document(&self, id: Pair, suffix: &str) -> Result<()> {
        let wanted = document_name(id, suffix);
        self.index.delete(move |name| name == wanted).await
    }

    /// Deletes a snapshot that has a marker, which lets a later call finish. [`PRUNED`] stays.
    pub async fn delete(&self, id: Pair) -> Result<()> {
        self.delete_document(id, RECORD).await?;
        self.data(id).delete(|_| true).await?;
        self.duplicates(id).delete(|_| true).await?;
        let pins = document_name(id, PIN);
        self.index
            .delete(move |name| name.starts_with(&pins))
            .await?;
        self.delete_document(id, PARTIAL).await
    }
}

/// The encryption keys that restores from kept snapshots need.
pub(crate) async fn needed_keys(root: &Folder, cluster: &ClusterId) -> Result<Vec<NeededKey>> {
    let mut needed = Vec::new();
    for entry in KeptFolder::of(root, cluster).read().await?.entries {
        let mut ids = entry.summary().keys;
        if entry
            .groups()
            .iter()
            .any(|group| group.snapshot.keys.is_empty())
        {
            ids.push(PLAINTEXT.to_owned());
        }
        let last_used_ms = entry.time_ms();
        needed.extend(ids.into_iter().map(|id| NeededKey { id, last_used_ms }));
    }
    Ok(needed)
}

/// The time of the kept snapshot with this name.
pub async fn time_of(root: &Folder, cluster: &ClusterId, name: &str) -> Result<u64> {
    let index = KeptFolder::of(root, cluster).read().await?;
    if let Some(entry) = index.find(name) {
        return Ok(entry.time_ms());
    }
    let newest = Vec::from_iter(index.entries.iter().rev().take(5).map(Entry::name));
    ensure!(
        !newest.is_empty(),
        "cluster {cluster} has no kept snapshots at this URL"
    );
    bail!(
        "cluster {cluster} has no kept snapshot named '{name:.253}'; the newest are {}, and \
         `flower backup list` shows all",
        newest.join(", ")
    )
}
