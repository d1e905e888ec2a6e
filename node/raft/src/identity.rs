//! This node's identity: its member id, group, cluster, latest recovery, and whether it has ever
//! been in a configuration. Each fact is set once, and is persisted before it becomes visible.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use flower_api::{
    ClusterId, GroupId, MemberId, capacity::Compaction, features::FeatureLevel, report::Recovery,
};
use flower_runtime::env::Fut;
use flower_store::sabotage::{Bug, has_bug};
use tokio::sync::Mutex;

use crate::wire::{
    Purpose,
    handshake::{Hello, Refusal},
};

/// An identity change to persist in the data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// The node joined this cluster, as of this recovery.
    Adopted(ClusterId, Option<Recovery>),
    /// The node has appeared in a configuration.
    Admitted,
    /// The group was recovered without this node's data.
    Outlived(Recovery),
    /// The node has lost log entries that it had acknowledged up to this index.
    WentBack(u64),
    /// The next start compacts the state file.
    Compact,
    /// Releases without this feature level must not open the directory.
    FeatureLevel(FeatureLevel),
}

/// Persists a [`Note`] in the data directory.
pub type Persist = Box<dyn Fn(Note) -> Fut<'static, io::Result<()>> + Send + Sync>;

/// A cluster and its latest recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Incarnation {
    cluster: ClusterId,
    recovery: Option<Recovery>,
}

/// This node's identity.
pub struct LocalMember {
    /// The member id, which belongs to the data directory.
    pub member: MemberId,
    /// The member's group.
    pub group: GroupId,
    /// `host:port` of its client API, as other members reach it.
    pub client_address: String,
    life: ArcSwapOption<Incarnation>,
    admitted: AtomicBool,
    feature_level: AtomicU16,
    compaction: parking_lot::Mutex<Compaction>,
    persist: Persist,
    adopting: Mutex<()>,
}

impl LocalMember {
    /// Creates an identity from stored or newly generated values.
    pub fn new(
        member: MemberId,
        group: GroupId,
        cluster: Option<ClusterId>,
        recovery: Option<Recovery>,
        admitted: bool,
        client_address: String,
        persist: Persist,
    ) -> Arc<Self> {
        let life = cluster.map(|cluster| Incarnation { cluster, recovery });
        Arc::new(Self {
            member,
            group,
            client_address,
            life: ArcSwapOption::from_pointee(life),
            admitted: AtomicBool::new(admitted),
            feature_level: AtomicU16::new(0),
            compaction: parking_lot::Mutex::default(),
            persist,
            adopting: Mutex::new(()),
        })
    }

    /// The cluster id; `None` until the node joins or creates a cluster.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.life.load().as_deref().map(|life| life.cluster.clone())
    }

    /// Whether this node has joined or formed a cluster.
    pub fn has_cluster(&self) -> bool {
        self.life.load().is_some()
    }

    /// The group's latest recovery known to this data directory.
    pub fn recovery(&self) -> Option<Recovery> {
        self.life.load().as_deref().and_then(|life| life.recovery)
    }

    /// Durably and permanently joins a cluster. Returns whether the node now belongs to it.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn adopt(
        &self,
        cluster: &ClusterId,
        recovery: Option<Recovery>,
    ) -> io::Result<bool> {
        let _alone = self.adopting.lock().await;
        if let Some(mine) = self.cluster() {
            return Ok(mine == *cluster);
        }
        (self.persist)(Note::Adopted(cluster.clone(), recovery)).await?;
        let cluster = cluster.clone();
        self.life.store(Some(Arc::new(Incarnation {
            cluster: cluster.clone(),
            recovery,
        })));
        info!(%cluster, member = %self.member, "joined a cluster");
        Ok(true)
    }

    /// Whether the node has ever been in a configuration, including before a restart.
    pub(crate) fn was_admitted(&self) -> bool {
        self.admitted.load(Ordering::Relaxed)
    }

    /// Durably records that the node is in a configuration.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn admit(&self) -> io::Result<()> {
        if !self.was_admitted() {
            (self.persist)(Note::Admitted).await?;
            self.admitted.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Durably records that the group was recovered without this node.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn outlived(&self, by: Recovery) -> io::Result<()> {
        let _alone = self.adopting.lock().await;
        (self.persist)(Note::Outlived(by)).await
    }

    /// Durably records that the node has lost acknowledged log entries.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) async fn went_back(&self, acknowledged: u64) -> io::Result<()> {
        let _alone = self.adopting.lock().await;
        (self.persist)(Note::WentBack(acknowledged)).await
    }

    /// The feature level saved in the data directory.
    pub fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.feature_level.load(Ordering::Relaxed))
    }

    /// Sets the feature level that is saved in the directory.
    pub(crate) fn load_feature_level(&self, level: FeatureLevel) {
        self.feature_level.fetch_max(level.0, Ordering::Relaxed);
    }

    /// Durably raises the feature level, unless it is already that high.
    pub(crate) async fn raise_feature_level(&self, level: FeatureLevel) -> io::Result<()> {
        if level > self.feature_level() {
            (self.persist)(Note::FeatureLevel(level)).await?;
            self.load_feature_level(level);
            info!("enabled {level}");
        }
        Ok(())
    }

    /// The scheduled and the latest compaction.
    pub fn compaction(&self) -> Compaction {
        self.compaction.lock().clone()
    }

    /// Sets the compaction state that was read from the directory.
    pub(crate) fn load_compaction(&self, stored: Compaction) {
        *self.compaction.lock() = stored;
    }

    /// Durably schedules a compaction for the next start.
    pub async fn schedule_compaction(&self) -> io::Result<()> {
        (self.persist)(Note::Compact).await?;
        self.compaction.lock().pending = true;
        Ok(())
    }

    /// Decides whether to accept an authenticated peer. Has no side effects: the caller adopts the
    /// peer's cluster if needed.
    pub(crate) fn admission(&self, hello: &Hello) -> PeerDecision {
        let let_in = has_bug(Bug::WrongMemberAccepted)
            || hello.purpose == Purpose::Control && has_bug(Bug::WipedNodeVotes);
        let mine = self.cluster().filter(|_| hello.group == self.group);
        if mine.is_some_and(|mine| mine == hello.cluster) && hello.recovery != self.recovery() {
            return other_recovery(self.recovery(), hello.recovery);
        }
        if hello.addressed != self.member && !let_in {
            return PeerDecision::Refuse(Refusal::Member(self.member));
        }
        if hello.group != self.group {
            return PeerDecision::Refuse(Refusal::Group(self.group));
        }
        match self.cluster() {
            Some(mine) if mine == hello.cluster => PeerDecision::Accept,
            Some(mine) => PeerDecision::Refuse(Refusal::Cluster(mine)),
            None => PeerDecision::Adopt,
        }
    }
}

/// Handles a peer of the same group with a different recovery. Two concurrent recoveries (an
/// administrator's mistake) do not stop each other, because a person must choose between them.
fn other_recovery(ours: Option<Recovery>, theirs: Option<Recovery>) -> PeerDecision {
    match theirs.filter(|theirs| theirs.is_later(ours)) {
        Some(theirs) => PeerDecision::Outlived(theirs),
        None => PeerDecision::Refuse(Refusal::OtherLife(ours)),
    }
}

/// The decision about a connecting peer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PeerDecision {
    Accept,
    /// This node has no cluster yet, so it adopts the peer's and accepts the peer.
    Adopt,
    Refuse(Refusal),
    /// The group was recovered without this node, which must stop participating.
    Outlived(Recovery),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Purpose;

    fn me(cluster: Option<&str>) -> Arc<LocalMember> {
        LocalMember::new(
            MemberId(2),
            GroupId(0),
            cluster.map(|c| ClusterId(c.into())),
            None,
            false,
            String::new(),
            Box::new(|_| Box::pin(async { Ok(()) })),
        )
    }

    fn hello(cluster: &str, addressed: u64, group: u32) -> Hello {
        Hello {
            protocol: crate::wire::handshake::PROTOCOL,
            sender: MemberId(1),
            cluster: ClusterId(cluster.into()),
            group: GroupId(group),
            addressed: MemberId(addressed),
            purpose: Purpose::Append,
            client_address: String::new(),
            recovery: None,
        }
    }

    fn recovery(number: u32, by: u64) -> Recovery {
        Recovery {
            number,
            by: MemberId(by),
        }
    }

    #[tokio::test]
    async fn refuses_peers_from_a_different_recovery() {
        let knows = async |mine: Option<Recovery>| {
            let me = me(None);
            assert!(me.adopt(&ClusterId("c".into()), mine).await.unwrap());
            me
        };
        let (first, second) = (Some(recovery(1, 7)), Some(recovery(2, 7)));
        let beside = Some(recovery(1, 8));
        let other = |ours| PeerDecision::Refuse(Refusal::OtherLife(ours));
        for (mine, theirs, verdict) in [
            (first, first, PeerDecision::Accept),
            (None, first, PeerDecision::Outlived(recovery(1, 7))),
            (first, second, PeerDecision::Outlived(recovery(2, 7))),
            (first, None, other(first)),
            (second, first, other(second)),
            (first, beside, other(first)),
        ] {
            // The addressed member does not matter: abandoned members still use the old ids.
            for addressed in [2, 3] {
                if addressed == 3 && verdict == PeerDecision::Accept {
                    continue;
                }
                let hello = Hello {
                    recovery: theirs,
                    ..hello("c", addressed, 0)
                };
                assert_eq!(
                    knows(mine).await.admission(&hello),
                    verdict,
                    "{mine:?} {theirs:?}"
                );
            }
        }
    }

    #[test]
    fn accepts_only_peers_that_address_this_member_cluster_and_group() {
        let refuse = PeerDecision::Refuse;
        for (mine, hello, verdict) in [
            (Some("c"), hello("c", 2, 0), PeerDecision::Accept),
            (
                Some("c"),
                hello("d", 2, 0),
                refuse(Refusal::Cluster(ClusterId("c".into()))),
            ),
            (
                Some("c"),
                hello("c", 3, 0),
                refuse(Refusal::Member(MemberId(2))),
            ),
            (
                Some("c"),
                hello("c", 2, 1),
                refuse(Refusal::Group(GroupId(0))),
            ),
            (None, hello("c", 2, 0), PeerDecision::Adopt),
            (None, hello("c", 3, 0), refuse(Refusal::Member(MemberId(2)))),
            (None, hello("c", 2, 1), refuse(Refusal::Group(GroupId(0)))),
        ] {
            assert_eq!(me(mine).admission(&hello), verdict, "{hello:?}");
        }
    }

    #[tokio::test]
    async fn a_cluster_is_adopted_once() {
        let me = me(None);
        assert!(me.adopt(&ClusterId("c".into()), None).await.unwrap());
        assert!(me.adopt(&ClusterId("c".into()), None).await.unwrap());
        assert!(!me.adopt(&ClusterId("d".into()), None).await.unwrap());
        assert_eq!(me.cluster(), Some(ClusterId("c".into())));
    }
}
