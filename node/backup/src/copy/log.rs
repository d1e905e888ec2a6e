//! Copies the segments of a timeline, and then the documents that say how far they reach.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use flower_runtime::env::Mono;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::{
    Floor, Progress, Stores, put_chunk,
    steps::{Available, CopyStep},
};
use crate::{
    archive::{
        Archive,
        archiver::Archiver,
        base::Base,
        catalog::{self, Catalog, Document},
        chunk::Damaged,
        clock::ClockRecord,
        format::{self, CLOCK, HEAD, Head, LOG, Pair, Point},
        health::Health,
        inventory::Inventory,
        origin::{Ownership, Refusal},
        segments::{self, Log, Segment},
        store::Folder,
    },
    objects::ErrorKind,
};

/// Segments that are copied at once.
const CONCURRENT_SEGMENTS: usize = 8;
/// Segments that are looked up in the second store before the first of them is copied.
const BATCH: usize = 64;
/// The least time between two snapshots that are taken because of damage in the first store.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(600);

/// The documents of a timeline in the first store.
pub(super) struct Source {
    head: Head,
    clock: ClockRecord,
    snapshots: Vec<Point>,
}

impl Source {
    pub fn of(catalog: &Catalog) -> Self {
        Self {
            head: catalog.head.clone(),
            clock: catalog.clock.clone(),
            snapshots: Vec::from_iter(
                catalog
                    .manifests
                    .iter()
                    .map(|manifest| manifest.point.clone()),
            ),
        }
    }
}

/// A timeline in both stores, with the documents of the second.
pub(super) struct Mirror {
    first: Folder,
    second: Folder,
    head: Head,
    clock: ClockRecord,
    /// Whether this leader writes to it.
    is_current: bool,
    /// The log up to this index has been pruned.
    pruned: u64,
}

impl Mirror {
    async fn replace(&self, name: &str, document: Vec<u8>) -> Result<()> {
        let why = "a restore from the second store lacks recent writes until nodes may overwrite \
                   its JSON documents, which on GCS needs storage.objects.delete for them; see \
                   docs/backup/second-store.md#permissions";
        match self.second.put(name, document).await {
            Err(error) if ErrorKind::Denied.caused(&error) => Err(error.context(why)),
            result => result,
        }
    }

    pub async fn read(stores: &Stores, recovery: u32, is_current: bool) -> Result<Self> {
        let second = catalog::timeline_folder(&stores.second, recovery);
        let head = Document::<Head>::read(&second, HEAD).await?.found();
        let floor = Some(Floor::read(&stores.second).await?);
        let floor = floor.filter(|floor| floor.timeline == recovery);
        Ok(Self {
            first: catalog::timeline_folder(&stores.first, recovery),
            head: head.unwrap_or_default(),
            clock: catalog::read_clock(&second).await?,
            second,
            is_current,
            pruned: floor.map_or(0, |floor| floor.index),
        })
    }
}

pub(super) struct LogCopier {
    archive: Arc<Archive>,
    ownership: Arc<Ownership>,
    inventory: Arc<Inventory>,
    archiver: Arc<Archiver>,
    progress: Arc<Mutex<Progress>>,
    next_snapshot_at: Mutex<Mono>,
    pub health: Health,
}

impl LogCopier {
    pub fn new(base: &Base, progress: &Arc<Mutex<Progress>>) -> Self {
        Self {
            archive: base.archive.clone(),
            ownership: base.ownership.clone(),
            inventory: base.inventory.clone(),
            archiver: base.archiver.clone(),
            progress: progress.clone(),
            next_snapshot_at: Mutex::default(),
            health: Health::new("copying the log to the second store"),
        }
    }

    /// Has a snapshot taken, so that the copy can continue after damage in the first store.
    pub fn want_snapshot(&self) {
        let now = self.archive.env.clock.mono();
        let mut next_at = self.next_snapshot_at.lock();
        if now >= *next_at {
            *next_at = now + SNAPSHOT_PAUSE;
            self.inventory.want_snapshot();
        }
    }

    /// Follows the current timeline until a time.
    pub async fn follow(&self, stores: &Stores, until: Mono) -> Result<()> {
        let env = &self.archive.env;
        let mut mirror = Mirror::read(stores, self.archive.timeline_number()?, true).await?;
        if let Some(end) = mirror.head.end() {
            match self.ownership.check_continuity(&mirror.second, end).await {
                Err(error) if error.is::<Refusal>() => bail!(
                    "the second store has writes that this group lacks, as happens when its \
                     volumes are rolled back; give the copy a new prefix"
                ),
                result => result?,
            }
        }
        self.progress.lock().run = mirror.head.runs.last().cloned();
        while env.clock.mono() < until {
            let (began_ms, source) = (self.archive.now_ms(), Source::of(&self.inventory.catalog()));
            self.advance(&mut mirror, &source).await?;
            self.health.set(None);
            {
                let progress = &mut *self.progress.lock();
                if progress.has_all_of(&source.head) {
                    progress.caught_up_ms = began_ms;
                }
                progress.source = Some(source.head);
            }
            env.until(until, self.archiver.round_ended.notified()).await;
        }
        Ok(())
    }

    pub async fn advance(&self, mirror: &mut Mirror, source: &Source) -> Result<()> {
        // The first store has lost them all. The copy continues after the next one.
        let Some(oldest) = source.snapshots.first() else {
            return Ok(());
        };
        let mut snapshots = source.snapshots.clone();
        snapshots.retain(|point| point.index >= mirror.pruned);
        let available = Available {
            runs: &source.head.runs,
            snapshots: &snapshots,
        };
        while let Some(mut step) = available.next(mirror.head.end()) {
            if let (CopyStep::Extend(to), Some(end)) = (step.clone(), mirror.head.end()) {
                match self.copy_segments(mirror, end.index, to.index).await {
                    Err(error) if error.is::<Damaged>() => match available.skip(&to) {
                        Some(skip) => {
                            warn!(%error, "the copy in the second store has a gap");
                            step = skip;
                        }
                        None if mirror.is_current => {
                            self.want_snapshot();
                            return Err(error);
                        }
                        None => return Ok(()),
                    },
                    result => result?,
                }
            }
            self.write_head(mirror, source, oldest, Some(step)).await?;
        }
        self.write_head(mirror, source, oldest, None).await
    }

    /// Sends no request if nothing has changed. `oldest` is the first store's first snapshot.
    async fn write_head(
        &self,
        mirror: &mut Mirror,
        source: &Source,
        oldest: &Point,
        step: Option<CopyStep>,
    ) -> Result<()> {
        let mut runs = mirror.head.runs.clone();
        if let Some(step) = step {
            step.apply(&mut runs);
        }
        let Some(last) = runs.last().cloned() else {
            return Ok(());
        };
        runs.retain(|run| run.end.index >= mirror.pruned.min(last.end.index));
        // The other fields describe the end of the first store's log.
        let rest = match source.head.end() == Some(&last.end) {
            true => source.head.clone(),
            false => Head {
                heartbeat_ms: source.head.heartbeat_ms,
                groups: source.head.groups,
                keys: source.head.keys.clone(),
                ..Head::default()
            },
        };
        let head = Head {
            runs,
            writer: source.head.writer.clone(),
            corrupt: Default::default(),
            ..rest
        };
        // No head may cover a time before the copy knows that it is ambiguous.
        let clock = source.clock.with_expired(&mirror.clock, oldest);
        if clock != mirror.clock {
            mirror.replace(CLOCK, format::encode(&clock)?).await?;
            mirror.clock = clock;
        }
        if head != mirror.head {
            mirror.replace(HEAD, format::encode(&head)?).await?;
            mirror.head = head;
        }
        if mirror.is_current {
            self.progress.lock().run = Some(last);
        }
        Ok(())
    }

    /// Copies the entries after `after`, up to `end`.
    async fn copy_segments(&self, mirror: &Mirror, mut after: u64, end: u64) -> Result<()> {
        let from = Log::of(&mirror.first);
        let to = &mirror.second.child(LOG);
        while after < end {
            let mut segments = Vec::new();
            if mirror.is_current {
                segments = segments::chain(self.archiver.recent_segments(), after);
                segments.retain(|(range, _)| range.0 <= end);
            }
            if segments.is_empty() {
                segments = from.page(after, end).await?;
            }
            let Some((Pair(_, last), _)) = segments.last().copied() else {
                let (entry, log) = (after + 1, mirror.first.path(LOG));
                bail!(Damaged(format!("log entry {entry} is missing from {log}")));
            };
            for batch in segments.chunks(BATCH) {
                let put = |segment: Segment| async move {
                    // Taken as a whole, so that its memory stays reserved.
                    let whole = segment;
                    put_chunk(&self.archive.env, whole.chunk, to, &whole.range.segment()).await
                };
                let downloads = from.read(absent_from(to, batch.to_vec()).await?);
                downloads
                    .try_for_each_concurrent(CONCURRENT_SEGMENTS, put)
                    .await?;
            }
            after = last;
        }
        Ok(())
    }
}

async fn absent_from(log: &Folder, segments: Vec<(Pair, u64)>) -> Result<Vec<(Pair, u64)>> {
    let look_up = |(range, size): (Pair, u64)| async move {
        let stored = log.modified_ms(&range.segment()).await?;
        anyhow::Ok(stored.is_none().then_some((range, size)))
    };
    let lookups = stream::iter(segments).map(look_up);
    let absent: Vec<_> = lookups.buffered(CONCURRENT_SEGMENTS).try_collect().await?;
    Ok(absent.into_iter().flatten().collect())
}
