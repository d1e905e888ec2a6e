//! The copies of uploaded files in an archive; see `docs/backup/format.md`.
//!
//! The file store decides what is copied and deleted. This module has the objects, and the
//! [`FileCopier`] through which snapshots, drills and the status reach that work.

use std::{collections::BTreeMap, fmt};

use anyhow::{Result, anyhow, ensure};
use flower_api::{ClusterId, backup::encryption::NeededKey};
use flower_runtime::env::Env;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::{
    catalog::Document,
    chunk::{Chunk, Damaged},
    store::Folder,
};

/// A file is stored in parts of this size, which is also the smallest that S3 joins into an object.
pub const PART_BYTES: u64 = 5 << 20;
/// In a second store, says that the cluster has deleted a file.
pub(crate) const DELETED: &str = "deleted";
pub(crate) const SUMMARY: &str = "files.json";

/// The folder with the files of a cluster, by partition and name.
pub(crate) fn folder_of(root: &Folder, cluster: &ClusterId) -> Folder {
    root.child(&cluster.0).child("files")
}

/// The result of the last comparison of an archive with the file store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// The archive has every object that the file store had at this time.
    pub complete_ms: u64,
    /// The id of the key in use then, or `plaintext`.
    pub key: String,
    /// The ids of all keys that the copies need.
    pub keys: Vec<String>,
    /// The size of those objects.
    pub bytes: u64,
}

impl Summary {
    pub(crate) async fn read(root: &Folder, cluster: &ClusterId) -> Result<Option<Self>> {
        let document = Document::read(&root.child(&cluster.0), SUMMARY).await?;
        Ok(document.found())
    }

    pub(crate) fn needed_keys(self) -> impl Iterator<Item = NeededKey> {
        let last_used_ms = self.complete_ms;
        (self.keys.into_iter()).map(move |id| NeededKey { id, last_used_ms })
    }
}

/// One copy of a file. Each key makes its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileCopy {
    /// The last part of the key that the file has in the file store.
    pub name: String,
    /// The id of its encryption key, or `plaintext`.
    pub key: String,
    /// The file's size.
    pub size: u64,
}

impl FileCopy {
    /// The number of its parts. An empty file has one.
    pub fn parts(&self) -> u64 {
        self.size.div_ceil(PART_BYTES).max(1)
    }

    /// The bytes of the file that a part holds.
    pub fn range(&self, part: u64) -> std::ops::Range<u64> {
        part * PART_BYTES..self.size.min((part + 1) * PART_BYTES)
    }

    pub(crate) fn part_name(&self, part: u64) -> String {
        format!("{}.{}.{}.{part}", self.name, self.key, self.size)
    }

    /// The copy that an object is a part of; `None` for any other name.
    pub(crate) fn of_part(object: &str) -> Option<Self> {
        let [name, key, size, part] = object.split('.').collect::<Vec<_>>()[..] else {
            return None;
        };
        let copy = Self {
            name: name.to_owned(),
            key: key.to_owned(),
            size: size.parse().ok()?,
        };
        let part = part.parse().ok().filter(|part| *part < copy.parts())?;
        (copy.part_name(part) == object).then_some(copy)
    }
}

/// Calls `visit` with each copy at any depth below `folder` that has all its parts.
pub(crate) async fn visit_copies(folder: &Folder, visit: impl FnMut(FileCopy)) -> Result<()> {
    let state = Mutex::new((BTreeMap::<FileCopy, u64>::new(), visit));
    let count = |object: &str, _| {
        let (partial, visit) = &mut *state.lock();
        let copy = FileCopy::of_part(object)?;
        match partial.remove(&copy).unwrap_or(0) + 1 {
            seen if seen == copy.parts() => visit(copy),
            seen => drop(partial.insert(copy, seen)),
        }
        None::<()>
    };
    folder.list(None, count).await.map(drop)
}

/// A complete copy in some archive.
pub struct ArchivedFile {
    folder: Folder,
    /// Its name, key and size.
    pub copy: FileCopy,
}

impl ArchivedFile {
    /// The copies of one file, in the folder of its partition.
    pub(crate) async fn find(partition: &Folder, name: &str) -> Result<Vec<Self>> {
        let (folder, mut copies) = (partition.child(name), Vec::new());
        visit_copies(&folder, |copy| copies.push(copy)).await?;
        let found = copies.into_iter().map(|copy| Self {
            folder: folder.clone(),
            copy,
        });
        Ok(found.collect())
    }

    /// The bytes of one part.
    pub async fn read(&self, env: &Env, part: u64) -> Result<Vec<u8>> {
        let (name, range) = (self.copy.part_name(part), self.copy.range(part));
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let chunk = Chunk::fetch(&self.folder, name.clone()).await?;
        let append = |bytes: &mut Vec<u8>, frame: &[u8]| {
            bytes.extend_from_slice(frame);
            Ok(())
        };
        let length = range.end - range.start;
        let bytes = Vec::with_capacity(length as usize);
        let bytes = chunk.feed(env, bytes, append).await?;
        let path = self.folder.path(&name);
        ensure!(
            bytes.len() as u64 == length,
            Damaged(format!("{path} is corrupt: it has another size"))
        );
        Ok(bytes)
    }

    /// Whether an error of [`Self::read`] means that the copy is damaged, and not just out of reach.
    pub fn is_damage(error: &anyhow::Error) -> bool {
        error.is::<Damaged>()
    }
}

impl fmt::Display for ArchivedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.folder.path(&self.copy.part_name(0)).fmt(f)
    }
}

/// What a snapshot or a drill asks of the copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileTask {
    /// Copy every file that has been uploaded.
    Flush,
    /// Also check that every row has its object, and that the copies can be read.
    Verify,
}

/// A task, and the sender of its error.
pub type FileRequest = (FileTask, oneshot::Sender<Result<(), String>>);

/// The state of the copying on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileProgress {
    /// Whether the first store lacks files from before it was used.
    pub is_behind: bool,
    /// Why the copying of new files fails, for each store.
    pub backlog_errors: [Option<String>; 2],
    /// The same for the comparison of all files.
    pub survey_errors: [Option<String>; 2],
}

impl FileProgress {
    /// The error of the first store (0) or of the second (1).
    pub(crate) fn error(&self, store: usize) -> Option<String> {
        let why = self.backlog_errors[store].as_ref();
        let why = why.or(self.survey_errors[store].as_ref())?;
        Some(format!("cannot back up files: {why}"))
    }
}

/// The task that copies files, as the backups see it. A node without a file store has none.
#[derive(Default)]
pub(crate) struct FileCopier {
    requests: Mutex<Option<mpsc::Sender<FileRequest>>>,
    pub progress: Mutex<FileProgress>,
}

impl FileCopier {
    pub fn attach(&self) -> mpsc::Receiver<FileRequest> {
        let (sender, receiver) = mpsc::channel(1);
        *self.requests.lock() = Some(sender);
        receiver
    }

    pub async fn run(&self, task: FileTask) -> Result<()> {
        let Some(requests) = self.requests.lock().clone() else {
            return Ok(());
        };
        let (sender, result) = oneshot::channel();
        let _ = requests.send((task, sender)).await;
        let result = result.await.map_err(|_| anyhow!("the node is stopping"))?;
        result.map_err(anyhow::Error::msg)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_parts_count_towards_a_copy() {
        let copy = FileCopy {
            name: "abc".into(),
            key: "plaintext".into(),
            size: PART_BYTES + 1,
        };
        assert_eq!((copy.parts(), copy.range(1).count()), (2, 1));
        assert_eq!(FileCopy::of_part(&copy.part_name(1)), Some(copy.clone()));
        let (beyond, padded) = (copy.part_name(2), copy.part_name(0) + "0");
        for other in [&beyond, &padded, DELETED, "a.b.c.d", "abc.plaintext.1"] {
            assert_eq!(FileCopy::of_part(other), None, "{other}");
        }
    }
}
