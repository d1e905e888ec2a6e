//! Keeps the copy from mixing with another history in the second store.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use flower_api::{GroupId, backup::Store};
use flower_engine::partition::removal;
use flower_runtime::env::ThreadId;
use parking_lot::Mutex;

use super::{PROBE, Progress, Stores, copy_document};
use crate::archive::{
    Archive,
    base::Base,
    catalog::{self, Document},
    format::{self, MARKER, ORIGIN},
    origin::{Origin, Ownership},
    store::Folder,
};

pub(super) struct Destination {
    archive: Arc<Archive>,
    ownership: Arc<Ownership>,
    progress: Arc<Mutex<Progress>>,
    store: Store,
}

impl Destination {
    pub fn new(base: &Base, progress: &Arc<Mutex<Progress>>, store: Store) -> Self {
        Self {
            archive: base.archive.clone(),
            ownership: base.ownership.clone(),
            progress: progress.clone(),
            store,
        }
    }

    /// Checks that both stores hold this group's history. Claims an empty second store.
    pub async fn claim(&self, client: &mut Option<Folder>) -> Result<Stores> {
        let (archive, cluster) = (&self.archive, self.archive.cluster()?);
        let root = match client.clone() {
            Some(root) => root,
            None => {
                let (store, cluster) = (self.store.clone(), cluster.clone());
                let open = move || Folder::create(&store, &cluster);
                let root = archive.env.run_on(ThreadId::Backup, open).await??;
                client.insert(root).clone()
            }
        };
        let stores = Stores {
            first: archive.group().await?,
            second: catalog::group_folder(&root, &cluster, archive.consensus.me().group),
            root,
        };
        let own = self
            .ownership
            .origin()?
            .context("the group has no id yet")?;
        let is_ours = |origin: &Origin| origin.has_same_owner(&own);
        let first = Origin::read(&stores.first).await?.filter(is_ours);
        let first =
            first.context("the first store does not hold this group's archive at present")?;
        let stored = Origin::read(&stores.second).await?;
        ensure!(
            first.encrypted || !stored.as_ref().is_some_and(|origin| origin.encrypted),
            "the second store holds an encrypted archive, which takes no plaintext; give the copy \
             a new prefix too"
        );
        let timelines = catalog::timelines(&stores.second).await?;
        let (is_own, is_current) = (stored.as_ref().is_some_and(is_ours), stored == Some(first));
        let is_free = match stored {
            _ if is_own => timelines.last() <= Some(&archive.timeline_number()?),
            None => is_empty(&stores.second, &timelines).await?,
            Some(_) => self.succeeds_in(&stores.root, &timelines).await?,
        };
        ensure!(
            is_free,
            "the second store holds another history of this cluster id, which is left alone; \
             give the copy a new prefix"
        );
        if !is_own || stores.second.modified_ms(MARKER).await?.is_none() {
            self.ensure_distinct(&stores).await?;
            stores.second.put(MARKER, format::encode(&())?).await?;
            self.progress.lock().claims += 1;
        }
        if !is_current {
            copy_document(&stores.first, &stores.second, ORIGIN).await?;
        }
        Ok(stores)
    }

    /// Whether the copy is that of a removed group whose number this one has taken.
    async fn succeeds_in(&self, root: &Folder, timelines: &[u32]) -> Result<bool> {
        let (sponsor, first_timeline) = {
            let view = self.archive.consensus.view();
            (removal::sponsor(&*view)?, removal::first_timeline(&*view)?)
        };
        let first_group = catalog::group_folder(root, &self.archive.cluster()?, GroupId(0));
        let origin = Origin::read(&first_group).await?;
        Ok(sponsor.is_some()
            && origin.map(|origin| origin.history) == sponsor
            && timelines.last() < Some(&first_timeline))
    }

    /// The settings cannot show that two endpoints or paths lead to the same place.
    async fn ensure_distinct(&self, stores: &Stores) -> Result<()> {
        let started_ms = self.progress.lock().started_ms;
        let probe = (self.archive.consensus.me().member, started_ms);
        stores.first.put(PROBE, format::encode(&probe)?).await?;
        ensure!(
            Document::read(&stores.second, PROBE).await?.found() != Some(probe),
            "the second store is the first one under another name; give the copy a location of \
             its own"
        );
        Ok(())
    }
}

/// Some stores list a folder for a while after it has been emptied.
async fn is_empty(group: &Folder, timelines: &[u32]) -> Result<bool> {
    for recovery in timelines {
        let timeline = catalog::timeline_folder(group, *recovery);
        if !timeline.list(None, |_, _| Some(())).await?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}
