//! The second store; see `docs/backup/second-store.md`.
//!
//! Each leader copies its group's archive from the first store, in two loops that nothing else
//! waits for: one for the log, and one for snapshots. They never delete, never replace a part or a
//! segment, and copy only what they have found intact.

mod destination;
mod log;
pub mod prune;
mod snapshots;
mod steps;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Error, Result, bail};
use flower_api::backup::{CopyStatus, Store};
use flower_runtime::env::Env;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::kept::keeper::Keeper;
use crate::archive::{
    Archive,
    base::Base,
    catalog::Document,
    chunk::{Chunk, Damaged},
    encryption::KeyError,
    format::{self, Head, Pair, Run},
    inventory::Inventory,
    store::Folder,
};
use destination::Destination;
use log::LogCopier;
use snapshots::SnapshotCopier;

/// In the second store, holds a [`Floor`].
const PRUNED: &str = "pruned.json";
/// In the first store, shows whether the second is the same under another name.
const PROBE: &str = "probe.json";
/// How long a stopping leader waits for its last writes to be copied.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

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

/// The known contents of the second store.
#[derive(Default)]
struct Progress {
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

pub(crate) struct Copier {
    archive: Arc<Archive>,
    inventory: Arc<Inventory>,
    progress: Arc<Mutex<Progress>>,
    destination: Destination,
    log: Arc<LogCopier>,
    snapshots: SnapshotCopier,
}

impl Copier {
    pub fn new(base: &Base, keeper: &Arc<Keeper>, store: Store) -> Self {
        let progress = Arc::default();
        let log = Arc::new(LogCopier::new(base, &progress));
        Self {
            archive: base.archive.clone(),
            inventory: base.inventory.clone(),
            destination: Destination::new(base, &progress, store),
            snapshots: SnapshotCopier::new(base, &progress, keeper, &log),
            log,
            progress,
        }
    }

    pub fn status(&self) -> CopyStatus {
        let catalog = self.inventory.catalog();
        let now_ms = self.archive.now_ms();
        let progress = self.progress.lock();
        let copied_to_ms = progress.restorable().map(|run| run.end.time_ms());
        let since_ms = copied_to_ms.or(progress.started_ms).unwrap_or(now_ms);
        let [timeline, kept] = progress.pending;
        CopyStatus {
            lag_ms: match progress.has_all_of(&catalog.head) {
                true => 0,
                false => (now_ms.saturating_sub(since_ms.max(progress.caught_up_ms))).max(1),
            },
            copied_to_ms,
            pending_snapshots: timeline.zip(kept).map(|(timeline, kept)| timeline + kept),
            error: self.log.health.error().or(self.snapshots.health.error()),
        }
    }

    pub async fn run(&self) {
        let archive = &self.archive;
        self.progress.lock().started_ms = Some(self.archive.now_ms());
        while !self.inventory.is_audited() {
            archive.env.tick(archive.settings.interval).await;
        }
        tokio::join!(
            self.keep_working(CopyTask::Log),
            self.keep_working(CopyTask::Snapshots)
        );
    }

    /// Each session checks whose the copy is, and then works for one heartbeat.
    async fn keep_working(&self, work: CopyTask) {
        let (env, settings) = (&self.archive.env, &self.archive.settings);
        let (mut client, mut pause) = (None, settings.interval);
        let mut history = snapshots::History::default();
        loop {
            let session = async {
                let stores = self.destination.claim(&mut client).await?;
                let until = env.clock.mono() + settings.heartbeat();
                match work {
                    CopyTask::Log => self.log.follow(&stores, until).await,
                    CopyTask::Snapshots => {
                        self.snapshots.follow(&stores, until, &mut history).await
                    }
                }
            };
            let Err(error) = session.await else {
                pause = settings.interval;
                continue;
            };
            let health = match work {
                CopyTask::Log => &self.log.health,
                CopyTask::Snapshots => &self.snapshots.health,
            };
            health.set(Some(describe(&error)));
            // The next client rereads the credentials.
            client = None;
            env.sleep(pause).await;
            pause = settings
                .probe_interval()
                .min(2 * pause)
                .max(settings.interval);
        }
    }

    /// Gives the copy a moment to receive the last head, unless it is failing.
    pub async fn flush(&self) {
        let is_done = || {
            let head = self.inventory.catalog().head.clone();
            let progress = self.progress.lock();
            self.log.health.error().is_some() || progress.source == Some(head)
        };
        let env = &self.archive.env;
        let deadline = env.clock.mono() + FLUSH_TIMEOUT;
        while !is_done() && env.clock.mono() < deadline {
            env.sleep(FLUSH_TIMEOUT / 50).await;
        }
    }
}

fn describe(error: &Error) -> String {
    match error.is::<Damaged>() {
        true => format!("the first store is damaged: {error:#}"),
        false => format!("{error:#}"),
    }
}

/// Copies a JSON document if its checksum is right.
async fn copy_document(from: &Folder, to: &Folder, name: &str) -> Result<()> {
    let path = from.path(name);
    let missing = || Damaged(format!("{path} is missing"));
    let bytes = from.get(name).await?.ok_or_else(missing)?.bytes;
    if let Err(why) = format::decode::<serde::de::IgnoredAny>(&bytes) {
        bail!(Damaged(format!("{path} is corrupt: {why}")));
    }
    to.put(name, bytes.into()).await
}

/// Writes a part or a segment if it is intact. One whose key is not at hand is written unchecked.
async fn put_chunk(env: &Env, chunk: Chunk, to: &Folder, name: &str) -> Result<()> {
    let bytes = chunk.object.bytes.clone();
    match chunk.feed(env, (), |(), _| Ok(())).await {
        Err(error) if !error.is::<KeyError>() => Err(error),
        _ => to.put(name, bytes.into()).await,
    }
}
