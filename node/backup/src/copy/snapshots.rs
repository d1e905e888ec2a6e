//! Copies all but the current log: snapshots, kept snapshots, earlier timelines and documents.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use flower_api::GroupId;
use flower_runtime::env::Mono;
use parking_lot::Mutex;

use super::{
    Floor, PROBE, PRUNED, Progress, Stores, copy_document, describe,
    log::{LogCopier, Mirror, Source},
    put_chunk,
};
use crate::{
    archive::{
        Archive,
        base::Base,
        catalog::{self, Catalog},
        chunk::{Chunk, Damaged},
        clock::STORE_TOLERANCE_MS,
        format::{MANIFESTS, MARKER, Manifest, ORIGIN, PARTS, Pair},
        health::Health,
        inventory::Inventory,
        kept_index::{Entry, FILES, KeptFolder, PARTIAL, file_list_name},
        store::Folder,
    },
    kept::keeper::Keeper,
    objects::ErrorKind,
};

/// How often kept snapshots and earlier timelines are compared while nothing changes.
const RECHECK: Duration = Duration::from_secs(3_600);

/// The state of the loop within a term.
#[derive(Default)]
pub(super) struct History {
    /// The keeper's version and the number of claims at the last full comparison.
    compared: Option<(u64, u64)>,
    compare_at: Mono,
    /// The snapshots that have been found damaged since then.
    damaged: BTreeSet<Pair>,
    /// Why a kept snapshot could not be copied.
    kept_error: Option<String>,
}

pub(super) struct SnapshotCopier {
    archive: Arc<Archive>,
    inventory: Arc<Inventory>,
    progress: Arc<Mutex<Progress>>,
    keeper: Arc<Keeper>,
    log: Arc<LogCopier>,
    pub health: Health,
}

impl SnapshotCopier {
    pub fn new(
        base: &Base,
        progress: &Arc<Mutex<Progress>>,
        keeper: &Arc<Keeper>,
        log: &Arc<LogCopier>,
    ) -> Self {
        Self {
            archive: base.archive.clone(),
            inventory: base.inventory.clone(),
            progress: progress.clone(),
            keeper: keeper.clone(),
            log: log.clone(),
            health: Health::new("copying snapshots to the second store"),
        }
    }

    /// Copies what is there, and then what is added until a time.
    pub async fn follow(&self, stores: &Stores, until: Mono, history: &mut History) -> Result<()> {
        let (env, recovery) = (&self.archive.env, self.archive.timeline_number()?);
        let mut seen = None;
        // A store that refuses to replace a document still gets the snapshots.
        let mut documents = Some(self.copy_documents(stores).await);
        loop {
            let claims = self.progress.lock().claims;
            let version = (self.keeper.version(), claims);
            let is_due =
                history.compared != Some(version) || env.clock.mono() >= history.compare_at;
            if is_due {
                history.damaged.clear();
            }
            let manifests = self.inventory.catalog().manifests.clone();
            if is_due || seen.as_ref() != Some(&manifests) {
                self.copy_timeline(stores, recovery, &manifests, history)
                    .await?;
                seen = Some(manifests);
            }
            if is_due {
                history.kept_error = self.copy_kept(stores).await?;
                self.copy_earlier(stores, recovery, history).await?;
                (history.compared, history.compare_at) =
                    (Some(version), env.clock.mono() + RECHECK);
            }
            documents.take().transpose()?;
            self.health.set(history.kept_error.clone());
            env.tick(self.archive.settings.interval).await;
            if env.clock.mono() >= until {
                return Ok(());
            }
        }
    }

    /// Copies the documents beside the group's timelines and, in group 0, beside the groups.
    async fn copy_documents(&self, stores: &Stores) -> Result<()> {
        let mut folders = vec![(stores.first.clone(), stores.second.clone())];
        if self.archive.consensus.me().group == GroupId(0) {
            let (root, cluster) = (self.archive.root().await?, self.archive.cluster()?);
            folders.push((root.child(&cluster.0), stores.root.child(&cluster.0)));
        }
        for (from, to) in &folders {
            for name in from.objects().await? {
                if !name.ends_with(".json") || [ORIGIN, PROBE, MARKER, PRUNED].contains(&&*name) {
                    continue;
                }
                let is_outdated = match (from.get(&name).await?, to.get(&name).await?) {
                    // A standby that follows the copy writes its own documents there.
                    (Some(ours), Some(theirs)) => {
                        ours.bytes != theirs.bytes
                            && theirs.modified_ms <= ours.modified_ms + STORE_TOLERANCE_MS
                    }
                    (ours, _) => ours.is_some(),
                };
                if is_outdated {
                    match copy_document(from, to, &name).await {
                        Err(error) if error.is::<Damaged>() => {}
                        result => result?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Copies the newest snapshot first, because it makes the copy useful soonest.
    async fn copy_timeline(
        &self,
        stores: &Stores,
        recovery: u32,
        manifests: &[Manifest],
        history: &mut History,
    ) -> Result<()> {
        let from = catalog::timeline_folder(&stores.first, recovery);
        let to = catalog::timeline_folder(&stores.second, recovery);
        let (is_current, stored) = (
            recovery == self.archive.timeline_number()?,
            to.child(MANIFESTS),
        );
        let mut copied = BTreeSet::from_iter(stored.list(None, |name, _| Pair::parse(name)).await?);
        let floor = Floor::read(&stores.second).await?;
        let mut missing = manifests.to_vec();
        missing.retain(|manifest| {
            let id = manifest.point.id();
            !copied.contains(&id)
                && !history.damaged.contains(&id)
                && Floor::of(recovery, id) >= floor
        });
        loop {
            if is_current {
                let progress = &mut *self.progress.lock();
                progress.snapshots.clone_from(&copied);
                progress.pending[0] = Some(missing.len() as u64);
            }
            let Some(manifest) = missing.pop() else {
                return Ok(());
            };
            let id = manifest.point.id();
            let copy = async {
                self.copy_parts(&from, &to, &manifest).await?;
                copy_document(&from.child(MANIFESTS), &stored, &id.manifest()).await
            };
            match copy.await {
                Ok(()) => copied.extend([id]),
                Err(error) if error.is::<Damaged>() => {
                    warn!(%error, "a snapshot is not copied to the second store");
                    history.damaged.insert(id);
                    if is_current && manifests.last() == Some(&manifest) {
                        self.log.want_snapshot();
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn copy_parts(&self, from: &Folder, to: &Folder, manifest: &Manifest) -> Result<()> {
        let (from, to) = (from.child(PARTS), to.child(PARTS).patient());
        for number in 0..manifest.parts {
            let name = manifest.point.id().part(number);
            if to.modified_ms(&name).await?.is_none() {
                let chunk = Chunk::fetch(&from, name.clone()).await?;
                put_chunk(&self.archive.env, chunk, &to, &name).await?;
            }
        }
        Ok(())
    }

    async fn copy_earlier(
        &self,
        stores: &Stores,
        current: u32,
        history: &mut History,
    ) -> Result<()> {
        let first = Floor::read(&stores.second).await?.timeline;
        for recovery in catalog::timelines(&stores.first).await? {
            if (first..current).contains(&recovery) {
                let timeline = catalog::timeline_folder(&stores.first, recovery);
                let catalog = Catalog::read(&timeline).await?;
                self.copy_timeline(stores, recovery, &catalog.manifests, history)
                    .await?;
                let mut mirror = Mirror::read(stores, recovery, false).await?;
                self.log.advance(&mut mirror, &Source::of(&catalog)).await?;
            }
        }
        Ok(())
    }

    /// Returns why a kept snapshot could not be copied.
    async fn copy_kept(&self, stores: &Stores) -> Result<Option<String>> {
        let set_pending = |count: usize| self.progress.lock().pending[1] = Some(count as u64);
        if self.archive.consensus.me().group != GroupId(0) {
            set_pending(0);
            return Ok(None);
        }
        let cluster = self.archive.cluster()?;
        let from = KeptFolder::of(&self.archive.root().await?, &cluster);
        let to = KeptFolder::of(&stores.root, &cluster);
        let theirs = to.read().await?;
        let ours = self.keeper.ledger.index().await?;
        let mut missing = Vec::new();
        for entry in &ours.entries {
            // Pruning honours the pins that have not ended, so copying these again cannot loop.
            let is_pinned = entry
                .pins
                .iter()
                .any(|pin| pin.until_ms > self.archive.now_ms());
            match theirs.get(entry.id).filter(|copy| copy.record.is_some()) {
                Some(copy) => {
                    for pin in entry.pins.iter().filter(|pin| !copy.pins.contains(pin)) {
                        to.put_pin(entry.id, pin).await?;
                    }
                }
                None if entry.record.is_none() || entry.is_missing => {}
                None if !is_pinned
                    && (entry.is_released() || theirs.pruned.contains(&entry.id)) => {}
                None => missing.push(entry),
            }
        }
        let mut failure = None;
        set_pending(missing.len());
        while let Some(entry) = missing.pop() {
            match self.copy_entry(&from, &to, entry).await {
                Err(error) if error.is::<Damaged>() || ErrorKind::Cold.caused(&error) => {
                    if from.ids().await?.contains(&entry.id) {
                        let name = entry.name();
                        let why = describe(&error);
                        failure = Some(format!("cannot copy the kept snapshot '{name}': {why}"));
                    }
                }
                result => result?,
            }
            set_pending(missing.len());
        }
        Ok(failure)
    }

    async fn copy_entry(&self, from: &KeptFolder, to: &KeptFolder, entry: &Entry) -> Result<()> {
        let (id, Some(record)) = (entry.id, &entry.record) else {
            return Ok(());
        };
        to.mark(id, PARTIAL).await?;
        for (number, group) in record.groups.iter().enumerate() {
            let (from, to) = (from.group(id, number), to.group(id, number));
            self.copy_parts(&from, &to, &group.snapshot).await?;
            let (from, to) = (from.child(FILES), to.child(FILES));
            for list in 0..group.file_lists {
                copy_document(&from, &to, &file_list_name(list)).await?;
            }
        }
        for pin in &entry.pins {
            to.put_pin(id, pin).await?;
        }
        // Pruning may have taken the objects of an earlier attempt for abandoned ones.
        if let Some(why) = to.lost_objects(entry).await? {
            bail!("the second store has lost an object: {why}");
        }
        to.put_record(id, record).await
    }
}
