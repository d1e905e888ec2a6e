//! Keeps a leader from writing to an archive of another history. People choose and reuse cluster
//! ids, so an archive belongs to the random id in the group's state.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail, ensure};
use flower_api::{GroupId, MemberId, backup::Source};
use flower_engine::{
    Space, View,
    data::key::meta,
    partition::{Command, removal, restored::Pending},
    sequencer,
};
use flower_runtime::env::{Env, ThreadId};
use flower_store::{LogPosition, LogRecord, Payload, snapshot};
use serde::{Deserialize, Serialize};

use super::{
    catalog::{self, Document},
    chunk::{Chunk, Damaged},
    format::{self, DIVERGED, LOG, MANIFESTS, ORIGIN, PARTS, Pair, Point},
    store::Folder,
    term::Term,
};
use crate::archive::{Archive, encryption::KeyError, format::MARKER};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The contents of `origin.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Origin {
    /// See [`meta::HISTORY`].
    pub history: String,
    pub restored_from: Option<Source>,
    /// Set before the first encrypted object is written, and never cleared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
}

impl Origin {
    /// `None` if it is missing or corrupt.
    pub async fn read(group: &Folder) -> Result<Option<Self>> {
        Ok(Document::read(group, ORIGIN).await?.found())
    }

    pub fn has_same_owner(&self, other: &Self) -> bool {
        self.history == other.history && self.restored_from == other.restored_from
    }
}

/// Why this group must leave the archive alone.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "the archive belongs to another cluster with the same id; restore from it, or set \
         FLOWER_BACKUP_URL to a new prefix. A group that reuses a removed group's number can use \
         it once it is registered"
    )]
    Foreign,
    #[error(
        "the archive has writes that this group lacks, as happens when its volumes are rolled \
         back; set FLOWER_BACKUP_URL to a new prefix"
    )]
    Diverged,
    #[error(
        "the archive has a newer timeline, so this group was replaced or its volumes were rolled \
         back; stop it, or set FLOWER_BACKUP_URL to a new prefix"
    )]
    Replaced,
    #[error(
        "the archive is the copy in a second store, whose history the retention would delete; \
         set FLOWER_BACKUP_URL to a new prefix"
    )]
    Copy,
}

/// The state that a group was restored from.
pub(crate) fn restored_from(view: &dyn View) -> Option<Source> {
    let record = view.get(Space::Meta, meta::RESTORED_FROM).ok()??;
    serde_json::from_slice(&record).ok()
}

/// Decides whether an archive is this group's.
pub(crate) struct Ownership {
    archive: Arc<Archive>,
    term: Arc<Term>,
}

impl Ownership {
    pub fn new(archive: &Arc<Archive>, term: &Arc<Term>) -> Self {
        Self {
            archive: archive.clone(),
            term: term.clone(),
        }
    }

    /// This group's origin, once it has an id.
    pub fn origin(&self) -> Result<Option<Origin>> {
        let view = self.archive.consensus.view();
        Ok(view.get(Space::Meta, meta::HISTORY)?.map(|id| Origin {
            history: hex::encode(id),
            restored_from: restored_from(&*view),
            encrypted: self.archive.encrypts(),
        }))
    }

    /// Checks that the archive is this group's and that the log continues from `end`, the last
    /// archived point. Claims an archive that has no owner yet.
    pub async fn claim(&self, end: Option<&Point>) -> Result<()> {
        let group = self.archive.group().await?;
        let stored = Origin::read(&group).await?;
        let timelines = catalog::timelines(&group).await?;
        match &stored {
            Some(stored) => {
                let is_ours = self.origin()?.is_some_and(|own| own.has_same_owner(stored));
                ensure!(is_ours, Refusal::Foreign);
                ensure!(group.modified_ms(MARKER).await?.is_none(), Refusal::Copy);
            }
            None => ensure!(self.wrote(&group, &timelines).await?, Refusal::Foreign),
        }
        ensure!(
            timelines.last() <= Some(&self.archive.timeline_number()?),
            Refusal::Replaced
        );
        if let Some(end) = end {
            let timeline = self.archive.timeline().await?;
            self.check_continuity(&timeline, end).await?;
        }
        let inherits = Pending::Encryption.is_in(&*self.archive.consensus.view())?;
        let is_encrypted = match &stored {
            Some(stored) => stored.encrypted || inherits,
            None => {
                self.archive
                    .refuse_plaintext(self.joins_encrypted_archive().await?)?;
                self.commit(Command::Identify, "give the group an id for its archive")
                    .await?;
                inherits
            }
        };
        let encrypted = is_encrypted || self.archive.encrypts();
        if stored.is_none_or(|stored| stored.encrypted != encrypted) {
            let own = self.origin()?.ok_or(Refusal::Foreign)?;
            let encoded = format::encode(&Origin { encrypted, ..own })?;
            self.archive.upload(&group, ORIGIN, encoded).await?;
        }
        // From here on the origin demands the keys, also of groups that are added later. Until the
        // group has had keys, so does every other archive, as after the correction of a URL.
        if inherits {
            let why = "the archive that this cluster was restored from is encrypted, but \
                       FLOWER_BACKUP_KEYS_FILE (spec.backup.encryption) is not set on this node; set it";
            ensure!(self.archive.encrypts(), KeyError(why.into()));
            let settle = Command::Settle(Pending::Encryption);
            self.commit(settle, "record that the archive is encrypted")
                .await?;
        }
        self.archive.refuse_plaintext(encrypted)
    }

    async fn commit(&self, command: Command, purpose: &str) -> Result<()> {
        let work = sequencer::Command::Partitions(command.into());
        let deadline = self.archive.env.clock.mono() + COMMIT_TIMEOUT;
        if let Err(problem) = self.archive.router.lead(work, deadline).await {
            bail!("cannot {purpose}: {problem}");
        }
        Ok(())
    }

    /// Whether this is a later group of a cluster whose group 0 has an encrypted archive.
    async fn joins_encrypted_archive(&self) -> Result<bool> {
        if self.archive.consensus.me().group == GroupId(0) {
            return Ok(false);
        }
        Ok(self
            .first_origin()
            .await?
            .is_some_and(|origin| origin.encrypted))
    }

    /// The origin of group 0.
    async fn first_origin(&self) -> Result<Option<Origin>> {
        let (root, cluster) = (self.archive.root().await?, self.archive.cluster()?);
        Origin::read(&catalog::group_folder(&root, &cluster, GroupId(0))).await
    }

    /// Takes over the archive of a removed group with the same number, if this group's own group 0
    /// shares the store. Its timelines stay, and this group's follow them. Returns whether it did.
    pub async fn succeed(&self) -> Result<bool> {
        let archive = &self.archive;
        let sponsor = removal::sponsor(&*archive.consensus.view())?;
        let Some((sponsor, own)) = sponsor.zip(self.origin()?) else {
            return Ok(false);
        };
        let group = archive.group().await?;
        let stored = Origin::read(&group).await?;
        let Some(stored) = stored.filter(|stored| stored.history != own.history) else {
            return Ok(false);
        };
        if self.first_origin().await?.map(|first| first.history) != Some(sponsor) {
            return Ok(false);
        }
        let own = Origin {
            encrypted: stored.encrypted,
            ..own
        };
        let next = catalog::timelines(&group)
            .await?
            .last()
            .map_or(0, |last| last + 1);
        let start = Command::SetFirstTimeline(next);
        self.commit(start, "start a new timeline in the archive")
            .await?;
        archive
            .upload(&group, ORIGIN, format::encode(&own)?)
            .await?;
        info!(timeline = next, "continuing the archive of a removed group");
        Ok(true)
    }

    /// Whether an archive without `origin.json` is empty or was written by this group. Every log
    /// position holds the random member id of its leader.
    async fn wrote(&self, group: &Folder, timelines: &[u32]) -> Result<bool> {
        let consensus = &self.archive.consensus;
        if consensus.view().get(Space::Meta, meta::REJOINED)?.is_some() {
            return Ok(true);
        }
        let configuration = consensus.reporter().summary().configuration;
        let members = configuration.map(|all| all.members).unwrap_or_default();
        for recovery in timelines.iter().rev() {
            let timeline = catalog::timeline_folder(group, *recovery);
            let Some(positions) = last_positions(&self.archive.env, &timeline).await? else {
                continue;
            };
            for position in positions {
                let ours = self.logged(position.index).await?;
                if members.contains_key(&MemberId(position.leader))
                    || ours.is_some_and(|record| record.position == position)
                {
                    return Ok(true);
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// The record at `index`; without its payload if it was the last to be purged.
    async fn logged(&self, index: u64) -> Result<Option<LogRecord>> {
        let log = self.archive.consensus.retention().log();
        let read = move || {
            let found = log.get(index..index.saturating_add(1), 0)?.pop();
            let purged = log.bounds().purged.filter(|at| at.index == index);
            let payload = Payload::Blank;
            anyhow::Ok(found.or(purged.map(|position| LogRecord { position, payload })))
        };
        self.archive.env.run_on(ThreadId::Archive, read).await?
    }

    /// A divergence can be seen only until the log is purged, so it is recorded in the archive.
    pub async fn check_continuity(&self, timeline: &Folder, end: &Point) -> Result<()> {
        let now = self.archive.applied(0).await?.0;
        let continues = if end.index > now.index || end.term > now.term {
            false
        } else if end.index == now.index {
            end.checksum == now.checksum || end.checksum.is_empty() || now.checksum.is_empty()
        } else if let Some(record) = self.logged(end.index).await? {
            could_end_at(&record, end)
        } else {
            let diverged = Document::<Point>::read(timeline, DIVERGED).await?.found();
            ensure!(diverged.as_ref() != Some(end), Refusal::Diverged);
            true
        };
        if !continues {
            // A leader that has been deposed would see the same.
            self.term.current().await?;
            let encoded = format::encode(end)?;
            self.archive.upload(timeline, DIVERGED, encoded).await?;
        }
        ensure!(continues, Refusal::Diverged);
        Ok(())
    }
}

/// Whether `record` can be the entry that produced `point`. A rolled-back group reuses terms and
/// revisions, but its entries are more recent.
fn could_end_at(record: &LogRecord, point: &Point) -> bool {
    let later = matches!(&record.payload, Payload::Entry(entry) if entry.stamp_ms > point.at_ms);
    record.position.term == point.term && !later
}

/// The positions of the last archived entry and of the newest snapshot, as far as they can be
/// read. `None` if the timeline has neither.
async fn last_positions(env: &Env, timeline: &Folder) -> Result<Option<Vec<LogPosition>>> {
    let ids = |name: &str, _| Pair::parse(name);
    let log = timeline.child(LOG);
    let segments = log.list(None, ids).await?;
    let segment = segments.into_iter().max_by_key(|range| range.1);
    let snapshots = timeline.child(MANIFESTS).list(None, ids).await?;
    let snapshot = snapshots.into_iter().max();
    let mut positions = Vec::new();
    if let Some(range) = segment {
        let last = |_, frame: &[u8]| Some(LogRecord::decode(frame).ok()?.position);
        positions.extend(position_in(env, &log, range.segment(), last).await?);
    }
    if let Some(id) = snapshot {
        let first = |known: Option<_>, frame: &[u8]| known.or_else(|| snapshot::position(frame));
        positions.extend(position_in(env, &timeline.child(PARTS), id.part(0), first).await?);
    }
    Ok(segment.or(snapshot).map(|_| positions))
}

/// Folds the frames of a chunk; `None` if it is missing or damaged. The lack of its key is an error.
async fn position_in(
    env: &Env,
    folder: &Folder,
    name: String,
    fold: fn(Option<LogPosition>, &[u8]) -> Option<LogPosition>,
) -> Result<Option<LogPosition>> {
    let visit = move |known: &mut Option<LogPosition>, frame: &[u8]| {
        *known = fold(*known, frame);
        Ok(())
    };
    let read = async {
        let chunk = Chunk::fetch(folder, name).await?;
        chunk.feed(env, None, visit).await
    };
    match read.await {
        Err(error) if error.is::<Damaged>() => Ok(None),
        result => result,
    }
}
