//! The leader's use of its key file: it rereads it each round, and uploads nothing without it.

use std::sync::Arc;

use anyhow::Result;
use flower_api::backup::encryption::{EncryptionStatus, Key, NeededKey};
use flower_runtime::env::{Mono, ThreadId};
use parking_lot::Mutex;
use rand::RngExt;

use super::{
    catalog::{self, Catalog},
    encryption::{self, KeyError},
    files::Summary,
    inventory::Inventory,
    key_history,
    store::Folder,
};
use crate::archive::Archive;

/// The probe intervals after which the keys of finished timelines are listed again.
const SURVEY_PROBES: u32 = 30;

pub(crate) struct Keys {
    archive: Arc<Archive>,
    inventory: Arc<Inventory>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The contents of the key file; empty without a valid one.
    loaded: Vec<Key>,
    error: Option<String>,
    /// The keys that the whole archive needed when it was last read.
    surveyed: Option<Vec<NeededKey>>,
}

impl Keys {
    pub fn new(archive: &Arc<Archive>, inventory: &Arc<Inventory>) -> Self {
        Self {
            archive: archive.clone(),
            inventory: inventory.clone(),
            state: Mutex::default(),
        }
    }

    /// The id of the key that encrypts.
    pub fn first_id(&self) -> Option<String> {
        Some(self.state.lock().loaded.first()?.id().to_string())
    }

    /// Notes whether a round of archiving has failed for lack of a key.
    pub fn record(&self, round: &Result<()>) {
        let error = round.as_ref().err().filter(|error| error.is::<KeyError>());
        self.state.lock().error = error.map(|error| format!("{error:#}"));
    }

    /// Whether the newest snapshot needs another key than the first, or is plaintext.
    pub fn has_outdated_key(&self) -> bool {
        let catalog = self.inventory.catalog();
        let newest = catalog.manifests.last();
        (self.first_id().zip(newest)).is_some_and(|(id, newest)| newest.keys != [id])
    }

    /// The keys of the current timeline; none until it has been listed.
    fn current_keys(&self) -> Vec<NeededKey> {
        match self.inventory.is_audited() {
            true => self.inventory.catalog().needed_keys(),
            false => Vec::new(),
        }
    }

    pub fn status(&self) -> Option<EncryptionStatus> {
        let keys = self.state.lock();
        if keys.loaded.is_empty() && keys.error.is_none() {
            return None;
        }
        let surveyed = keys
            .surveyed
            .clone()
            .filter(|_| self.inventory.is_audited());
        let update = |surveyed| key_history::merge([surveyed, self.current_keys()].concat());
        Some(EncryptionStatus {
            keys: keys.loaded.iter().map(|key| key.id().to_string()).collect(),
            needed: surveyed.map(update),
            error: keys.error.clone(),
        })
    }

    /// Rereads the key file. `in_use` is the id of the key that the archive has last used.
    pub async fn load(&self, in_use: Option<&str>) -> Result<()> {
        if !self.archive.encrypts() {
            return self.archive.refuse_plaintext(in_use.is_some());
        }
        let root = self.archive.root().await?;
        let reload = move || root.keyring().map_or(Ok(Vec::new()), |ring| ring.reload());
        let read = self.archive.env.run_on(ThreadId::Archive, reload).await?;
        self.state.lock().loaded = read.as_ref().map_or(Vec::new(), Vec::clone);
        match (read, in_use) {
            (Err(why), Some(id)) => {
                Err(KeyError(format!("{why}; the archive needs key {id}")).into())
            }
            (read, _) => read.map(drop),
        }
    }

    /// Encrypts a chunk if there is a key file, and adds the id of the key to `used`.
    pub async fn seal(
        &self,
        folder: &Folder,
        name: &str,
        chunk: Vec<u8>,
        used: &mut Vec<String>,
    ) -> Result<Vec<u8>> {
        if !self.archive.encrypts() {
            return Ok(chunk);
        }
        let key = self.state.lock().loaded.first().cloned();
        let key = key.ok_or_else(|| KeyError("the backup key file has no valid key".into()))?;
        let id = key.id().to_string();
        if !used.contains(&id) {
            used.push(id);
        }
        let salt: [u8; 32] = self.archive.salts.lock().random();
        let path = folder.path(name);
        let seal = move || encryption::seal(&key, salt, &path, chunk);
        self.archive.env.run_on(ThreadId::Archive, seal).await?
    }

    /// Keeps track of the keys that earlier timelines, removed groups and kept snapshots need.
    pub async fn keep_surveying(&self) {
        let (env, settings) = (&self.archive.env, &self.archive.settings);
        let mut surveyed = None;
        while self.archive.encrypts() {
            let (groups, now) = (
                self.archive.remaining_groups().ok().flatten(),
                env.clock.mono(),
            );
            // A key that leaves the current timeline stays listed until the next survey, which finds
            // any other use that it has gained since the last.
            let current = self.current_keys();
            let ids = Vec::from_iter(current.iter().map(|key| key.id.clone()));
            let scope = (groups, ids);
            let is_due = |(known, until): &(_, Mono)| *known != scope || now >= *until;
            if surveyed.as_ref().is_none_or(is_due) {
                match self.finished_keys(groups).await {
                    Ok(keys) => {
                        self.state.lock().surveyed = Some([keys, current].concat());
                        surveyed = Some((scope, now + SURVEY_PROBES * settings.probe_interval()));
                    }
                    Err(error) => debug!(%error, "cannot list the keys of earlier timelines"),
                }
            }
            env.tick(settings.probe_interval()).await;
        }
    }

    /// `remaining` is the number of groups, in a group 0 that has removed some.
    async fn finished_keys(&self, remaining: Option<u32>) -> Result<Vec<NeededKey>> {
        let (archive, current) = (&self.archive, self.archive.timeline_number()?);
        let mut groups = Vec::new();
        if current > 0 {
            groups.push((archive.group().await?, current));
        }
        if let Some(remaining) = remaining {
            let (root, cluster) = (archive.root().await?, archive.cluster()?);
            for group in catalog::groups(&root, &cluster).await? {
                if group.0 >= remaining {
                    groups.push((catalog::group_folder(&root, &cluster, group), u32::MAX));
                }
            }
        }
        let mut keys = Vec::new();
        if archive.consensus.me().group.0 == 0 {
            keys = crate::archive::kept_index::needed_keys(
                &archive.root().await?,
                &archive.cluster()?,
            )
            .await?;
            let files = Summary::read(&archive.root().await?, &archive.cluster()?).await?;
            keys.extend(files.into_iter().flat_map(Summary::needed_keys));
        }
        for (group, end) in groups {
            for recovery in catalog::timelines(&group).await? {
                if recovery < end {
                    let timeline = catalog::timeline_folder(&group, recovery);
                    keys.extend(Catalog::read(&timeline).await?.needed_keys());
                }
            }
        }
        Ok(keys)
    }
}
