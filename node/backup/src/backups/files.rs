//! Writes, deletes and finds the copies of files, for the file store.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use flower_api::{ClusterId, GroupId, backup::encryption::PLAINTEXT};
use flower_engine::{View, partition::restored};
use flower_runtime::env::{Env, ThreadId};
use tokio::sync::mpsc;

use crate::{
    archive::{
        Archive, catalog,
        files::{
            self, ArchivedFile, DELETED, FileCopy, FileProgress, FileRequest, SUMMARY, Summary,
        },
        format::{self, ChunkWriter},
        keys::Keys,
        origin::Origin,
        store::Folder,
    },
    backups::Backups,
};

/// The copies of one partition that a comparison remembers, in 8 MiB. It looks up any others.
const MAX_REMEMBERED: usize = 1 << 20;
/// A part is compressed in frames of this size, so that a reader needs no second buffer for it.
const FRAME_BYTES: usize = 64 << 10;

/// The copies of the cluster's own files in one of its stores.
pub struct FileArchive {
    archive: Arc<Archive>,
    keys: Arc<Keys>,
    root: Folder,
    cluster: ClusterId,
    is_second: bool,
    /// The id of the key of new copies, or `plaintext`.
    pub key: String,
}

/// The complete copies of one partition.
pub struct FileListing {
    hashes: Vec<u64>,
    /// The ids of their keys.
    pub keys: BTreeSet<String>,
}

impl FileListing {
    /// Whether the copy is known to exist.
    pub fn has(&self, copy: &FileCopy) -> bool {
        self.hashes.binary_search(&hash(copy)).is_ok()
    }
}

fn hash(copy: &FileCopy) -> u64 {
    let mut hasher = DefaultHasher::new();
    copy.hash(&mut hasher);
    hasher.finish()
}

impl FileArchive {
    fn partition(&self, partition: &str) -> Folder {
        files::folder_of(&self.root, &self.cluster).child(partition)
    }

    /// The copies of one file.
    pub async fn find(&self, partition: &str, name: &str) -> Result<Vec<ArchivedFile>> {
        ArchivedFile::find(&self.partition(partition), name).await
    }

    /// Lists the copies of a partition.
    pub async fn list(&self, partition: &str) -> Result<FileListing> {
        let (mut hashes, mut keys) = (Vec::new(), BTreeSet::new());
        let remember = |copy: FileCopy| {
            if hashes.len() < MAX_REMEMBERED {
                hashes.push(hash(&copy));
            }
            if copy.key != PLAINTEXT {
                keys.insert(copy.key);
            }
        };
        files::visit_copies(&self.partition(partition), remember).await?;
        hashes.sort_unstable();
        Ok(FileListing { hashes, keys })
    }

    /// Compresses, encrypts and uploads one part.
    pub async fn put(
        &self,
        partition: &str,
        copy: &FileCopy,
        part: u64,
        bytes: Vec<u8>,
    ) -> Result<()> {
        let compress = move || {
            let mut chunk = ChunkWriter::new()?;
            (bytes.chunks(FRAME_BYTES)).try_for_each(|frame| chunk.push(frame))?;
            chunk.finish()
        };
        let env = &self.archive.env;
        let chunk = env.run_on(ThreadId::Backup, compress).await??;
        let folder = self.partition(partition).child(&copy.name);
        let (name, mut used) = (copy.part_name(part), Vec::new());
        let sealed = (self.keys).seal(&folder, &name, chunk.unwrap_or_default(), &mut used);
        let sealed = sealed.await?;
        ensure!(
            used.iter().all(|key| *key == copy.key),
            "the encryption key has just changed"
        );
        self.archive.upload(&folder, &name, sealed).await
    }

    /// Deletes the parts of a file that are not those of `copy`, unless this is a second store.
    pub async fn keep_only(&self, partition: &str, copy: &FileCopy) -> Result<()> {
        if self.is_second {
            return Ok(());
        }
        let (folder, kept) = (self.partition(partition).child(&copy.name), copy.clone());
        let is_other = move |part: &str| FileCopy::of_part(part).is_some_and(|of| of != kept);
        folder.delete(is_other).await
    }

    /// Deletes the copies of a file. In a second store, it only marks them for the next pruning.
    pub async fn delete(&self, partition: &str, name: &str) -> Result<()> {
        let folder = self.partition(partition).child(name);
        if !self.is_second {
            return folder.delete(|_| true).await;
        }
        let marker = format!("{name}.{DELETED}");
        let objects = folder.objects().await?;
        if objects.is_empty() || objects.contains(&marker) {
            return Ok(());
        }
        folder.put(&marker, Vec::new()).await
    }

    /// The result of the last comparison.
    pub async fn summary(&self) -> Result<Option<Summary>> {
        Summary::read(&self.root, &self.cluster).await
    }

    /// Replaces it.
    pub async fn set_summary(&self, summary: &Summary) -> Result<()> {
        let folder = self.root.child(&self.cluster.0);
        folder.put(SUMMARY, format::encode(summary)?).await
    }
}

impl Backups {
    /// The number of stores: none, one, or two with a second store.
    pub fn stores(&self) -> usize {
        let count = |archive: &Arc<Archive>| 1 + usize::from(archive.options.copy.is_some());
        self.archive.as_ref().map_or(0, count)
    }

    /// Makes snapshots on request and drills wait for the receiver's answers.
    pub fn attach_files(&self) -> Option<mpsc::Receiver<FileRequest>> {
        Some(self.archive.as_ref()?.files.attach())
    }

    /// Changes what the status says about the copying of files.
    pub fn report_files(&self, change: impl FnOnce(&mut FileProgress)) {
        if let Some(archive) = &self.archive {
            change(&mut archive.files.progress.lock());
        }
    }

    /// Makes the next request to a store reread the credentials.
    pub fn reconnect(&self) {
        self.archive.iter().for_each(|one| one.disconnect());
    }

    /// The key of new copies; `None` unless this node leads and has loaded it.
    pub fn file_key(&self) -> Option<String> {
        let key = self.leader()?.base.keys.first_id();
        match self.archive.as_ref()?.encrypts() {
            true => key,
            false => Some(PLAINTEXT.to_owned()),
        }
    }

    /// The first store (0) or the second (1). `None` until it is known to hold this cluster's
    /// archive; the archiver reports what keeps it from that.
    pub async fn file_archive(&self, store: usize) -> Result<Option<FileArchive>> {
        let leader = self.leader().context("this node no longer leads")?;
        let (archive, is_second) = (&leader.base.archive, store > 0);
        let root = match is_second {
            true => archive.second_root().await?.context("no second store")?,
            false => archive.root().await?,
        };
        let cluster = archive.cluster()?;
        let stored = Origin::read(&catalog::group_folder(&root, &cluster, GroupId(0))).await?;
        let origins = stored.zip(leader.base.ownership.origin()?);
        let is_usable = origins.is_some_and(|(stored, own)| {
            stored.has_same_owner(&own) && stored.encrypted == own.encrypted
        });
        let key = self.file_key().filter(|_| is_usable);
        Ok(key.map(|key| FileArchive {
            archive: archive.clone(),
            keys: leader.base.keys.clone(),
            root,
            cluster,
            is_second,
            key,
        }))
    }

    /// The stores that may have copies of this cluster's files: its own, and that of its restore.
    pub async fn file_sources(
        &self,
        env: &Env,
        group: &(dyn View + Sync),
    ) -> Result<Vec<FileSource>> {
        let mut roots = Vec::new();
        if let Some(archive) = &self.archive {
            roots.extend(archive.root().await.ok());
            roots.extend(archive.second_root().await.ok().flatten());
        }
        if let Some(store) = restored::source_store(group)? {
            // Its credentials are gone once nobody needs the store any more.
            let open = move || Folder::open(&store).ok();
            roots.extend(env.run_on(ThreadId::Backup, open).await?);
        }
        Ok(roots.into_iter().map(FileSource).collect())
    }
}

/// A store that is only read.
pub struct FileSource(Folder);

impl FileSource {
    /// The copies of a file in the archive of one cluster.
    pub async fn find(
        &self,
        cluster: &ClusterId,
        partition: &str,
        name: &str,
    ) -> Result<Vec<ArchivedFile>> {
        ArchivedFile::find(&files::folder_of(&self.0, cluster).child(partition), name).await
    }
}
