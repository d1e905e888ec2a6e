//! The contents of an archive, and the decisions that follow from them: what can be restored,
//! from which objects, and what has expired.

use anyhow::{Result, bail};
use flower_api::{
    ClusterId, GroupId,
    backup::{Snapshot, Target, Window},
};
use futures::{StreamExt, stream};
use serde::de::DeserializeOwned;

use super::{
    format::{self, HEAD, Head, MANIFESTS, Manifest, Pair, Point, UnknownFormat},
    store::Folder,
};

/// Downloads of small objects in flight at once.
pub(super) const CONCURRENT_READS: usize = 8;

pub(crate) fn group_folder(root: &Folder, cluster: &ClusterId, group: GroupId) -> Folder {
    root.child(&cluster.0).child(&format!("g{}", group.0))
}

/// Each `flower recover` forks the group's history, and so starts a new timeline.
pub(crate) fn timeline_folder(group: &Folder, recovery: u32) -> Folder {
    group.child(&format!("r{recovery}"))
}

pub(crate) async fn clusters(root: &Folder) -> Result<Vec<ClusterId>> {
    let names = root.children().await?.into_iter();
    Ok(names
        .filter(|name| name != "lost+found")
        .map(ClusterId)
        .collect())
}

pub(crate) async fn groups(root: &Folder, cluster: &ClusterId) -> Result<Vec<GroupId>> {
    let numbers = numbered(&root.child(&cluster.0), 'g').await?;
    Ok(numbers.into_iter().map(GroupId).collect())
}

/// The recovery numbers of a group's timelines, oldest first.
pub(crate) async fn timelines(group: &Folder) -> Result<Vec<u32>> {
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

/// Reads a document. The inner error means that it is missing or corrupt; the outer one says
/// nothing about its contents.
pub(super) async fn document<T: DeserializeOwned>(
    folder: &Folder,
    name: &str,
) -> Result<Result<T, String>> {
    let path = folder.path(name);
    match folder.get(name).await?.map(|bytes| format::decode(&bytes)) {
        None => Ok(Err(format!("{path} is missing"))),
        Some(Err(error)) if error.is::<UnknownFormat>() => Err(error),
        Some(decoded) => Ok(decoded.map_err(|why| format!("{path} is corrupt: {why}"))),
    }
}

/// The contents of one timeline.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    pub(super) head: Head,
    /// Oldest first.
    pub(super) manifests: Vec<Manifest>,
    /// One message for each missing or corrupt document.
    pub damage: Vec<String>,
}

impl Catalog {
    pub async fn read(timeline: &Folder) -> Result<Self> {
        let mut catalog = Self::default();
        let folder = &timeline.child(MANIFESTS);
        let mut ids = folder.list(|name, _| Pair::parse(name)).await?;
        ids.sort_unstable();
        let read = |id: Pair| async move { document(folder, &id.manifest()).await };
        let mut manifests = stream::iter(ids).map(read).buffered(CONCURRENT_READS);
        while let Some(manifest) = manifests.next().await {
            match manifest? {
                Ok(manifest) => catalog.manifests.push(manifest),
                Err(why) => catalog.damage.push(why),
            }
        }
        match document(timeline, HEAD).await? {
            Ok(head) => catalog.head = head,
            Err(why) => catalog.damage.push(why),
        }
        Ok(catalog)
    }

    pub fn snapshots(&self) -> Vec<Snapshot> {
        self.manifests.iter().map(Manifest::summary).collect()
    }

    /// The last state that the archived log leads to from a snapshot.
    fn reach<'a>(&'a self, from: &'a Point) -> &'a Point {
        let mut runs = self.head.runs.iter();
        let run = runs.rfind(|run| run.after <= from.index && from.id() <= run.end.id());
        run.map_or(from, |run| &run.end)
    }

    /// The recoverable windows, oldest first.
    pub fn windows(&self) -> Vec<Window> {
        let mut spans: Vec<(&Point, &Point)> = Vec::new();
        for Manifest { point, .. } in &self.manifests {
            if spans.last().is_none_or(|(_, end)| end.id() < point.id()) {
                spans.push((point, self.reach(point)));
            }
        }
        let window = |(start, end): (&Point, &Point)| Window {
            earliest_ms: start.at_ms,
            latest_ms: end.at_ms,
            earliest_revision: start.revision,
            latest_revision: end.revision,
        };
        spans.into_iter().map(window).collect()
    }

    /// The newest snapshot that leads to `target`, and the point by which replay has reached it.
    pub(super) fn choose(&self, target: Target) -> Option<(&Manifest, &Point)> {
        let mut later: Option<&Point> = None;
        for manifest in self.manifests.iter().rev() {
            let (start, end) = (&manifest.point, self.reach(&manifest.point));
            let covered = match target {
                Target::Latest => true,
                Target::Revision(at) if at == start.revision => return Some((manifest, start)),
                Target::Revision(at) => (start.revision..=end.revision).contains(&at),
                Target::TimeMs(at) => (start.at_ms..=end.at_ms).contains(&at),
            };
            if covered {
                return Some((manifest, later.filter(|p| p.id() < end.id()).unwrap_or(end)));
            }
            later = Some(start);
        }
        None
    }

    /// Whether the log that is being archived has no snapshot to start from.
    pub(super) fn needs_snapshot(&self) -> bool {
        let newest = self.manifests.last().map(|manifest| manifest.point.index);
        newest.is_none() || newest < self.head.runs.last().map(|run| run.after)
    }

    /// The oldest snapshot needed to restore any time from `cutoff_ms` on, if one is that old.
    pub(super) fn oldest_needed(&self, cutoff_ms: u64) -> Option<Pair> {
        let mut points = self.manifests.iter().map(|manifest| &manifest.point);
        points
            .rfind(|point| point.at_ms <= cutoff_ms)
            .map(Point::id)
    }
}

/// Picks the segments, with their sizes, that continue the log after `after` as far as it is
/// unbroken. Those of successive leaders may overlap.
pub(super) fn chain(mut segments: Vec<(Pair, u64)>, mut after: u64) -> Vec<(Pair, u64)> {
    segments.sort_unstable();
    segments.retain(|(Pair(first, last), _)| {
        let continues = first.saturating_sub(1) <= after && after < *last;
        if continues {
            after = *last;
        }
        continues
    });
    segments
}

/// The cluster to restore: `source`, or else the only one in the archive other than `new`.
pub(crate) async fn find_source(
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

pub(crate) fn format_time(ms: u64) -> String {
    let time = i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(|| format!("{ms} ms"), |time| format!("{time:.3}"))
}

pub(crate) fn format_window(window: &Window) -> String {
    format!(
        "{} to {} (revisions {} to {})",
        format_time(window.earliest_ms),
        format_time(window.latest_ms),
        window.earliest_revision.0,
        window.latest_revision.0
    )
}
