//! Deletes what has expired from the second store, with credentials that no node has.
//!
//! It can run beside the copiers. It first records what it will delete, which they then leave out,
//! and it deletes nothing newer than a complete snapshot.

use anyhow::{Result, ensure};
use flower_api::{ClusterId, GroupId, backup::kept::KeepPolicy};
use flower_engine::partition::Partition;
use serde::Serialize;

use super::{Floor, PRUNED};
use crate::{
    archive::{
        catalog::{self, Catalog},
        files::{self, DELETED},
        format::{self, LOG, MANIFESTS, MARKER, Manifest, PARTS, Pair},
        kept_index::{self, KeptFolder, PARTIAL, document_name},
        store::Folder,
    },
    kept::{files::KeptFiles, lists, policy},
};

/// The least age at which a kept snapshot that was copied in part is deleted.
const ABANDONED_MS: u64 = 86_400_000;
/// How far the clock that names a file may differ from the one that dates a snapshot.
const CLOCK_MARGIN_MS: u64 = 86_400_000;

/// The retention policy of a pruning run.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// How far back from the copy's last write a restore can go, in milliseconds.
    pub retention_ms: u64,
    /// The daily, monthly and yearly counts. One that is absent follows the cluster's policy, as
    /// the snapshots record it.
    pub counts: [Option<u32>; 3],
    /// Only reports what would be deleted.
    pub dry_run: bool,
}

/// The deletions from the copy of one cluster.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Pruned {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its groups.
    pub groups: Vec<PrunedGroup>,
    /// The names of the kept snapshots that were deleted.
    pub kept_snapshots: Vec<String>,
    /// The number of deleted objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
}

/// The remainder of one group's archive.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PrunedGroup {
    /// The group.
    pub group: GroupId,
    /// The time of the oldest remaining snapshot; absent if none has ever expired.
    pub recoverable_from_ms: Option<u64>,
}

/// Prunes the copy of one cluster, or of all below `root`. Fails if there is no copy.
pub async fn prune(
    root: &Folder,
    only: Option<&ClusterId>,
    rules: Rules,
    now_ms: u64,
) -> Result<Vec<Pruned>> {
    let mut all = Vec::new();
    for cluster in catalog::clusters(root).await? {
        if only.is_some_and(|only| *only != cluster) {
            continue;
        }
        let mut pruner = Pruner {
            rules,
            now_ms,
            pruned: Pruned {
                cluster: cluster.clone(),
                groups: Vec::new(),
                kept_snapshots: Vec::new(),
                objects: 0,
                bytes: 0,
            },
        };
        for group in catalog::groups(root, &cluster).await? {
            let folder = catalog::group_folder(root, &cluster, group);
            if folder.get(MARKER).await?.is_none() {
                continue;
            }
            let written_ms = pruner.group(group, &folder).await?;
            if let (GroupId(0), Some(written_ms)) = (group, written_ms) {
                let kept = KeptFolder::of(root, &cluster);
                pruner.kept(&kept, written_ms).await?;
            }
        }
        if !pruner.pruned.groups.is_empty() {
            pruner.files(root).await?;
            all.push(pruner.pruned);
        }
    }
    ensure!(
        !all.is_empty(),
        "this URL holds no copy of an archive{}; only a second store can be pruned, since leaders \
         expire the first one",
        only.map(|id| format!(" of cluster {id}"))
            .unwrap_or_default()
    );
    Ok(all)
}

/// The newest complete snapshot that is older than the retention, by the clocks of the leader, the
/// store and this computer. Ages count up to the last write, so the copy of a lost cluster stays.
fn oldest_needed(catalog: &Catalog, retention_ms: u64, now_ms: u64) -> Option<&Manifest> {
    let (end, stored_ms) = (catalog.head.end()?, catalog.head_ms?);
    let cutoff_ms = now_ms.min(stored_ms).checked_sub(retention_ms)?;
    catalog.manifests.iter().rfind(|manifest| {
        let point = &manifest.point;
        let copied_ms = catalog.manifest_ms.get(&point.id());
        manifest.verified
            && point.index <= end.index
            && point.time_ms().saturating_add(retention_ms) <= end.time_ms().min(now_ms)
            && copied_ms.is_some_and(|ms| *ms <= cutoff_ms)
    })
}

struct Pruner {
    rules: Rules,
    now_ms: u64,
    pruned: Pruned,
}

impl Pruner {
    fn count(&mut self, sizes: &[u64]) {
        self.pruned.objects += sizes.len() as u64;
        self.pruned.bytes += sizes.iter().sum::<u64>();
    }

    async fn delete(
        &mut self,
        folder: &Folder,
        matches: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<()> {
        let select = |name: &str, size| matches(name).then_some(size);
        let sizes = folder.list(None, select).await?;
        self.count(&sizes);
        if !self.rules.dry_run && !sizes.is_empty() {
            folder.delete(matches).await?;
        }
        Ok(())
    }

    /// Returns when the group's head was last written.
    async fn group(&mut self, group: GroupId, folder: &Folder) -> Result<Option<u64>> {
        let (timelines, old) = (
            catalog::timelines(folder).await?,
            Floor::read(folder).await?,
        );
        let (mut floor, mut written_ms) = (old, None);
        if let Some(recovery) = timelines.last() {
            let timeline = catalog::timeline_folder(folder, *recovery);
            let mut catalog = Catalog::read(&timeline).await?;
            catalog.check_objects(&timeline).await?;
            let oldest = oldest_needed(&catalog, self.rules.retention_ms, self.now_ms);
            floor = oldest.map_or(old, |manifest| {
                old.max(Floor::of(*recovery, manifest.point.id()))
            });
            written_ms = catalog.head_ms;
        }
        if floor != old && !self.rules.dry_run {
            folder.put(PRUNED, format::encode(&floor)?).await?;
        }
        let oldest = Pair(floor.index, floor.at_ms);
        for recovery in timelines {
            let timeline = catalog::timeline_folder(folder, recovery);
            if recovery < floor.timeline {
                if !self.rules.dry_run {
                    self.delete(&timeline.child(MANIFESTS), |_| true).await?;
                }
                self.delete(&timeline, |_| true).await?;
            } else if recovery == floor.timeline {
                let is_older = move |name: &str| Pair::parse(name).is_some_and(|id| id < oldest);
                self.delete(&timeline.child(MANIFESTS), is_older).await?;
                self.delete(&timeline.child(PARTS), is_older).await?;
                let ends_before =
                    move |name: &str| Pair::parse(name).is_some_and(|range| range.1 <= oldest.0);
                self.delete(&timeline.child(LOG), ends_before).await?;
            }
        }
        self.pruned.groups.push(PrunedGroup {
            group,
            recoverable_from_ms: (floor != Floor::default()).then_some(floor.at_ms),
        });
        Ok(written_ms)
    }

    async fn kept(&mut self, folder: &KeptFolder, written_ms: u64) -> Result<()> {
        let mut found = folder.read().await?;
        folder.audit(&mut found).await?;
        let [daily, monthly, yearly] = self.rules.counts;
        let counts = |own: KeepPolicy| KeepPolicy {
            daily: daily.unwrap_or(own.daily),
            monthly: monthly.unwrap_or(own.monthly),
            yearly: yearly.unwrap_or(own.yearly),
        };
        let horizon_ms = (self.now_ms.min(written_ms)).saturating_sub(self.rules.retention_ms);
        let latest = found
            .entries
            .iter()
            .rev()
            .find_map(kept_index::Entry::policy);
        let current = counts(latest.unwrap_or_default());
        for id in policy::expired(&found.entries, current, counts, horizon_ms, self.now_ms) {
            let name = found.get(id).map(kept_index::Entry::name);
            self.pruned.kept_snapshots.extend(name);
            if !self.rules.dry_run {
                folder.mark(id, PARTIAL).await?;
                folder.mark(id, kept_index::PRUNED).await?;
            }
            self.delete_kept(folder, id).await?;
        }
        for id in &found.partial {
            // No node can remove the marker, with which a lost record would pass for an abandoned copy.
            if found.get(*id).is_some() {
                if !self.rules.dry_run {
                    folder.delete_document(*id, PARTIAL).await?;
                }
                continue;
            }
            let marked_ms = folder
                .index
                .modified_ms(&document_name(*id, PARTIAL))
                .await?;
            if marked_ms.is_some_and(|ms| ms + ABANDONED_MS < horizon_ms) {
                self.delete_kept(folder, *id).await?;
            }
        }
        Ok(())
    }

    /// Deletes the copies of the files that the cluster had deleted before the oldest remaining
    /// snapshot, unless a kept snapshot lists them.
    async fn files(&mut self, root: &Folder) -> Result<()> {
        let oldest = self.pruned.groups.iter();
        let Some(Some(oldest_ms)) = oldest.map(|group| group.recoverable_from_ms).min() else {
            return Ok(());
        };
        let folder = files::folder_of(root, &self.pruned.cluster);
        let partitions = folder.children().await?;
        if partitions.is_empty() {
            return Ok(());
        }
        let kept = KeptFolder::of(root, &self.pruned.cluster);
        let kept = self.kept_files(&kept).await?;
        for partition in partitions.iter().flat_map(|name| Partition::new(name)) {
            let folder = folder.child(partition.name());
            let deleted = |object: &str, _| {
                let (name, marker) = object.split_once('.')?;
                (marker == DELETED && !kept.spares(&partition, name, CLOCK_MARGIN_MS))
                    .then(|| name.to_owned())
            };
            for name in folder.list(None, deleted).await? {
                let (file, marker) = (folder.child(&name), format!("{name}.{DELETED}"));
                if file
                    .modified_ms(&marker)
                    .await?
                    .is_some_and(|ms| ms < oldest_ms)
                {
                    self.delete(&file, |object| !object.ends_with(DELETED))
                        .await?;
                    self.delete(&file, |object| object.ends_with(DELETED))
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// The files of the kept snapshots that remain. One whose lists cannot be read may have any.
    async fn kept_files(&self, folder: &KeptFolder) -> Result<KeptFiles> {
        let mut entries = folder.read().await?.entries;
        entries.retain(|entry| !self.pruned.kept_snapshots.contains(&entry.name()));
        let groups = entries.iter().flat_map(kept_index::Entry::groups);
        let mut files = KeptFiles::new(groups.map(|group| group.files).sum(), self.now_ms);
        for entry in &entries {
            let time_ms = entry.time_ms();
            let read = lists::read_all(folder, entry, |list| files.add(list, time_ms));
            if read.await.is_err() {
                files.unlisted_ms = files.unlisted_ms.max(Some(time_ms));
            }
        }
        Ok(files)
    }

    async fn delete_kept(&mut self, folder: &KeptFolder, id: Pair) -> Result<()> {
        let sizes = folder.sizes(id).await?;
        self.count(&sizes);
        match self.rules.dry_run {
            true => Ok(()),
            false => folder.delete(id).await,
        }
    }
}
