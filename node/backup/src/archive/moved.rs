//! `moved.json`, which tells standbys and restores that a cluster has gone on without an archive.
//!
//! Only a request clears it. A leader that still writes to the archive proves nothing, because the
//! members of a cluster change their settings one by one.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use flower_api::{ClusterId, backup::moved::Moved};
use parking_lot::Mutex;

use super::{
    base::Base,
    catalog::Document,
    format,
    origin::{Origin, Ownership},
    store::Folder,
};
use crate::archive::Archive;

const DOCUMENT: &str = "moved.json";
/// How long a store that is down delays the move to another, or a standby's promotion.
pub(crate) const STORE_LIMIT: Duration = Duration::from_secs(3);

/// The mark of a cluster's archive. A corrupt document counts as one.
pub(crate) async fn read(root: &Folder, cluster: &ClusterId) -> Result<Option<Moved>> {
    let folder = root.child(&cluster.0);
    if folder.modified_ms(DOCUMENT).await?.is_none() {
        return Ok(None);
    }
    Ok(
        match Document::<Option<Moved>>::read(&folder, DOCUMENT).await? {
            Document::Found(moved, _) => moved,
            Document::Missing(_) => None,
            Document::Corrupt(_) => Some(Moved::default()),
        },
    )
}

/// A leader's access to the mark of its own archive.
pub(crate) struct MovedMark {
    archive: Arc<Archive>,
    ownership: Arc<Ownership>,
    known: Mutex<Option<Moved>>,
    /// Keeps an earlier read from replacing what a write has made known.
    turn: tokio::sync::Mutex<()>,
}

impl MovedMark {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            ownership: base.ownership.clone(),
            known: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }

    pub fn get(&self) -> Option<Moved> {
        self.known.lock().clone()
    }

    /// Another leader may set or clear the mark. The archiver reports a failing store.
    pub async fn run(&self) {
        let Archive { env, settings, .. } = &*self.archive;
        loop {
            let _ = env.within(STORE_LIMIT, self.refresh()).await;
            env.tick(settings.heartbeat()).await;
        }
    }

    async fn refresh(&self) -> Result<()> {
        let _turn = self.turn.lock().await;
        let root = self.archive.root().await?;
        let moved = read(&root, &self.archive.cluster()?).await?;
        if moved.is_some() {
            self.check_owner().await?;
        }
        *self.known.lock() = moved;
        Ok(())
    }

    pub(crate) async fn write(&self, moved: Option<Moved>) -> Result<()> {
        let _turn = self.turn.lock().await;
        self.check_owner().await?;
        let root = self.archive.root().await?;
        let folder = root.child(&self.archive.cluster()?.0);
        folder.put(DOCUMENT, format::encode(&moved)?).await?;
        *self.known.lock() = moved;
        Ok(())
    }

    /// A cluster that leaves because another with its id owns the archive must not mark that one's.
    async fn check_owner(&self) -> Result<()> {
        let stored = Origin::read(&self.archive.group().await?).await?;
        let origins = stored.zip(self.ownership.origin()?);
        ensure!(
            origins.is_some_and(|(stored, own)| stored.has_same_owner(&own)),
            "the backup store holds no archive of this cluster, so there is none to mark"
        );
        Ok(())
    }
}
