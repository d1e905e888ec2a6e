//! Remembers the objects whose hash was wrong, because a range of a file cannot be verified.
//!
//! Each has an empty note in the store, which other nodes and later processes see. A note names one
//! version of its object, so it no longer applies once the object has been replaced.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{
    Files, Result,
    store::{Entry, Store},
};

/// The notes that a node keeps in memory.
const MAX_KNOWN: usize = 1_024;
/// The notes that a check reads.
const MAX_LISTED: usize = 10_000;

/// The name of a note: `OBJECT.KEY_HASH.VERSION_HASH`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Note(String);

impl Note {
    pub fn of(key: &str, object: &Entry) -> Self {
        let version = format!("{} {:?}", object.modified_ms, object.etag);
        Self(prefix(key) + &short_hash(&version))
    }
}

fn short_hash(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..8])
}

/// All copies of an object have this name.
fn object_name(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}

fn prefix(key: &str) -> String {
    format!("{}.{}.", object_name(key), short_hash(key))
}

/// The notes that this node has met, and whether each has reached the store.
#[derive(Default)]
pub(super) struct KnownDamage(Mutex<BTreeMap<Note, bool>>);

/// The notes at the start of a check.
pub(super) struct Notes(BTreeSet<Note>);

impl Notes {
    fn starting_with(&self, prefix: &str) -> Vec<&Note> {
        let notes = self.0.range(Note(prefix.to_owned())..);
        notes
            .take_while(|note| note.0.starts_with(prefix))
            .collect()
    }

    /// Whether some copy of the object was damaged.
    pub fn is_suspect(&self, key: &str) -> bool {
        !self.starting_with(object_name(key)).is_empty()
    }
}

pub(super) struct Damage<'a> {
    known: &'a KnownDamage,
    store: &'a Store,
    folder: String,
}

impl<'a> Damage<'a> {
    pub fn new(files: &'a Files, store: &'a Store) -> Result<Self> {
        Ok(Self {
            known: &files.damage,
            store,
            folder: format!("{}/sweep/damaged", files.own_folder()?),
        })
    }

    fn key(&self, note: &Note) -> String {
        format!("{}/{}", self.folder, note.0)
    }

    fn remember(&self, note: &Note, is_stored: bool) {
        let mut known = self.known.0.lock();
        if known.len() >= MAX_KNOWN && !known.contains_key(note) {
            known.pop_first();
        }
        known.insert(note.clone(), is_stored);
    }

    /// If the store refuses the note, this node still knows it, and tries again at the next download.
    pub async fn record(&self, note: &Note) {
        self.remember(note, false);
        match self.store.put(&self.key(note), Vec::new()).await {
            Ok(()) => self.remember(note, true),
            Err(error) => warn!(%error, "other nodes may serve ranges of a damaged file"),
        }
    }

    /// A download that `is_verified` finds damage by itself, so it costs no request to look for one.
    pub async fn is_known(&self, note: &Note, is_verified: bool) -> Result<bool> {
        let is_stored = self.known.0.lock().get(note).copied();
        match is_stored {
            None if is_verified => return Ok(false),
            Some(false) => self.record(note).await,
            _ => {
                if self.store.probe(&self.key(note)).await?.is_none() {
                    self.known
                        .0
                        .lock()
                        .retain(|known, is_stored| known != note || !*is_stored);
                    return Ok(false);
                }
                self.remember(note, true);
            }
        }
        Ok(true)
    }

    pub async fn list(&self) -> super::store::Result<Notes> {
        let mut notes = BTreeSet::from_iter(self.known.0.lock().keys().cloned());
        let mut listing = self.store.list(&self.folder);
        while notes.len() < MAX_LISTED
            && let Some(entry) = listing.next().await?
        {
            notes.insert(Note(entry.name));
        }
        Ok(Notes(notes))
    }

    /// Deletes the notes of an object whose hash is right.
    pub async fn clear(&self, notes: &Notes, key: &str) -> super::store::Result<()> {
        for note in notes.starting_with(&prefix(key)) {
            self.store.delete(&self.key(note)).await?;
            self.known.0.lock().remove(note);
        }
        Ok(())
    }
}
