//! Which keys have encrypted a timeline, and which of them a restore can still need. Pure.
//!
//! A manifest lists the keys of its parts, and the head those of the log. The head names a key
//! before any segment uses it.

use flower_api::backup::encryption::{NeededKey, PLAINTEXT};
use serde::{Deserialize, Serialize};

use super::{
    catalog::Catalog,
    format::{Head, Manifest, Pair},
};

/// A key of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogKey {
    /// Its id, or [`PLAINTEXT`].
    pub id: String,
    /// Absent for the key in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaced: Option<Replacement>,
}

/// The point after which no segment uses a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Replacement {
    index: u64,
    at_ms: u64,
}

impl LogKey {
    fn is_used_after(&self, index: u64) -> bool {
        self.replaced.is_none_or(|replaced| replaced.index > index)
    }
}

impl Head {
    /// Makes `id` the key in use, at an index and a time. Returns whether it was not already.
    pub fn use_key(&mut self, id: &str, Pair(index, at_ms): Pair) -> bool {
        if self.keys.last().is_some_and(|last| last.id == id) {
            return false;
        }
        let in_use = |id: &str| LogKey {
            id: id.to_owned(),
            replaced: None,
        };
        if self.keys.is_empty() && !self.runs.is_empty() {
            self.keys.push(in_use(PLAINTEXT));
        }
        self.keys.retain(|key| key.id != id);
        if let Some(last) = self.keys.last_mut() {
            last.replaced = Some(Replacement { index, at_ms });
        }
        self.keys.push(in_use(id));
        true
    }

    /// Forgets the keys of the log up to `index`.
    pub fn expire_keys(&mut self, index: u64) {
        self.keys.retain(|key| key.is_used_after(index));
    }
}

/// The keys for a rebuilt head: any snapshot's key may have encrypted the log up to `last_index`.
pub(crate) fn rebuild(manifests: &[Manifest], last_index: u64) -> Vec<LogKey> {
    let mut head = Head::default();
    if manifests.iter().any(|manifest| !manifest.keys.is_empty()) {
        for manifest in manifests {
            for id in manifest.key_ids() {
                head.use_key(id, Pair(last_index, manifest.point.time_ms()));
            }
        }
    }
    head.keys
}

impl Manifest {
    /// The ids of its keys, or [`PLAINTEXT`].
    fn key_ids(&self) -> impl Iterator<Item = &str> {
        let plaintext = self.keys.is_empty().then_some(PLAINTEXT);
        self.keys.iter().map(String::as_str).chain(plaintext)
    }
}

impl Catalog {
    /// The keys that restores from this timeline can need, the most recently used last.
    pub fn needed_keys(&self) -> Vec<NeededKey> {
        let mut uses = Vec::new();
        for manifest in &self.manifests {
            uses.extend(manifest.key_ids().map(|id| (id, manifest.point.time_ms())));
        }
        let first = self.manifests.first().map_or(0, |first| first.point.index);
        let end_ms = self.head.end().map(|end| end.time_ms());
        if self.head.keys.is_empty() {
            uses.extend(end_ms.map(|ms| (PLAINTEXT, ms)));
        }
        for key in self.head.keys.iter().filter(|key| key.is_used_after(first)) {
            let at_ms = key.replaced.map(|replaced| replaced.at_ms).or(end_ms);
            uses.push((key.id.as_str(), at_ms.unwrap_or(0)));
        }
        merge(uses.into_iter().map(|(id, last_used_ms)| NeededKey {
            id: id.to_owned(),
            last_used_ms,
        }))
    }

    /// The index of the first encrypted snapshot. Nothing after it may be plaintext.
    pub(crate) fn encrypted_from(&self) -> Option<u64> {
        let first = self
            .manifests
            .iter()
            .find(|manifest| !manifest.keys.is_empty());
        first.map(|manifest| manifest.point.index)
    }
}

/// Lists each key once, the most recently used last.
pub(crate) fn merge(keys: impl IntoIterator<Item = NeededKey>) -> Vec<NeededKey> {
    let mut sorted = Vec::from_iter(keys);
    sorted.sort_by_key(|key| key.last_used_ms);
    let mut merged: Vec<NeededKey> = Vec::new();
    for key in sorted {
        merged.retain(|earlier| earlier.id != key.id);
        merged.push(key);
    }
    merged
}
