//! The lists of the uploaded files that kept snapshots refer to, and their union for the sweep.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use anyhow::Result;
use flower_engine::{
    View,
    admin::files::{self, sweep::created_ms},
    partition::{Partition, restore},
};
use serde::{Deserialize, Serialize};

/// A list is closed once it has this many entries.
const LIST_ENTRIES: usize = 5_000;
/// The size of the filter in words: 64 KiB to 4 MiB.
const MIN_WORDS: u64 = 1 << 13;
const MAX_WORDS: u64 = 1 << 19;
const HASHES: u64 = 4;

/// One document of a snapshot's list.
#[derive(Default, Serialize, Deserialize)]
pub struct FileList {
    /// Keys in the file store.
    pub objects: Vec<String>,
    /// Partitions that also held data for a restore or its undo, whose files are not listed.
    pub partitions: Vec<String>,
}

/// Reads the files of some partitions from a state.
pub(super) struct Lister {
    remaining: Vec<Partition>,
    /// Where the last of them continues.
    after: Vec<u8>,
}

impl Lister {
    pub fn new(partitions: Vec<Partition>) -> Self {
        Self {
            remaining: partitions,
            after: Vec::new(),
        }
    }

    /// The next list; `None` after the last. Blocks on the disk.
    pub(crate) fn next_list(&mut self, group: &dyn View) -> Result<Option<FileList>> {
        let mut list = FileList::default();
        while list.objects.len() + list.partitions.len() < LIST_ENTRIES
            && let Some(partition) = self.remaining.last()
        {
            if self.after.is_empty() && !partition.is_root() {
                let restores = restore::Record::of(group, partition)?;
                if restores.staged.is_some() || restores.kept.is_some() {
                    list.partitions.push(partition.to_string());
                }
            }
            let page = files::page(&partition.within(group), &self.after)?;
            list.objects
                .extend(page.rows.into_iter().map(|row| row.object));
            if page.next.is_none() {
                self.remaining.pop();
            }
            self.after = page.next.unwrap_or_default();
        }
        Ok((list.objects.len() + list.partitions.len() > 0).then_some(list))
    }
}

/// The files that the sweep must spare, as a Bloom filter. A false positive spares an object for
/// one sweep, because the next has another salt.
///
/// It goes by the last part of a key, which a file keeps when it is copied to another partition or
/// cluster. A row may name the original, and be restored when only the copy is left.
pub struct KeptFiles {
    words: Vec<u64>,
    salt: u64,
    /// Partitions in which all objects up to a time are spared.
    partitions: BTreeMap<String, u64>,
    /// The same for all partitions: the time of the newest snapshot whose lists are out of reach.
    pub(crate) unlisted_ms: Option<u64>,
}

impl KeptFiles {
    pub(crate) fn new(files: u64, salt: u64) -> Self {
        Self {
            words: vec![0; (files / 4).clamp(MIN_WORDS, MAX_WORDS) as usize],
            salt,
            partitions: BTreeMap::new(),
            unlisted_ms: None,
        }
    }

    /// The words and masks of a key's bits.
    fn bits(&self, key: &str) -> impl Iterator<Item = (usize, u64)> + use<> {
        let mut hasher = DefaultHasher::new();
        (self.salt, key.rsplit('/').next()).hash(&mut hasher);
        let (hash, count) = (hasher.finish(), self.words.len() as u64 * 64);
        let bits = (0..HASHES).map(move |n| ((hash >> 32) + n * (hash & 0xffff_ffff)) % count);
        bits.map(|bit| ((bit / 64) as usize, 1 << (bit % 64)))
    }

    pub(crate) fn add(&mut self, list: FileList, time_ms: u64) {
        for key in &list.objects {
            for (word, mask) in self.bits(key) {
                self.words[word] |= mask;
            }
        }
        for partition in list.partitions {
            let until_ms = self.partitions.entry(partition).or_default();
            *until_ms = time_ms.max(*until_ms);
        }
    }

    /// Whether a kept snapshot may need an object. Clocks differ by at most `margin_ms`.
    pub fn spares(&self, partition: &Partition, key: &str, margin_ms: u64) -> bool {
        let until_ms = self.partitions.get(partition.name());
        let until_ms = until_ms.copied().max(self.unlisted_ms);
        until_ms.is_some_and(|ms| created_ms(key) <= Some(ms.saturating_add(margin_ms)))
            || (self.bits(key)).all(|(word, mask)| self.words[word] & mask != 0)
    }
}

#[cfg(test)]
mod tests {
    use flower_engine::admin::files::sweep::object_name;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn listed_files_are_always_spared_and_others_not_for_long() {
        let rng = &mut StdRng::seed_from_u64(1);
        let mut names = |count| Vec::from_iter((0..count).map(|_| object_name(9, rng.random())));
        let (listed, mut spared) = (names(40_000), names(5_000));
        let acme = Partition::new("acme").unwrap();
        for salt in 0..3 {
            let mut files = KeptFiles::new(listed.len() as u64, salt);
            let list = FileList {
                objects: Vec::from_iter(listed.iter().map(|name| format!("old/files/_/{name}"))),
                partitions: Vec::new(),
            };
            files.add(list, 10);
            let spares = |name: &String| files.spares(&acme, &format!("new/files/acme/{name}"), 0);
            assert!(listed.iter().all(spares));
            spared.retain(spares);
            assert!(spared.len() < 50);
        }
        assert!(spared.is_empty());
    }

    #[test]
    fn a_partition_with_data_for_an_undo_keeps_its_earlier_files() {
        let mut files = KeptFiles::new(0, 0);
        let list = FileList {
            objects: Vec::new(),
            partitions: vec!["acme".into()],
        };
        files.add(list, 100);
        let spares = |partition, at_ms| {
            let partition = Partition::new(partition).unwrap();
            files.spares(&partition, &object_name(at_ms, [0; 12]), 10)
        };
        assert!(spares("acme", 110) && !spares("acme", 111) && !spares("other", 50));
    }
}
