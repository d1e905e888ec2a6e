//! Copies single objects between the file store and the backups.

use aws_lc_rs::digest::{Context, SHA256};
use flower_api::{ClusterId, backup::Source};
use flower_backup::{
    FileArchive,
    archive::files::{ArchivedFile, FileCopy, PART_BYTES},
};
use flower_engine::{Space, View, data::key::meta, partition::Partition};
use flower_runtime::memory::{Owner, Reservation};
use percent_encoding::percent_decode_str;
use tokio::sync::SemaphorePermit;

use super::{
    Files,
    maintenance::{Failure, Result},
    store::Store,
};

/// What is known of a file. A kept snapshot lists only the key.
pub(super) struct Wanted<'a> {
    pub partition: &'a Partition,
    pub key: &'a str,
    pub size: Option<u64>,
    pub sha256: Option<&'a str>,
}

impl Files {
    /// Waits for the memory of a part. All copies share that of one whole part, and none of it is
    /// taken from transfers, so a backup store that hangs delays no upload.
    async fn reserve_part(&self, copy: &FileCopy) -> (Option<SemaphorePermit<'_>>, Reservation) {
        let bytes = copy.size.min(PART_BYTES);
        let turn = self.copy_bytes.acquire_many(bytes as u32).await.ok();
        let env = &self.group.env;
        (turn, env.claim_memory(Owner::Backups, 2 * bytes).await)
    }

    /// Gives an archive its copy of an object, and returns whether it had none under any key.
    pub(super) async fn back_up(
        &self,
        (store, archive): (&Store, &FileArchive),
        partition: &Partition,
        copy: &FileCopy,
    ) -> Result<bool> {
        let mut earlier = archive.find(partition.name(), &copy.name).await?;
        if earlier.iter().any(|found| found.copy == *copy) {
            return Ok(false);
        }
        // An object of another size is damaged, and must not replace the copy of the sound one.
        if earlier.iter().any(|found| found.copy.size != copy.size) {
            return Ok(false);
        }
        // For the same reason, a change of the key starts from the earlier copy.
        let earlier = earlier.pop();
        self.write_copy((store, archive), partition, copy, earlier.as_ref())
            .await?;
        if earlier.is_some() {
            archive.keep_only(partition.name(), copy).await?;
        }
        Ok(earlier.is_none())
    }

    /// Writes all parts, from an earlier copy where that can be read.
    pub(super) async fn write_copy(
        &self,
        (store, archive): (&Store, &FileArchive),
        partition: &Partition,
        copy: &FileCopy,
        earlier: Option<&ArchivedFile>,
    ) -> Result<()> {
        let key = format!("{}/{}", self.folder_of(partition)?, copy.name);
        let write = async {
            for part in 0..copy.parts() {
                let _memory = self.reserve_part(copy).await;
                let mut bytes = None;
                if let Some(earlier) = earlier {
                    bytes = earlier.read(&self.group.env, part).await.ok();
                }
                let bytes = match bytes {
                    Some(bytes) => bytes,
                    None => store.read_all(&key, copy.range(part)).await?,
                };
                archive.put(partition.name(), copy, part, bytes).await?;
            }
            Ok(())
        };
        let written = write.await;
        // A sweep or a failed upload may have deleted the object meanwhile.
        if earlier.is_none() && store.head(&key).await?.is_none() {
            return Ok(archive.delete(partition.name(), &copy.name).await?);
        }
        written
    }

    /// Reads a copy back. Returns why it is damaged, if it is.
    pub(super) async fn damage_of(&self, file: &ArchivedFile) -> Result<Option<String>> {
        for part in 0..file.copy.parts() {
            let _memory = self.reserve_part(&file.copy).await;
            match file.read(&self.group.env, part).await {
                Err(error) if ArchivedFile::is_damage(&error) => {
                    return Ok(Some(error.to_string()));
                }
                other => drop(other?),
            }
        }
        Ok(None)
    }

    /// Writes a file to the key `own` from a backup, and returns whether one had a sound copy.
    pub(super) async fn recover(
        &self,
        store: &Store,
        own: &str,
        wanted: &Wanted<'_>,
    ) -> Result<bool> {
        let [folder, _, partition, name] = wanted.key.split('/').collect::<Vec<_>>()[..] else {
            return Ok(false);
        };
        let view = self.group.consensus.view();
        let source = (self.group).stored(view.get(Space::Meta, meta::RESTORED_FROM))?;
        let source = source.and_then(|json| serde_json::from_slice::<Source>(&json).ok());
        let stores = self.backups.file_sources(&self.group.env, &*view).await?;
        drop(view);
        // A row names the cluster and the partition that the file was uploaded to, until it is copied.
        let first = ClusterId(percent_decode_str(folder).decode_utf8_lossy().into_owned());
        let mut places = vec![(first, partition)];
        for cluster in [Some(self.cluster_id()?), source.map(|one| one.cluster)] {
            let place = cluster.map(|cluster| (cluster, wanted.partition.name()));
            places.extend(place.filter(|place| !places.contains(place)));
        }
        let mut failure = None;
        for archive in &stores {
            for (cluster, partition) in &places {
                let attempt = async {
                    // A second store also keeps the copies under keys that have been retired.
                    let mut result = Result::Ok(false);
                    for file in archive.find(cluster, partition, name).await? {
                        match self.write_object_from(store, own, &file, wanted).await {
                            Ok(true) => return Ok(true),
                            Ok(false) => {}
                            failed => result = failed,
                        }
                    }
                    result
                };
                match attempt.await {
                    Ok(true) => return Ok(true),
                    Ok(false) => {}
                    Err(why) => failure = Some(why),
                }
            }
        }
        failure
            .inspect(|_| self.backups.reconnect())
            .map_or(Ok(false), Err)
    }

    /// Nothing becomes visible unless the copy has the row's size and hash.
    async fn write_object_from(
        &self,
        store: &Store,
        key: &str,
        file: &ArchivedFile,
        wanted: &Wanted<'_>,
    ) -> Result<bool> {
        let parts = file.copy.parts();
        if wanted.size.is_some_and(|size| size != file.copy.size) {
            return Ok(false);
        }
        self.ownership.admit_upload(self).await?;
        let (mut hash, mut multipart) = (Context::new(&SHA256), None);
        for part in 0..parts {
            let _memory = self.reserve_part(&file.copy).await;
            let bytes = match file.read(&self.group.env, part).await {
                Err(error) if ArchivedFile::is_damage(&error) => {
                    error!(%error, "the backup of a file is damaged");
                    return Ok(false);
                }
                read => read.map_err(Failure::from)?,
            };
            hash.update(&bytes);
            let differs = |sha256: &str| hex::encode(hash.clone().finish()) != sha256;
            if part + 1 == parts && wanted.sha256.is_some_and(differs) {
                error!(%file, "the backup of a file has other bytes");
                return Ok(false);
            }
            match parts {
                1 => store.put(key, bytes).await?,
                _ => {
                    multipart
                        .get_or_insert_with(|| store.multipart(key))
                        .put(bytes)
                        .await?
                }
            }
        }
        if let Some(multipart) = multipart {
            multipart.complete().await?;
        }
        self.queue_backup(store, key).await?;
        Ok(true)
    }
}
