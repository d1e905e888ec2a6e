//! The contents of an archive, and what can be restored from them.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use flower_api::{
    ClusterId, GroupId,
    backup::{Snapshot, Target, Window},
};
use futures::{StreamExt, stream};
use serde::de::DeserializeOwned;

use super::{
    clock::ClockRecord,
    format::{
        self, CLOCK, HEAD, Head, LOG, MANIFESTS, Manifest, PARTS, Pair, Point, UnknownFormat,
    },
    store::Folder,
};

/// Downloads of documents in flight at once.
const CONCURRENT_READS: usize = 8;

/// The folder of a group's archive.
pub fn group_folder(root: &Folder, cluster: &ClusterId, group: GroupId) -> Folder {
    root.child(&cluster.0).child(&format!("g{}", group.0))
}

/// Each `flower recover` forks the group's history, and so starts a new timeline.
pub fn timeline_folder(group: &Folder, recovery: u32) -> Folder {
    group.child(&format!("r{recovery}"))
}

/// The clusters that have an archive below `root`.
pub async fn clusters(root: &Folder) -> Result<Vec<ClusterId>> {
    let names = root.children().await?.into_iter();
    Ok(names
        .filter(|name| name != "lost+found")
        .map(ClusterId)
        .collect())
}

/// The archived groups of a cluster.
pub async fn groups(root: &Folder, cluster: &ClusterId) -> Result<Vec<GroupId>> {
    let numbers = numbered(&root.child(&cluster.0), 'g').await?;
    Ok(numbers.into_iter().map(GroupId).collect())
}

/// The recovery numbers of a group's timelines, oldest first.
pub async fn timelines(group: &Folder) -> Result<Vec<u32>> {
    numbered(group, 'r').await
}

async fn numbered(folder: &Folder, prefix: char) -> Result<Vec<u32>> {
    let names = folder.children().await?;
    let numbers = names
        .iter()
        .filter_map(|name| name.strip_prefix(prefix)?.parse().ok());
    let mut numbers: Vec<u32> = numbers.collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The result of reading a document.
pub(crate) enum Document<T> {
    /// With the time at which it was written, by the store's clock.
    Found(T, u64),
    Missing(String),
    Corrupt(String),
}

impl<T: DeserializeOwned> Document<T> {
    /// An error says nothing about the document's contents.
    pub async fn read(folder: &Folder, name: &str) -> Result<Self> {
        let path = folder.path(name);
        let Some(object) = folder.get(name).await? else {
            return Ok(Self::Missing(format!("{path} is missing")));
        };
        match format::decode(&object.bytes) {
            Ok(document) => Ok(Self::Found(document, object.modified_ms)),
            Err(error) if error.is::<UnknownFormat>() => Err(error),
            Err(why) => Ok(Self::Corrupt(format!("{path} is corrupt: {why}"))),
        }
    }

    pub fn found(self) -> Option<T> {
        match self {
            Self::Found(document, _) => Some(document),
            Self::Missing(_) | Self::Corrupt(_) => None,
        }
    }
}

/// The contents of one timeline.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub(crate) head: Head,
    /// When the head was written, by the store's clock.
    pub(crate) head_ms: Option<u64>,
    /// Why there is no head.
    pub(crate) head_damage: Option<String>,
    pub(crate) clock: ClockRecord,
    /// Oldest first.
    pub(crate) manifests: Vec<Manifest>,
    /// When each manifest was written, by the store's clock.
    pub(crate) manifest_ms: BTreeMap<Pair, u64>,
    /// Why each unusable snapshot is not among `manifests`.
    pub(crate) broken: BTreeMap<Pair, String>,
    /// The ranges of log entries that [`Catalog::check_objects`] did not find.
    pub(crate) holes: Vec<Pair>,
}

impl Catalog {
    /// Reads the documents.
    pub async fn read(timeline: &Folder) -> Result<Self> {
        let mut catalog = Self::default();
        let folder = &timeline.child(MANIFESTS);
        let mut ids = folder.list(None, |name, _| Pair::parse(name)).await?;
        ids.sort_unstable();
        let read = |id: Pair| async move { (id, Document::read(folder, &id.manifest()).await) };
        let mut manifests = stream::iter(ids).map(read).buffered(CONCURRENT_READS);
        while let Some((id, manifest)) = manifests.next().await {
            match manifest? {
                Document::Found(manifest, modified_ms) => {
                    catalog.manifests.push(manifest);
                    catalog.manifest_ms.insert(id, modified_ms);
                }
                Document::Corrupt(why) => drop(catalog.broken.insert(id, why)),
                // It has expired since the listing.
                Document::Missing(_) => {}
            }
        }
        match Document::read(timeline, HEAD).await? {
            Document::Found(head, ms) => (catalog.head, catalog.head_ms) = (head, Some(ms)),
            Document::Missing(why) | Document::Corrupt(why) => catalog.head_damage = Some(why),
        }
        // The leader writes it before the head, so it must be read after the head.
        catalog.clock = read_clock(timeline).await?;
        Ok(catalog)
    }

    /// Lists the parts and segments, and narrows the windows to those that are there and not known to
    /// be corrupt.
    pub async fn check_objects(&mut self, timeline: &Folder) -> Result<()> {
        let (folder, mut sizes) = (timeline.child(PARTS), BTreeMap::<Pair, u64>::new());
        let sized = |name: &str, size: u64| Some((Pair::parse(name)?, size));
        let corrupt = self.head.corrupt.clone();
        let is_chunk = |name: &str| name.ends_with(".zst") && !corrupt.contains(name);
        let select = |name: &str, size| sized(name, size).filter(|_| is_chunk(name));
        for (id, size) in folder.list(None, select).await? {
            *sizes.entry(id).or_default() += size;
        }
        self.manifests.retain(|manifest| {
            let id = manifest.point.id();
            let whole = sizes.get(&id).is_some_and(|size| *size >= manifest.bytes);
            if !whole {
                let path = timeline.child(MANIFESTS).path(&id.manifest());
                let why = format!("a part of the snapshot {path} is missing, truncated or corrupt");
                self.broken.insert(id, why);
            }
            whole
        });
        let log = timeline.child(LOG);
        let sound = |name: &str, _| Pair::parse(name).filter(|_| !corrupt.contains(name));
        self.find_holes(log.list(None, sound).await?);
        Ok(())
    }

    pub(crate) fn find_holes(&mut self, mut segments: Vec<Pair>) {
        segments.sort_unstable();
        self.holes.clear();
        for run in &self.head.runs {
            let mut starts = self.manifests.iter().map(|manifest| manifest.point.index);
            let Some(mut after) = starts.find(|start| *start >= run.after) else {
                continue;
            };
            let beyond = Pair(run.end.index.saturating_add(1), u64::MAX);
            for Pair(first, last) in segments.iter().chain([&beyond]) {
                let missing = Pair(after.saturating_add(1), (*first).min(beyond.0));
                if missing.0 < missing.1 {
                    self.holes.push(Pair(missing.0, missing.1 - 1));
                }
                after = after.max(*last);
            }
        }
    }

    /// One message for each missing or corrupt object other than the head.
    pub(crate) fn data_damage(&self) -> Vec<String> {
        let hole = |Pair(first, last): &Pair| {
            let mut corrupt = self.head.corrupt.iter();
            let state = match corrupt.any(|name| *name == Pair(*first, *last).segment()) {
                true => "corrupt",
                false => "missing",
            };
            format!("the log segment with entries {first} to {last} is {state}")
        };
        let broken = self.broken.values().cloned();
        broken.chain(self.holes.iter().map(hole)).collect()
    }

    /// One message for each missing or corrupt object.
    pub fn damage(&self) -> Vec<String> {
        let head = self.head_damage.iter().cloned();
        self.data_damage().into_iter().chain(head).collect()
    }

    /// One message for each range of times that cannot be restored because of a wrong clock.
    pub fn ambiguous_times(&self) -> Vec<String> {
        self.clock.warnings()
    }

    /// Whether a leader may still be writing to this timeline.
    pub(crate) fn is_active(&self, now_ms: u64) -> bool {
        self.head_ms
            .is_some_and(|ms| self.head.is_active(now_ms.saturating_sub(ms)))
    }

    /// A summary of each snapshot.
    pub fn snapshots(&self) -> Vec<Snapshot> {
        self.manifests.iter().map(Manifest::summary).collect()
    }

    /// The last known state that the archived log leads to from a snapshot.
    pub(crate) fn reach<'a>(&'a self, from: &'a Point) -> &'a Point {
        let mut runs = self.head.runs.iter();
        let Some(run) = runs.rfind(|run| (run.after..=run.end.index).contains(&from.index)) else {
            return from;
        };
        let mut holes = self.holes.iter();
        match holes.find(|hole| hole.1 > from.index && hole.0 <= run.end.index) {
            None => &run.end,
            Some(hole) => {
                let mut points = self.manifests.iter().map(|manifest| &manifest.point);
                let last = points.rfind(|point| (from.index..hole.0).contains(&point.index));
                last.unwrap_or(from)
            }
        }
    }

    /// The recoverable windows, oldest first.
    pub fn windows(&self) -> Vec<Window> {
        let mut spans: Vec<(&Point, &Point)> = Vec::new();
        for Manifest { point, .. } in &self.manifests {
            match spans.last_mut() {
                Some((start, end)) if point.index <= end.index => {
                    // The first snapshot was taken while the clock was fast.
                    if start.time_ms() > end.time_ms() {
                        *start = point;
                    }
                }
                _ => spans.push((point, self.reach(point))),
            }
        }
        let window = |(start, end): (&Point, &Point)| Window {
            earliest_ms: start.time_ms().min(end.time_ms()),
            latest_ms: end.time_ms(),
            earliest_revision: start.revision,
            latest_revision: end.revision,
        };
        spans.into_iter().map(window).collect()
    }

    /// The snapshots that lead to `target`, newest first, and the point by which replay has
    /// reached it.
    pub(crate) fn choose(&self, target: Target) -> Option<(Vec<&Manifest>, &Point)> {
        let precedes = |manifest: &&Manifest| match target {
            Target::Latest => true,
            Target::Revision(at) => manifest.point.revision <= at,
            Target::TimeMs(at) => manifest.point.time_ms() <= at,
        };
        let candidates = self.manifests.iter().rev().filter(precedes);
        let start = &candidates.clone().next()?.point;
        let reach = self.reach(start);
        let end = match target {
            Target::Latest => reach,
            Target::Revision(at) if at == start.revision => start,
            Target::Revision(at) => {
                let mut points = self.manifests.iter().map(|manifest| &manifest.point);
                let later = points.find(|point| point.revision > at && point.index < reach.index);
                later.or((at <= reach.revision).then_some(reach))?
            }
            // A later snapshot is no bound, because its time may come from a wrong clock.
            Target::TimeMs(at) => (at <= reach.time_ms()).then_some(reach)?,
        };
        let leads = |manifest: &&Manifest| self.reach(&manifest.point).index >= end.index;
        Some((candidates.filter(leads).collect(), end))
    }

    /// Whether the log that is being archived has no snapshot to start from.
    pub(crate) fn needs_snapshot(&self) -> bool {
        let newest = self.manifests.last().map(|manifest| manifest.point.index);
        newest.is_none()
            || newest < self.head.runs.last().map(|run| run.after)
            || newest < self.holes.last().map(|hole| hole.1)
    }
}

/// An unreadable record makes every time ambiguous until the leader has replaced it.
pub(crate) async fn read_clock(timeline: &Folder) -> Result<ClockRecord> {
    Ok(match Document::read(timeline, CLOCK).await? {
        Document::Found(record, _) => record,
        Document::Missing(_) => ClockRecord::default(),
        Document::Corrupt(_) => ClockRecord::unknown(),
    })
}

/// The cluster to restore: `source`, or else the only one in the archive other than `new`.
pub async fn find_source(
    root: &Folder,
    source: Option<&ClusterId>,
    new: &ClusterId,
) -> Result<ClusterId> {
    if let Some(source) = source {
        if source == new {
            bail!("the new cluster id is that of the source; choose another");
        }
        return Ok(source.clone());
    }
    let others = clusters(root).await?.into_iter().filter(|id| id != new);
    let found: Vec<String> = others.map(|id| id.0).collect();
    match &found[..] {
        [] => {
            bail!(
                "there is no backup to restore at this URL; check the bucket and prefix, or the directory"
            )
        }
        [only] => Ok(ClusterId(only.clone())),
        _ => bail!(
            "the archive holds several clusters; name one as the source: {:.1000}",
            found.join(", ")
        ),
    }
}

/// A Unix time in milliseconds, for messages.
pub fn format_time(ms: u64) -> String {
    let time = i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{ms} ms"), |time| format!("{time:.3}"))
}

/// A recovery window, for messages.
pub fn format_window(window: &Window) -> String {
    format!(
        "{} to {} (revisions {} to {})",
        format_time(window.earliest_ms),
        format_time(window.latest_ms),
        window.earliest_revision.0,
        window.latest_revision.0
    )
}
