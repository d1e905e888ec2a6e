//! Makes a restored state the starting point of a new group.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use flower_api::{
    ClusterId, MemberId, Revision,
    backup::{Restored, Source, Store, hold::JobHold},
    features::FeatureLevel,
    report::Recovery,
};
use flower_engine::{
    Entry, EntryKind, PatchBuilder, Space,
    data::key::meta,
    partition::{
        Successor,
        catalog::{CONFIG, Config},
        restored::{self, Pending},
    },
};
use flower_store::{LogPosition, LogRecord, OpenDir, Payload, Verified};
use openraft::Snapshot;
use tokio::sync::OwnedMutexGuard;

use crate::{
    members::{plan::sole_member_entry, rejoined::Rejoined},
    snapshot::Snapshots,
    storage::state::SnapshotBody,
    types::{SnapshotMeta, WireVote, encode, log_id, stored_membership},
};

const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(10);

/// The only member of the new group.
pub struct Founder {
    /// Its id.
    pub member: MemberId,
    /// Its peer address.
    pub address: String,
    /// Accept mutations without waiting for more members.
    pub formed: bool,
    /// The timeline that it starts, if it replaces a lost group in the same cluster.
    pub rejoin: Option<u32>,
    /// The store that the state comes from.
    pub store: Store,
    /// Why the group must not run its jobs yet.
    pub hold: Option<JobHold>,
}

/// A restored state that no longer refers to its source's members or owner.
pub struct Detached {
    state: Box<Verified>,
    level: FeatureLevel,
    recovery: Option<Recovery>,
    /// Later than the state's last entry, and not for the founder, who must win an election.
    vote: WireVote,
}

impl Detached {
    /// Appends the entries that replace the source's owner and membership. Blocks on the disk.
    pub fn new(
        mut state: Box<Verified>,
        restored: &Restored,
        founder: &Founder,
        now_ms: u64,
    ) -> Result<Self> {
        let level = FeatureLevel::decode(state.meta(meta::FEATURE_LEVEL)?.as_deref())
            .context("the feature level's record is corrupt")?;
        ensure!(
            level <= FeatureLevel::SUPPORTED,
            "the backup uses {level}; restore it with a newer release"
        );
        // Row ids and fencing tokens derive from revisions. Skipping ahead to the time in
        // microseconds avoids those that the source issued after the restored point.
        let revision = state.revision().max(Revision(now_ms * 1_000));
        let source = Source {
            cluster: restored.source.clone(),
            revision: restored.revision,
            time_ms: restored.time_ms.unwrap_or(0),
            restored_at_ms: now_ms,
        };
        let mut patch = match founder.rejoin {
            Some(timeline) => rejoining(&mut state, &Rejoined { timeline, source })?,
            None => recording(&mut state, &source, founder)?,
        };
        patch.put(
            Space::Meta,
            meta::REVISION,
            revision.0.to_be_bytes().to_vec(),
        );
        patch.delete(Space::Meta, meta::OWNER);
        if !founder.formed {
            patch.delete(Space::Meta, meta::FORMED);
        }
        let last = state.applied().context("the snapshot is empty")?;
        let position = LogPosition {
            index: last.index + 1,
            ..last
        };
        let payload = Payload::Entry(Arc::new(Entry {
            kind: EntryKind::Mark,
            revision,
            stamp_ms: now_ms,
            patches: vec![Arc::new(patch.seal())],
        }));
        state.replay(&LogRecord { position, payload })?;
        let (membership, _) = sole_member_entry(founder.member, &founder.address, position, None)?;
        state.replay(&membership)?;
        let vote = WireVote {
            term: membership.position.term + 1,
            candidate: last.leader,
            committed: true,
        };
        let recovery = founder.rejoin.map(|number| Recovery {
            number,
            by: founder.member,
        });
        Ok(Self {
            state,
            level,
            recovery,
            vote,
        })
    }

    /// Installs the state in a new directory. The cluster id comes last: without it, no node
    /// serves the data.
    pub fn install_offline(self, open: &mut OpenDir, cluster: &ClusterId) -> Result<()> {
        open.dir.raise_feature_level(self.level)?;
        open.log.save_vote(encode(&self.vote));
        open.log.flush()?;
        self.state.install(&mut open.state)?;
        Ok(open.dir.adopt(cluster, self.recovery)?)
    }
}

/// Records the source of a new cluster, and what it has yet to settle.
fn recording(state: &mut Verified, source: &Source, founder: &Founder) -> Result<PatchBuilder> {
    let mut patch = PatchBuilder::new();
    // The restore of a copy is a copy too.
    let inherited = state.meta(Pending::JobHold.key())?;
    let inherited = inherited.map(|record| flower_engine::jobs::decode_hold(&record).lasting());
    if let Some(hold) = inherited.or(founder.hold) {
        restored::hold_jobs(&mut patch, hold);
    }
    let store = serde_json::to_vec(&founder.store)?;
    patch.put(Space::Meta, meta::RESTORE_STORE, store);
    patch.put(Space::Meta, Pending::Files.key(), &b"1"[..]);
    if founder.store.keys_file.is_some() {
        patch.put(Space::Meta, Pending::Encryption.key(), &b"1"[..]);
    }
    patch.put(
        Space::Meta,
        meta::RESTORED_FROM,
        serde_json::to_vec(source)?,
    );
    patch.delete(Space::Meta, meta::REJOINED);
    patch.delete(Space::Meta, Successor::KEY);
    Ok(patch)
}

/// Unregisters the replacement of a lost group. Partitions may have moved since the restored
/// point, so it serves none until a registration has compared the groups.
fn rejoining(state: &mut Verified, record: &Rejoined) -> Result<PatchBuilder> {
    let config = state.meta(CONFIG)?.map(|bytes| Config::decode(&bytes));
    let config = config.transpose()?.filter(|config| config.groups.len() > 1);
    let mut config = config.context(
        "the cluster had only one group at the target, so there is none to rejoin; restore it as \
         a new cluster",
    )?;
    config.cluster = None;
    let mut patch = PatchBuilder::new();
    patch.put(Space::Meta, CONFIG, config.encode());
    patch.put(Space::Meta, meta::REJOINED, serde_json::to_vec(record)?);
    Ok(patch)
}

impl Snapshots {
    /// Reserves `state.redb.incoming`, which snapshots from peers also use.
    pub async fn reserve_incoming(&self) -> OwnedMutexGuard<()> {
        self.incoming.clone().lock_owned().await
    }

    /// Installs the state in an empty node. A bootstrap then sets the cluster id.
    pub async fn install_restored(
        &self,
        restored: Detached,
        incoming: OwnedMutexGuard<()>,
    ) -> Result<()> {
        let _no_bootstrap = self.members.lock().await;
        ensure!(
            self.local.me.cluster().is_none() && self.local.log.reader().bounds().last.is_none(),
            "the node is no longer empty; restore to a node with a new data directory"
        );
        let Detached {
            state, level, vote, ..
        } = restored;
        self.local.me.raise_feature_level(level).await?;
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: state.applied().map(log_id),
                last_membership: stored_membership(state.membership().map(|(_, bytes)| bytes))?,
            },
            snapshot: SnapshotBody::Incoming(state, incoming),
        };
        let raft = &self.local.raft;
        raft.install_full_snapshot(vote.into(), snapshot).await?;
        let wait = raft.wait(Some(MEMBERSHIP_TIMEOUT));
        wait.voter_ids([self.local.me.member.0], "restore").await?;
        Ok(())
    }
}
