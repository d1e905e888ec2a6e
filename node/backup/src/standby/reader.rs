//! Loads a follower's snapshot, and applies the archived log to it as that arrives.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Error, Result, anyhow, bail};
use flower_api::{
    ClusterId, Revision,
    backup::{Target, standby::Follow},
    features::FeatureLevel,
};
use flower_raft::Consensus;
use flower_runtime::env::{Mono, ThreadId};
use flower_store::sabotage::reach;
use futures::StreamExt;

use super::{
    Standby,
    decide::Replay,
    peers::{PAGE, Peers},
    replica::{Pause, Progress, Replica},
};
use crate::{
    archive::{
        catalog::{self, Catalog, Document},
        chunk::Damaged,
        format::{HEAD, Head, Point, UnknownFormat},
        promotion::Rival,
        segments::{Chain, Log},
        store::Folder,
    },
    restore::download::check_space,
    restore::plan::Plan,
};

/// The least time between two listings of the whole log.
const FULL_LISTING_INTERVAL: Duration = Duration::from_secs(10);

/// A part of the archive that cannot be read now. A forced promotion does without it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unreadable(pub String);

/// Classifies the error of a request to the store.
pub(super) fn unreadable(error: Error) -> Error {
    match error.is::<UnknownFormat>() || error.is::<Rival>() {
        true => error,
        false => Unreadable(format!("{error:#}")).into(),
    }
}

/// The follower's knowledge of its replica.
pub(super) struct Cursor {
    pub source: ClusterId,
    pub timeline: u32,
    pub progress: Progress,
    /// The revision of the snapshot that it started from.
    pub snapshot: Revision,
    /// The point in the head that the replay is heading for.
    pub goal: Option<Point>,
    /// The index after which no segment may be plaintext.
    encrypted_from: Option<u64>,
    /// The first index of the last segment that was read.
    last_segment: u64,
    /// The listed segments that lead to the goal.
    segments: Chain,
}

pub(super) struct Reader {
    standby: Arc<Standby>,
    consensus: Consensus,
    pub peers: Peers,
    root: Option<Folder>,
    pub cursor: Option<Cursor>,
    full_listing_at: Mono,
}

impl Reader {
    pub fn new(standby: &Arc<Standby>, consensus: &Consensus, peers: Peers) -> Self {
        Self {
            standby: standby.clone(),
            consensus: consensus.clone(),
            peers,
            root: None,
            cursor: None,
            full_listing_at: Mono::default(),
        }
    }

    pub async fn root(&mut self, call: &Follow) -> Result<Folder> {
        if self.root.is_none() {
            let store = call.store.clone();
            let open = move || Folder::open(&store);
            let opened = self.standby.env.run_on(ThreadId::Archive, open).await?;
            self.root = Some(opened.map_err(unreadable)?);
        }
        self.root.clone().context("the store is not open")
    }

    /// Makes the next request reread the credentials.
    pub fn disconnect(&mut self) {
        self.root = None;
    }

    pub fn cursor(&mut self) -> Result<&mut Cursor> {
        self.cursor.as_mut().context("no snapshot is loaded")
    }

    async fn group(&mut self, call: &Follow) -> Result<Folder> {
        let root = self.root(call).await?;
        Ok(catalog::group_folder(
            &root,
            &self.cursor()?.source,
            call.group,
        ))
    }

    async fn timeline(&mut self, call: &Follow) -> Result<Folder> {
        let group = self.group(call).await?;
        let cursor = self.cursor()?;
        Ok(catalog::timeline_folder(&group, cursor.timeline).encrypted_from(cursor.encrypted_from))
    }

    pub async fn discard(&mut self) -> Result<()> {
        self.cursor = None;
        {
            let status = &mut *self.standby.status.lock();
            (status.revision, status.verified_revision) = (None, None);
            (status.caught_up, status.cut) = (false, None);
        }
        self.standby.on_disk(|slot| *slot = None).await
    }

    /// Replaces the replica with the newest sound snapshot, or the newest before a revision.
    pub async fn load(
        &mut self,
        call: &Follow,
        source: ClusterId,
        before: Option<Revision>,
    ) -> Result<()> {
        let (root, clock) = (self.root(call).await?, self.standby.env.clock.clone());
        let group = catalog::group_folder(&root, &source, call.group);
        let mut damage = None;
        for timeline in catalog::timelines(&group).await?.into_iter().rev() {
            let catalog = Catalog::read(&catalog::timeline_folder(&group, timeline)).await?;
            let revisions = catalog
                .manifests
                .iter()
                .rev()
                .map(|manifest| manifest.point.revision);
            let revisions =
                revisions.filter(|revision| before.is_none_or(|before| *revision < before));
            for target in Vec::from_iter(revisions.map(Target::Revision)) {
                let plan = Plan::new(&root, source.clone(), call.group, target, &*clock).await?;
                match self.download(plan, timeline).await {
                    Err(error) if error.is::<Damaged>() => damage = damage.or(Some(error)),
                    result => return result,
                }
            }
            if !catalog.manifests.is_empty() {
                break;
            }
        }
        Err(damage.unwrap_or_else(|| {
            anyhow!(
                "the archive has no snapshot of group {} of cluster {source} at {}",
                call.group,
                call.store.url
            )
        }))
    }

    async fn download(&mut self, mut plan: Plan, timeline: u32) -> Result<()> {
        let (standby, source) = (self.standby.clone(), plan.source.clone());
        let env = &standby.env;
        plan.timeline = plan.timeline.clone().patient();
        self.discard().await?;
        {
            let status = &mut *standby.status.lock();
            (status.source, status.time_ms) = (Some(source.clone()), None);
            (status.done_bytes, status.total_bytes) = (0, plan.total_bytes());
        }
        let count = |bytes| standby.status.lock().done_bytes += bytes;
        let reserve = || self.consensus.snapshots().reserve_incoming();
        let (state, _) = plan.download(env, reserve, &count).await?;
        let mut replica = Replica::new(source.clone(), timeline, state);
        let keep = move |slot: &mut Option<Replica>| {
            if let Some(level) = replica.unsupported_level()? {
                bail!(too_new(level));
            }
            slot.insert(replica).progress()
        };
        let progress = standby.on_disk(keep).await??;
        self.cursor = Some(Cursor {
            source,
            timeline,
            progress,
            snapshot: progress.revision,
            goal: None,
            encrypted_from: (!plan.manifest.keys.is_empty()).then_some(progress.index),
            last_segment: progress.index,
            segments: Vec::new(),
        });
        self.report(progress);
        self.report_verified(&plan.end);
        info!(
            revision = progress.revision.0,
            "loaded the source's snapshot"
        );
        Ok(())
    }

    /// Loads the newest snapshot if it is complete and ahead of the replica. Returns whether it did.
    pub async fn skip_ahead(&mut self, call: &Follow) -> Result<bool> {
        let newest = self.newest_timeline(call).await?;
        let timeline = catalog::timeline_folder(&self.group(call).await?, newest);
        let cursor = self.cursor()?;
        let is_ahead = |catalog: &Catalog| {
            let last = catalog
                .manifests
                .last()
                .map(|manifest| (newest, manifest.point.index));
            last > Some((cursor.timeline, cursor.progress.index))
        };
        let mut catalog = Catalog::read(&timeline).await.map_err(unreadable)?;
        if !is_ahead(&catalog) || catalog.head_damage.is_some() {
            return Ok(false);
        }
        let last = catalog.manifests.last().cloned();
        catalog.check_objects(&timeline).await.map_err(unreadable)?;
        if catalog.manifests.last() != last.as_ref() {
            return Ok(false);
        }
        let source = cursor.source.clone();
        reach("standby skipped to a snapshot");
        self.load(call, source, None).await.map(|()| true)
    }

    pub async fn newest_timeline(&mut self, call: &Follow) -> Result<u32> {
        let timelines = catalog::timelines(&self.group(call).await?).await;
        Ok(timelines.map_err(unreadable)?.pop().unwrap_or(0))
    }

    /// Applies the log up to the goal, or else up to the head.
    pub async fn replay(&mut self, call: &Follow) -> Result<Replay> {
        let mut gap = None;
        if self.cursor()?.goal.is_none() {
            gap = self.choose_goal(call).await?;
        }
        while let Some(goal) = self.cursor()?.goal.clone() {
            if let Some(held) = self.apply_pending(call).await? {
                return Ok(held);
            }
            if self.cursor()?.progress.index >= goal.index {
                self.verify(goal).await?;
            } else if let Some(held) = self.apply_segments(call, goal.index).await? {
                return Ok(held);
            }
        }
        gap.map_or(Ok(Replay::Complete), |gap| Err(gap.into()))
    }

    /// Reads the head. Returns the gap that follows the goal, if there is one.
    async fn choose_goal(&mut self, call: &Follow) -> Result<Option<Unreadable>> {
        let head = Document::<Head>::read(&self.timeline(call).await?, HEAD).await;
        let head = match head.map_err(unreadable)? {
            Document::Found(head, _) => head,
            Document::Missing(why) | Document::Corrupt(why) => bail!(Unreadable(why)),
        };
        if !head.keys.is_empty() && self.cursor()?.encrypted_from.is_none() {
            let catalog = Catalog::read(&self.timeline(call).await?).await;
            self.cursor()?.encrypted_from = catalog.map_err(unreadable)?.encrypted_from();
        }
        let cursor = self.cursor()?;
        let (index, mut runs) = (cursor.progress.index, head.runs.iter());
        let run = runs.rfind(|run| (run.after..=run.end.index).contains(&index));
        cursor.goal = run.map(|run| run.end.clone());
        cursor.segments.clear();
        let reach = cursor
            .goal
            .as_ref()
            .map_or((index, cursor.progress.revision), |goal| {
                (goal.index, goal.revision)
            });
        // A delayed head can also end before the replica.
        Ok(head.end().filter(|end| end.index > reach.0).map(|_| {
            Unreadable(format!(
                "the archive has a gap after revision {}, and no complete snapshot after it yet",
                reach.1
            ))
        }))
    }

    /// Downloads and applies the next segments.
    async fn apply_segments(&mut self, call: &Follow, last: u64) -> Result<Option<Replay>> {
        let log = Log::of(&self.timeline(call).await?);
        let cursor = self.cursor()?;
        let index = cursor.progress.index;
        cursor.segments.retain(|(range, _)| range.1 > index);
        if cursor.segments.is_empty() {
            self.list_segments(&log, last).await?;
        }
        let mut segments = log.read(self.cursor()?.segments.clone());
        while let Some(segment) = segments.next().await {
            let segment = segment.map_err(unreadable)?;
            let range = segment.range;
            check_space(&self.standby.env, 0).await?;
            let records = log.decode(&self.standby.env, segment);
            let records = records.await.map_err(|error| match error.is::<Damaged>() {
                true => unreadable(error),
                false => error,
            })?;
            let enqueue = move |slot: &mut Option<Replica>| {
                if let Some(replica) = slot {
                    replica.enqueue(records, last);
                }
            };
            self.standby.on_disk(enqueue).await?;
            self.cursor()?.last_segment = range.0;
            if let Some(held) = self.apply_pending(call).await? {
                return Ok(Some(held));
            }
        }
        Ok(None)
    }

    /// Segments from different leaders overlap, so the next may start before the last one read.
    async fn list_segments(&mut self, log: &Log, last: u64) -> Result<()> {
        let now = self.standby.env.clock.mono();
        let cursor = self.cursor.as_mut().context("no snapshot is loaded")?;
        let Progress {
            index, revision, ..
        } = cursor.progress;
        let listed = log.page_from(cursor.last_segment, index, last).await;
        cursor.segments = listed.map_err(unreadable)?;
        if cursor.segments.is_empty() && now >= self.full_listing_at {
            cursor.segments = log.page_from(0, index, last).await.map_err(unreadable)?;
            if cursor.segments.is_empty() {
                self.full_listing_at = now + FULL_LISTING_INTERVAL;
            }
        }
        if cursor.segments.is_empty() {
            reach("standby waited for a segment");
            bail!(Unreadable(format!(
                "the archive lacks the log after revision {revision}"
            )));
        }
        Ok(())
    }

    /// Applies the downloaded records, as far as the other groups allow.
    async fn apply_pending(&mut self, call: &Follow) -> Result<Option<Replay>> {
        let mut allowed = false;
        loop {
            let replay = move |slot: &mut Option<Replica>| {
                let replica = slot.as_mut().context("no snapshot is loaded")?;
                anyhow::Ok((replica.replay(allowed)?, replica.progress()?))
            };
            let replayed = self.standby.on_disk(replay).await?;
            if replayed.is_err() {
                self.discard().await?;
            }
            let (pause, progress) = replayed?;
            self.cursor()?.progress = progress;
            self.report(progress);
            let moves = match pause {
                Pause::Drained => return Ok(None),
                Pause::Unsupported(level) => bail!(too_new(level)),
                Pause::Moves(moves) => moves,
            };
            let source = self.cursor()?.source.clone();
            for page in moves.chunks(PAGE) {
                let survey = match self.peers.survey(call, &source, page).await {
                    Ok(survey) => survey,
                    Err(why) => return Ok(Some(Replay::Held(why, None))),
                };
                if let Some((name, _)) = &survey.premature {
                    reach("standby waited for another group");
                    let why = format!(
                        "partition '{name}' is changing groups, and the other group's archive is behind"
                    );
                    return Ok(Some(Replay::Held(why, Some(survey.positions))));
                }
            }
            allowed = true;
        }
    }

    async fn verify(&mut self, goal: Point) -> Result<()> {
        let cursor = self.cursor()?;
        cursor.goal = None;
        // Records that were downloaded for an earlier head can lead past a delayed one.
        if cursor.progress.index > goal.index {
            return Ok(());
        }
        let point = goal.clone();
        let verify = move |slot: &mut Option<Replica>| {
            slot.as_ref()
                .map_or(Ok(()), |manifest| manifest.verify(&point))
        };
        if let Err(error) = self.standby.on_disk(verify).await? {
            self.discard().await?;
            bail!("{error}. Take a backup of the source, from which the standby can start again");
        }
        self.report_verified(&goal);
        Ok(())
    }

    fn report(&self, progress: Progress) {
        let now_ms = self.standby.env.clock.wall_ms();
        let status = &mut *self.standby.status.lock();
        (status.revision, status.source_groups) = (Some(progress.revision), progress.groups);
        // A timestamp from a fast clock would hide any lag.
        let stamp_ms = Some(progress.stamp_ms).filter(|ms| (1..=now_ms).contains(ms));
        status.time_ms = status.time_ms.max(stamp_ms);
    }

    fn report_verified(&self, point: &Point) {
        let status = &mut *self.standby.status.lock();
        status.time_ms = Some(point.time_ms());
        if !point.checksum.is_empty() {
            status.verified_revision = Some(point.revision);
        }
    }
}

fn too_new(level: u64) -> String {
    format!(
        "the source uses feature level {level}, but this release supports only {}; upgrade the standby",
        FeatureLevel::SUPPORTED
    )
}
