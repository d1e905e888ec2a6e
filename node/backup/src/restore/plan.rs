//! Finds the objects that lead to a restore's target.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use flower_api::{ClusterId, GroupId, backup::Target};
use flower_engine::partition::Partition;
use flower_runtime::env::{Clock, Mono};

use crate::archive::{
    catalog::{self, Catalog, Document, format_time, format_window},
    clock::{ClockRecord, STORE_TOLERANCE_MS, TOLERANCE_MS},
    format::{HEAD, Head, Manifest, Point},
    kept_index::KeptFolder,
    segments::{Chain, Log},
    store::Folder,
};

const HEAD_POLL: Duration = Duration::from_secs(1);
/// How long the head of an active archive may trail its log.
const MAX_HEAD_LAG: Duration = Duration::from_secs(5);
const MAX_HEAD_WAIT: Duration = Duration::from_secs(120);

/// The objects that lead to a target.
pub struct Plan {
    pub(crate) source: ClusterId,
    pub(crate) timeline: Folder,
    pub(crate) manifest: Manifest,
    /// Snapshots to try if that one is damaged, oldest first.
    older: Vec<Manifest>,
    pub(crate) segments: Chain,
    pub(crate) target: Target,
    /// At or after the target.
    pub(crate) end: Point,
    /// Where replay should stop at the latest, unless a clock was wrong.
    expected_end: u64,
    pub(crate) clock: ClockRecord,
    /// The only partition to keep, if the state is to be read and not installed.
    pub(crate) partition: Option<Partition>,
    /// Problems that do not prevent the restore.
    pub warnings: Vec<String>,
    /// Whether the group has later writes in the archive, which no snapshot leads to.
    pub(crate) is_cut_short: bool,
    /// The number of the group's newest timeline.
    pub last_timeline: u32,
    /// Whether a leader may still be writing to that timeline.
    pub active: bool,
}

/// Why no timeline has a target.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unreachable(String);

impl Plan {
    /// Finds `target` in a kept snapshot of exactly that time, or else in the newest timeline that
    /// has it.
    pub async fn new(
        root: &Folder,
        source: ClusterId,
        group: GroupId,
        target: Target,
        clock: &dyn Clock,
    ) -> Result<Self> {
        let Target::TimeMs(at_ms) = target else {
            let mut plan = Self::in_window(root, source, group, target, clock).await?;
            if target == Target::Latest {
                plan.check_head(clock).await?;
            }
            return Ok(plan);
        };
        let kept = KeptFolder::of(root, &source);
        let (ids, mut notes) = (kept.ids().await?, Vec::new());
        for id in ids.iter().rev().filter(|id| id.0 == at_ms) {
            let groups = match kept.record(*id).await? {
                Document::Found(record, _) => record.groups,
                Document::Missing(why) | Document::Corrupt(why) => {
                    notes.push(why);
                    continue;
                }
            };
            let (number, count) = (group.0 as usize, groups.len());
            if let Some(own) = groups.into_iter().nth(number) {
                let folder = catalog::group_folder(root, &source, group);
                let parts = kept.group(*id, number);
                return Self::of_kept(source, &folder, parts, own.snapshot, clock).await;
            }
            notes.push(format!(
                "the kept snapshot of that time has {count} group(s)"
            ));
        }
        let earlier = ids.iter().rfind(|id| id.0 < at_ms);
        let nearest = earlier
            .into_iter()
            .chain(ids.iter().find(|id| id.0 > at_ms));
        let nearest = Vec::from_iter(nearest.map(|id| format_time(id.0)));
        if !nearest.is_empty() {
            notes.push(format!(
                "the nearest kept snapshots are at {}",
                nearest.join(" and ")
            ));
        }
        match Self::in_window(root, source, group, target, clock).await {
            Err(error) if error.is::<Unreachable>() && !notes.is_empty() => {
                bail!("{error}; {}", notes.join("; "))
            }
            result => result,
        }
    }

    /// The plan for one group of a kept snapshot, which has its parts below `kept`.
    async fn of_kept(
        source: ClusterId,
        group: &Folder,
        kept: Folder,
        manifest: Manifest,
        clock: &dyn Clock,
    ) -> Result<Self> {
        let last_timeline = catalog::timelines(group).await?.pop().unwrap_or(0);
        let newest = Catalog::read(&catalog::timeline_folder(group, last_timeline)).await?;
        Ok(Self {
            source,
            timeline: kept.encrypted_from((!manifest.keys.is_empty()).then_some(0)),
            older: Vec::new(),
            segments: Vec::new(),
            target: Target::TimeMs(manifest.point.at_ms),
            end: manifest.point.clone(),
            expected_end: manifest.point.index,
            manifest,
            clock: ClockRecord::default(),
            partition: None,
            warnings: Vec::new(),
            is_cut_short: false,
            last_timeline,
            active: newest.is_active(clock.wall_ms()),
        })
    }

    /// Finds `target` in the newest timeline that has it.
    pub(crate) async fn in_window(
        root: &Folder,
        source: ClusterId,
        group: GroupId,
        target: Target,
        clock: &dyn Clock,
    ) -> Result<Self> {
        let folder = catalog::group_folder(root, &source, group);
        let timelines = catalog::timelines(&folder).await?;
        let last_timeline = timelines.last().copied().unwrap_or(0);
        let (mut windows, mut damage, mut active) = (Vec::new(), Vec::new(), false);
        for recovery in timelines.into_iter().rev() {
            let timeline = catalog::timeline_folder(&folder, recovery);
            if let Target::TimeMs(at) = target {
                wait_for_head(&timeline, at, clock).await?;
            }
            let catalog = Catalog::read(&timeline).await?;
            active |= catalog.is_active(clock.wall_ms());
            let chosen = choose(&catalog, target, &damage)?;
            damage.extend(catalog.damage());
            if let Some((snapshots, end)) = chosen {
                let mut older: Vec<_> = snapshots.into_iter().rev().cloned().collect();
                let manifest = older.remove(older.len() - 1);
                let mut starts = catalog.manifests.iter().map(|later| later.point.index);
                let next = starts.find(|start| *start > manifest.point.index);
                let unreached = recovery != last_timeline || catalog.needs_snapshot();
                if target == Target::Latest && unreached {
                    damage.push(format!(
                        "writes after revision {} cannot be restored, because the log that \
                         follows has no snapshot to start from",
                        end.revision.0
                    ));
                }
                let mut plan = Self {
                    source,
                    timeline: timeline.encrypted_from(catalog.encrypted_from()),
                    manifest,
                    older,
                    segments: Vec::new(),
                    target,
                    end: end.clone(),
                    expected_end: next.unwrap_or(end.index),
                    clock: catalog.clock.clone(),
                    partition: None,
                    warnings: damage,
                    is_cut_short: target == Target::Latest && unreached,
                    last_timeline,
                    active,
                };
                return plan.find_segments().await.map(|()| plan);
            }
            let own = catalog.windows();
            windows.extend(own.iter().rev().map(format_window));
            // An older timeline ended before this one began, whatever its clock said.
            if matches!(target, Target::TimeMs(at) if own.iter().any(|w| w.earliest_ms <= at)) {
                break;
            }
        }
        let why = unreachable(&source, group, target, damage.pop(), windows);
        bail!(Unreachable(why))
    }

    /// Warns if the timeline has a snapshot or log beyond its head. Only the head says where the log
    /// ends and with which checksum, so that log is not replayed.
    async fn check_head(&mut self, clock: &dyn Clock) -> Result<()> {
        let newest = Log::of(&self.timeline).reach(self.end.index).await?;
        let deadline = clock.mono() + MAX_HEAD_LAG;
        loop {
            let head = Document::<Head>::read(&self.timeline, HEAD).await?.found();
            if head.is_some_and(|head| head.end().is_some_and(|end| end.index >= newest)) {
                return Ok(());
            }
            if !self.active || clock.mono() >= deadline {
                break;
            }
            clock.sleep_until(clock.mono() + HEAD_POLL).await;
        }
        self.warnings.push(format!(
            "writes after {} (revision {}) are not restored: the archive has newer objects than {} \
             covers. The source stopped during an upload, is still copying, or may not overwrite \
             that object; restore from its other store if it has one",
            format_time(self.end.time_ms()),
            self.end.revision,
            self.timeline.path(HEAD)
        ));
        Ok(())
    }

    async fn find_segments(&mut self) -> Result<()> {
        let log = Log::of(&self.timeline);
        self.segments = log.all(self.manifest.point.index, self.end.index).await?;
        Ok(())
    }

    /// Switches to the previous snapshot, if there is one that leads to the target.
    pub(crate) async fn fall_back(&mut self) -> Result<bool> {
        let Some(manifest) = self.older.pop() else {
            return Ok(false);
        };
        self.manifest = manifest;
        self.find_segments().await.map(|()| true)
    }

    /// An estimate of what [`Plan::download`] will read.
    pub fn total_bytes(&self) -> u64 {
        let segments = self.segments.iter();
        let expected = segments.filter(|(range, _)| range.0 <= self.expected_end);
        expected.fold(self.manifest.bytes, |sum, (_, size)| {
            sum.saturating_add(*size)
        })
    }
}

/// Like [`Catalog::choose`], but only if the result is certain. `newer_damage` is that of newer
/// timelines.
fn choose<'a>(
    catalog: &'a Catalog,
    target: Target,
    newer_damage: &[String],
) -> Result<Option<(Vec<&'a Manifest>, &'a Point)>> {
    let chosen = catalog.choose(target);
    Ok(match target {
        Target::Revision(_) => chosen,
        // With a document lost, an older state could pass for the latest.
        Target::Latest => chosen.filter(|(_, end)| {
            newer_damage.is_empty()
                && catalog.head_damage.is_none()
                && catalog.broken.keys().all(|id| id.0 <= end.index)
        }),
        Target::TimeMs(at) => {
            if let Some(why) = catalog.clock.refusal(at) {
                bail!(
                    "cannot restore to {}: {why}. Restore to a revision, or to the latest state",
                    format_time(at)
                );
            }
            let written_ms = catalog.head_ms.filter(|_| chosen.is_some());
            ensure!(
                written_ms.is_none_or(|ms| at <= ms.saturating_add(STORE_TOLERANCE_MS)),
                "cannot restore to {}: the archive was last written before then by the store's \
                 clock, so that clock or the leader's was wrong. Restore to a revision, or to the \
                 latest state",
                format_time(at)
            );
            chosen
        }
    })
}

/// Waits until the head covers a time that has passed, as long as a leader may still write it. An
/// idle group extends its window only now and then.
async fn wait_for_head(timeline: &Folder, at_ms: u64, clock: &dyn Clock) -> Result<()> {
    let deadline: Mono = clock.mono() + MAX_HEAD_WAIT;
    while at_ms <= clock.wall_ms() + TOLERANCE_MS
        && clock.mono() < deadline
        && let Document::Found(head, modified_ms) = Document::<Head>::read(timeline, HEAD).await?
        && head.end().is_some_and(|end| end.time_ms() < at_ms)
        && head.is_active(clock.wall_ms().saturating_sub(modified_ms))
    {
        clock.sleep_until(clock.mono() + HEAD_POLL).await;
    }
    Ok(())
}

/// The message of an [`Unreachable`].
fn unreachable(
    source: &ClusterId,
    group: GroupId,
    target: Target,
    damage: Option<String>,
    mut windows: Vec<String>,
) -> String {
    let why = match (damage, target) {
        (Some(damage), _) => damage,
        (None, Target::TimeMs(at)) if !windows.is_empty() => {
            format!("{} is outside the recoverable window", format_time(at))
        }
        (None, Target::Revision(at)) if !windows.is_empty() => {
            format!("revision {} is outside the recoverable window", at.0)
        }
        _ => format!("the archive has no snapshot of group {group} of cluster {source}"),
    };
    windows.truncate(5);
    match windows.is_empty() {
        true => why,
        false => format!("{why}; choose a point from {}", windows.join(" or ")),
    }
}
