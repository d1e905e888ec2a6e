//! The second store; see `docs/operator/second-store.md`.
//!
//! Each leader copies its group's archive from the first store, in two loops that nothing else
//! waits for: one for the log, and one for snapshots. They never delete, never replace a part or a
//! segment, and copy only what they have found intact.

mod log;
pub mod prune;
mod snapshots;
mod steps;

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use flower_api::{
    GroupId,
    backup::{CopyStatus, Store},
};
use flower_engine::partition::removal;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::{
    catalog::{self, Document},
    encryption::KeyError,
    format::{self, Head, ORIGIN, Pair, Run},
    leader::Leader,
    origin::Origin,
    store::Folder,
};
use crate::env::{Mono, ThreadId};

/// In the second store, says that a group's archive is a copy, and so may be pruned.
pub(super) const MARKER: &str = "copy.json";
/// In the second store, holds a [`Floor`].
const PRUNED: &str = "pruned.json";
/// In the first store, shows whether the second is the same under another name.
const PROBE: &str = "probe.json";
/// Uploaded segments that are remembered, so that a copy which keeps up needs no listing.
const RECENT_SEGMENTS: usize = 256;
/// How long a stopping leader waits for its last writes to be copied.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The least time between two snapshots that are taken because of damage in the first store.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(600);

/// The oldest snapshot that pruning has left. Nothing before it is copied again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Floor {
    timeline: u32,
    index: u64,
    at_ms: u64,
}

impl Floor {
    fn of(timeline: u32, Pair(index, at_ms): Pair) -> Self {
        Self {
            timeline,
            index,
            at_ms,
        }
    }

    async fn read(group: &Folder) -> Result<Self> {
        let floor = Document::<Self>::read(group, PRUNED).await?;
        Ok(floor.found().unwrap_or_default())
    }
}

/// An object that is missing or corrupt in the first store.
#[derive(Debug, thiserror::Error)]
#[error("the first store is damaged: {0}")]
struct LostObject(String);

/// The state of copying in one term.
#[derive(Default)]
pub(super) struct Copier {
    /// Notified after each round of log archiving.
    pub wake: Notify,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    recent: VecDeque<(Pair, u64)>,
    /// The copy's last run, and the snapshots of its timeline.
    run: Option<Run>,
    snapshots: BTreeSet<Pair>,
    /// The last head of the first store that was copied in full.
    source: Option<Head>,
    started_ms: Option<u64>,
    /// When the copy last had everything.
    caught_up_ms: u64,
    /// How often the copy was found empty.
    claims: u64,
    /// Snapshots that are still to be copied: those of the timeline, and kept ones.
    pending: [Option<u64>; 2],
    /// Those of the log and of the snapshots.
    errors: [Option<String>; 2],
    next_snapshot_at: Mono,
}

impl Progress {
    /// The copy's last run, if it has a snapshot to start from.
    fn restorable(&self) -> Option<&Run> {
        let newest = self.snapshots.last()?;
        self.run.as_ref().filter(|run| newest.0 >= run.after)
    }

    fn has_all_of(&self, source: &Head) -> bool {
        let ends = self.restorable().zip(source.end());
        ends.is_some_and(|(run, end)| run.end.index >= end.index)
    }
}

impl Copier {
    /// Notes a segment that is now in the first store.
    pub fn uploaded(&self, range: Pair, bytes: u64) {
        let recent = &mut self.progress.lock().recent;
        if recent.len() == RECENT_SEGMENTS {
            recent.pop_front();
        }
        recent.push_back((range, bytes));
    }

    /// `source` is the head of the first store.
    pub fn status(&self, source: &Head, now_ms: u64) -> CopyStatus {
        let progress = self.progress.lock();
        let copied_to_ms = progress.restorable().map(|run| run.end.time_ms());
        let since_ms = copied_to_ms.or(progress.started_ms).unwrap_or(now_ms);
        let [timeline, kept] = progress.pending;
        CopyStatus {
            lag_ms: match progress.has_all_of(source) {
                true => 0,
                false => (now_ms.saturating_sub(since_ms.max(progress.caught_up_ms))).max(1),
            },
            copied_to_ms,
            pending_snapshots: timeline.zip(kept).map(|(timeline, kept)| timeline + kept),
            error: progress.errors.iter().flatten().next().cloned(),
        }
    }
}

/// A group's archive in both stores.
struct Stores {
    /// The root of the second.
    root: Folder,
    first: Folder,
    second: Folder,
}

#[derive(Clone, Copy)]
enum CopyTask {
    Log,
    Snapshots,
}

impl Leader {
    pub(super) async fn keep_copying(&self) {
        let archive = &self.archive;
        let Some(store) = &archive.options.copy else {
            return;
        };
        self.copier.progress.lock().started_ms = Some(self.now_ms());
        while !self.state.lock().audited {
            archive.env.tick(archive.settings.interval).await;
        }
        tokio::join!(
            self.keep_working(store, CopyTask::Log),
            self.keep_working(store, CopyTask::Snapshots)
        );
    }

    /// Each session checks whose the copy is, and then works for one heartbeat.
    async fn keep_working(&self, store: &Store, work: CopyTask) {
        let (env, settings) = (&self.archive.env, &self.archive.settings);
        let (mut client, mut pause) = (None, settings.interval);
        let mut history = snapshots::History::default();
        loop {
            let session = async {
                let stores = self.claim_copy(store, &mut client).await?;
                let until = env.clock.mono() + settings.heartbeat();
                match work {
                    CopyTask::Log => self.copy_log(&stores, until).await,
                    CopyTask::Snapshots => self.copy_snapshots(&stores, until, &mut history).await,
                }
            };
            let Err(error) = session.await else {
                pause = settings.interval;
                continue;
            };
            self.report_copy(work, Some(format!("{error:#}")));
            // The next client rereads the credentials.
            client = None;
            env.sleep(pause).await;
            pause = settings
                .probe_interval()
                .min(2 * pause)
                .max(settings.interval);
        }
    }

    fn report_copy(&self, work: CopyTask, error: Option<String>) {
        let slot = &mut self.copier.progress.lock().errors[work as usize];
        match (&slot, &error) {
            (None, Some(error)) => warn!(error, "copying to the second store failed; will retry"),
            (Some(_), None) => info!("copying to the second store resumed"),
            _ => {}
        }
        *slot = error;
    }

    /// Gives the copy a moment to receive the last head, unless it is failing.
    pub(super) async fn flush_copy(&self) {
        let is_done = || {
            let head = self.state.lock().catalog.head.clone();
            let progress = self.copier.progress.lock();
            progress.errors[CopyTask::Log as usize].is_some() || progress.source == Some(head)
        };
        let env = &self.archive.env;
        let deadline = env.clock.mono() + FLUSH_TIMEOUT;
        while self.archive.options.copy.is_some() && !is_done() && env.clock.mono() < deadline {
            env.sleep(FLUSH_TIMEOUT / 50).await;
        }
    }

    /// Has a snapshot taken, so that the copy can continue after damage in the first store.
    fn want_snapshot(&self) {
        let now = self.archive.env.clock.mono();
        {
            let progress = &mut *self.copier.progress.lock();
            if now < progress.next_snapshot_at {
                return;
            }
            progress.next_snapshot_at = now + SNAPSHOT_PAUSE;
        }
        self.state.lock().snapshot_wanted = true;
    }

    /// Checks that both stores hold this group's history. Claims an empty second store.
    async fn claim_copy(&self, store: &Store, client: &mut Option<Folder>) -> Result<Stores> {
        let (archive, cluster) = (&self.archive, self.archive.cluster()?);
        let root = match client.clone() {
            Some(root) => root,
            None => {
                let (store, cluster) = (store.clone(), cluster.clone());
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
        let own = self.origin()?.context("the group has no id yet")?;
        let is_ours = |one: &Origin| one.has_same_owner(&own);
        let first = Origin::read(&stores.first).await?.filter(is_ours);
        let first =
            first.context("the first store does not hold this group's archive at present")?;
        let stored = Origin::read(&stores.second).await?;
        ensure!(
            first.encrypted || !stored.as_ref().is_some_and(|one| one.encrypted),
            "the second store holds an encrypted archive, which takes no plaintext; give the copy \
             a new prefix too"
        );
        let timelines = catalog::timelines(&stores.second).await?;
        let (is_own, is_current) = (stored.as_ref().is_some_and(is_ours), stored == Some(first));
        let is_free = match stored {
            _ if is_own => timelines.last() <= Some(&archive.recovery()?),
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
            self.copier.progress.lock().claims += 1;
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
        let started_ms = self.copier.progress.lock().started_ms;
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

async fn fetch(from: &Folder, name: &str) -> Result<bytes::Bytes> {
    match from.get(name).await? {
        Some(object) => Ok(object.bytes),
        None => bail!(LostObject(format!("{} is missing", from.path(name)))),
    }
}

/// Copies a JSON document if its checksum is right.
async fn copy_document(from: &Folder, to: &Folder, name: &str) -> Result<()> {
    let bytes = fetch(from, name).await?;
    if let Err(why) = format::decode::<serde::de::IgnoredAny>(&bytes) {
        bail!(LostObject(format!("{} is corrupt: {why}", from.path(name))));
    }
    to.put(name, bytes.into()).await
}

impl Leader {
    /// Copies a part or a segment, unless the second store has it.
    async fn copy_chunk(&self, from: &Folder, to: &Folder, name: &str) -> Result<()> {
        if to.modified_ms(name).await?.is_some() {
            return Ok(());
        }
        let bytes = fetch(from, name).await?;
        let (folder, object, chunk) = (from.clone(), name.to_owned(), bytes.clone());
        let check = move || format::read_chunk(&folder.decrypt(&object, chunk)?, |_| Ok(()));
        match self.archive.env.run_on(ThreadId::Backup, check).await? {
            // An object whose key is not at hand is copied unchecked.
            Err(why) if !why.is::<KeyError>() => {
                bail!(LostObject(format!("{} is corrupt: {why}", from.path(name))))
            }
            _ => {}
        }
        to.put(name, bytes.into()).await
    }
}
