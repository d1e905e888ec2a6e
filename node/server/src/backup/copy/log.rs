//! Copies the segments of a timeline, and then the documents that say how far they reach.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use flower_api::limits::MIB;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    CopyTask, Floor, LostObject, Stores,
    steps::{Available, CopyStep},
};
use crate::{
    backup::{
        catalog::{self, Catalog, Document},
        clock::ClockRecord,
        format::{self, CLOCK, HEAD, Head, LOG, Pair, Point},
        leader::Leader,
        origin::Refusal,
        plan::LOOK_BACK,
        store::Folder,
    },
    env::Mono,
};

/// Segments that are copied at once, and their total size.
const CONCURRENT_SEGMENTS: usize = 8;
const CONCURRENT_BYTES: u64 = 8 * MIB;
/// Names that one listing keeps.
const LISTED_SEGMENTS: usize = 20_000;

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
            snapshots: Vec::from_iter(catalog.manifests.iter().map(|one| one.point.clone())),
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

impl Leader {
    /// Follows the current timeline until a time.
    pub(super) async fn copy_log(&self, stores: &Stores, until: Mono) -> Result<()> {
        let env = &self.archive.env;
        let mut mirror = Mirror::read(stores, self.archive.recovery()?, true).await?;
        if let Some(end) = mirror.head.end() {
            match self.check_continuity(&mirror.second, end).await {
                Err(error) if error.is::<Refusal>() => bail!(
                    "the second store has writes that this group lacks, as happens when its \
                     volumes are rolled back; give the copy a new prefix"
                ),
                result => result?,
            }
        }
        self.copier.progress.lock().run = mirror.head.runs.last().cloned();
        while env.clock.mono() < until {
            let (began_ms, source) = (self.now_ms(), Source::of(&self.state.lock().catalog));
            self.advance_copy(&mut mirror, &source).await?;
            self.report_copy(CopyTask::Log, None);
            {
                let progress = &mut *self.copier.progress.lock();
                if progress.has_all_of(&source.head) {
                    progress.caught_up_ms = began_ms;
                }
                progress.source = Some(source.head);
            }
            env.until(until, self.copier.wake.notified()).await;
        }
        Ok(())
    }

    pub(super) async fn advance_copy(&self, mirror: &mut Mirror, source: &Source) -> Result<()> {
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
                    Err(error) if error.is::<LostObject>() => match available.skip(&to) {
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
        let head = Head { runs, ..rest };
        // No head may cover a time before the copy knows that it is ambiguous.
        let clock = source.clock.with_expired(&mirror.clock, oldest);
        if clock != mirror.clock {
            mirror.second.put(CLOCK, format::encode(&clock)?).await?;
            mirror.clock = clock;
        }
        if head != mirror.head {
            mirror.second.put(HEAD, format::encode(&head)?).await?;
            mirror.head = head;
        }
        if mirror.is_current {
            self.copier.progress.lock().run = Some(last);
        }
        Ok(())
    }

    /// Copies the entries after `after`, up to `end`.
    async fn copy_segments(&self, mirror: &Mirror, mut after: u64, end: u64) -> Result<()> {
        let (from, to) = (&mirror.first.child(LOG), &mirror.second.child(LOG));
        let budget = &Semaphore::new(CONCURRENT_BYTES as usize);
        while after < end {
            let mut segments = Vec::new();
            if mirror.is_current {
                let recent = Vec::from(self.copier.progress.lock().recent.clone());
                segments = catalog::chain(recent, after);
                segments.retain(|(range, _)| range.0 <= end);
            }
            let near = Pair(after.saturating_sub(LOOK_BACK), 0).segment();
            for offset in [Some(near.as_str()), None] {
                if segments.is_empty() {
                    segments = list_segments(from, offset, after, end).await?;
                }
            }
            let Some((Pair(_, last), _)) = segments.last().copied() else {
                let (entry, log) = (after + 1, mirror.first.path(LOG));
                bail!(LostObject(format!(
                    "log entry {entry} is missing from {log}"
                )));
            };
            let copy = |(range, size): (Pair, u64)| async move {
                let _permit = budget
                    .acquire_many(size.min(CONCURRENT_BYTES) as u32)
                    .await?;
                self.copy_chunk(from, to, &range.segment()).await
            };
            let copies = stream::iter(segments).map(copy);
            let copies = copies.buffer_unordered(CONCURRENT_SEGMENTS);
            copies.try_collect::<()>().await?;
            after = last;
        }
        Ok(())
    }
}

/// The first segments that continue the log. A directory is listed in no order.
async fn list_segments(
    log: &Folder,
    offset: Option<&str>,
    after: u64,
    end: u64,
) -> Result<Vec<(Pair, u64)>> {
    let first = Mutex::new(BTreeMap::new());
    let select = |name: &str, size: u64| {
        let range = Pair::parse(name).filter(|range| range.1 > after && range.0 <= end)?;
        let first = &mut *first.lock();
        first.insert(range, size);
        if first.len() > LISTED_SEGMENTS {
            first.pop_last();
        }
        None::<()>
    };
    log.list(offset, select).await?;
    Ok(catalog::chain(Vec::from_iter(first.into_inner()), after))
}
