//! A group's archive: its formats, its objects and the writing of its log.
//!
//! [`Archive`] is a node's view of it, as leader or follower.

pub(crate) mod archiver;
pub(crate) mod base;
pub mod catalog;
pub(crate) mod chunk;
pub(crate) mod clock;
pub(crate) mod dates;
pub(crate) mod encryption;
pub mod files;
pub(crate) mod format;
pub(crate) mod health;
pub(crate) mod inventory;
pub(crate) mod job;
pub mod kept_index;
pub(crate) mod key_history;
pub(crate) mod keys;
pub mod lineage;
pub(crate) mod moved;
pub(crate) mod origin;
pub(crate) mod parts;
pub(crate) mod promotion;
pub(crate) mod segments;
pub mod store;
pub(crate) mod term;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use anyhow::{Context, Result, ensure};
use flower_api::{ClusterId, backup::Store};
use flower_engine::{
    Space, View,
    data::key::meta,
    partition::{self, removal},
};
use flower_group::write::{prepare, route::Router};
use flower_raft::Consensus;
use flower_runtime::{
    config::{ArchiveOptions, BackupSettings},
    env::{Env, ThreadId},
};
use flower_store::StateView;
use parking_lot::Mutex;
use rand::rngs::StdRng;

use catalog::Document;
use clock::TOLERANCE_MS;
use encryption::KeyError;
use format::{HEAD, Head, Point};
use kept_index::KeptFolder;
use store::Folder;

/// A node's access to the archive of its own group.
pub(crate) struct Archive {
    pub env: Env,
    pub consensus: Consensus,
    pub router: Router,
    pub settings: BackupSettings,
    pub options: ArchiveOptions,
    root: Mutex<Option<Folder>>,
    second_root: Mutex<Option<Folder>>,
    pub files: files::FileCopier,
    pub salts: Mutex<StdRng>,
    pub uploaded_bytes: AtomicU64,
}

impl Archive {
    pub fn new(
        env: &Env,
        consensus: &Consensus,
        router: &Router,
        settings: BackupSettings,
        options: ArchiveOptions,
    ) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            router: router.clone(),
            settings,
            options,
            root: Mutex::default(),
            second_root: Mutex::default(),
            files: files::FileCopier::default(),
            salts: Mutex::new(env.seeds.child("backup salts").rng()),
            uploaded_bytes: AtomicU64::new(0),
        }
    }

    pub fn now_ms(&self) -> u64 {
        self.env.clock.wall_ms()
    }

    /// The applied state, which includes every write acknowledged before `now_ms`.
    pub async fn applied(&self, now_ms: u64) -> Result<(Point, Arc<StateView>)> {
        let view = self.consensus.counted_view().await;
        let position = view.applied().context("the group has no data yet")?;
        if view.known_totals().is_none() && view.damage().is_none() {
            let view = view.clone();
            let count = move || view.try_totals().map(drop);
            self.env.run_on(ThreadId::Archive, count).await??;
        }
        let stamp_ms = prepare::number(&*view, meta::STAMP)?;
        let point = Point {
            index: position.index,
            term: position.term,
            at_ms: now_ms.max(stamp_ms),
            wall_ms: (stamp_ms > self.now_ms() + TOLERANCE_MS).then_some(now_ms),
            revision: view.revision(),
            checksum: match view.damage() {
                Some(_) => String::new(),
                None => format!("{:032x}", view.try_totals()?.checksum),
            },
        };
        Ok((point, view))
    }

    /// The number of registered groups, if this is a group 0 that has removed some.
    pub fn remaining_groups(&self) -> Result<Option<u32>> {
        let view = self.consensus.view();
        if !removal::has_shrunk(&*view)? {
            return Ok(None);
        }
        let config = partition::catalog::config(&*view)?.unwrap_or_default();
        Ok(Some(config.groups.len().max(1) as u32))
    }

    pub fn encrypts(&self) -> bool {
        self.settings.store.keys_file.is_some()
    }

    /// Fails if this node would add plaintext to an archive that `is_encrypted`.
    pub fn refuse_plaintext(&self, is_encrypted: bool) -> Result<()> {
        let why = "the archive is encrypted, but \
                   FLOWER_BACKUP_KEYS_FILE (spec.backup.encryption) is not set on this node; set \
                   it. To back up without encryption, change the backup URL to a new prefix";
        ensure!(self.encrypts() || !is_encrypted, KeyError(why.into()));
        Ok(())
    }

    pub fn cluster(&self) -> Result<ClusterId> {
        let cluster = self.consensus.me().cluster();
        cluster.context("the node has not joined a cluster")
    }

    pub async fn root(&self) -> Result<Folder> {
        if let Some(root) = self.root.lock().clone() {
            return Ok(root);
        }
        let (store, cluster) = (self.settings.store.clone(), self.cluster()?);
        let root = self
            .env
            .run_on(ThreadId::Archive, move || Folder::create(&store, &cluster))
            .await??;
        Ok(self.root.lock().insert(root).clone())
    }

    /// The second store, with the keys of the first.
    pub async fn second_root(&self) -> Result<Option<Folder>> {
        let known = self.second_root.lock().clone();
        let (None, Some(store)) = (&known, self.options.copy.clone()) else {
            return Ok(known);
        };
        let (keys_file, cluster) = (self.settings.store.keys_file.clone(), self.cluster()?);
        let open = move || Folder::create(&Store { keys_file, ..store }, &cluster);
        let root = self.env.run_on(ThreadId::Backup, open).await??;
        Ok(Some(self.second_root.lock().insert(root).clone()))
    }

    /// This member's peer address.
    pub fn address(&self) -> Option<String> {
        let mut configuration = self.consensus.reporter().summary().configuration?;
        configuration.members.remove(&self.consensus.me().member)
    }

    /// Makes the next request reread the credentials.
    pub fn disconnect(&self) {
        *self.root.lock() = None;
        *self.second_root.lock() = None;
    }

    /// Every write and deletion goes through this folder.
    pub async fn group(&self) -> Result<Folder> {
        let me = self.consensus.me();
        let cluster = self.cluster()?;
        Ok(catalog::group_folder(
            &self.root().await?,
            &cluster,
            me.group,
        ))
    }

    pub fn timeline_number(&self) -> Result<u32> {
        let recoveries = self.consensus.me().recovery().map_or(0, |last| last.number);
        Ok(removal::first_timeline(&*self.consensus.view())?.saturating_add(recoveries))
    }

    pub async fn timeline(&self) -> Result<Folder> {
        Ok(catalog::timeline_folder(
            &self.group().await?,
            self.timeline_number()?,
        ))
    }

    pub async fn kept(&self) -> Result<KeptFolder> {
        Ok(KeptFolder::of(&self.root().await?, &self.cluster()?))
    }

    pub async fn upload(&self, folder: &Folder, name: &str, bytes: Vec<u8>) -> Result<()> {
        let size = bytes.len() as u64;
        folder.put(name, bytes).await?;
        self.uploaded_bytes.fetch_add(size, Relaxed);
        Ok(())
    }

    /// An empty head takes the place of a missing or corrupt one.
    pub async fn read_head(&self) -> Result<Head> {
        let head = Document::read(&self.timeline().await?, HEAD).await?;
        Ok(head.found().unwrap_or_default())
    }

    pub fn is_formed(&self) -> bool {
        matches!(
            self.consensus.view().get(Space::Meta, meta::FORMED),
            Ok(Some(_))
        )
    }

    /// A follower keeps unarchived entries in case it becomes the leader. It reads the head only
    /// when it has log to purge, and until that succeeds.
    pub async fn follow(&self) {
        let mut failing = false;
        loop {
            tokio::select! {
                biased;
                () = self.env.tick(self.settings.interval) => {}
                () = self.consensus.retention().archive_wanted(), if !failing => {}
            }
            if failing || self.consensus.retention().wants_purge() {
                let attempt = self.consensus.retention().begin_archive_attempt();
                let head = self.read_head().await;
                match &head {
                    Ok(head) => self.release_log(head),
                    Err(_) => self.disconnect(),
                }
                failing = head.is_err();
                attempt.finish(!failing);
            }
        }
    }

    pub fn release_log(&self, head: &Head) {
        self.consensus
            .retention()
            .retain_log_from(head.end().map_or(0, |end| end.index.saturating_add(1)));
    }
}
