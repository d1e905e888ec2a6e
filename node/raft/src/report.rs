//! The consensus status for the node's report and metrics, read from openraft's metrics.

use std::{sync::Arc, time::Duration};

use flower_api::{
    MemberId,
    report::{Configuration, FollowerLag, Lifecycle, Positions, Role},
};
use flower_store::StateView;
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};
use tokio::sync::watch;

use super::{
    leadership::Counters,
    local::LocalRaft,
    types::{LogId, Types},
};
use crate::status::{configuration, has_lease};

/// The consensus part of the node's report.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsensusReport {
    /// The data directory's lifecycle state, as far as consensus knows.
    pub lifecycle: Lifecycle,
    /// The node's Raft role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<MemberId>,
    /// On a leader, whether a quorum has responded within the election timeout.
    pub quorum_lease: bool,
    /// The latest known configuration, if any.
    pub configuration: Option<Configuration>,
    /// Log and state positions.
    pub positions: Positions,
    /// On a leader, the replication state of the other members.
    pub followers: Vec<FollowerLag>,
    /// Snapshots received since the data directory was created.
    pub images_received: u64,
    /// Snapshots sent since startup.
    pub images_sent: u64,
    /// Log entries replayed at the last start.
    pub replayed_entries: u64,
    /// Full file repairs at the last start.
    pub full_repairs: u64,
    /// Rolling checksum of the state at `positions.applied`, hex; empty if it is unknown.
    pub state_checksum: String,
    /// Whether the log as of startup has been replayed.
    pub recovered: bool,
    /// Leader changes observed since startup.
    pub leader_changes: u64,
}

/// Describes this member's part in its group.
pub struct Reporter {
    pub(crate) local: Arc<LocalRaft>,
    pub(crate) election_max: Duration,
    pub(crate) full_repairs: u64,
    pub(crate) counters: Arc<Counters>,
    pub(crate) recovered: watch::Receiver<bool>,
}

impl Reporter {
    /// Whether the node is a member of a group or is joining one.
    pub(crate) fn takes_part(&self) -> bool {
        matches!(self.lifecycle(), Lifecycle::Joining | Lifecycle::Member)
    }

    /// The data directory's lifecycle state, as far as consensus knows.
    pub(crate) fn lifecycle(&self) -> Lifecycle {
        // This runs for every call, so the common case copies nothing.
        let (metrics, me) = (self.local.raft.metrics(), &self.local.me);
        let listed = metrics
            .borrow_watched()
            .membership_config
            .get_node(&me.member.0)
            .is_some();
        if listed && me.has_cluster() {
            return Lifecycle::Member;
        }
        lifecycle(
            self.local.me.cluster().is_some(),
            self.local.me.member,
            configuration(&self.local.metrics()).as_ref(),
            self.local.me.was_admitted(),
        )
    }

    /// The current status. Computing the checksum may read the disk.
    pub(crate) fn report(&self) -> ConsensusReport {
        let view = self.local.view();
        view.totals();
        self.report_at(&view)
    }

    /// The status with the applied position of `view`, and its checksum if that is known.
    pub fn report_at(&self, view: &StateView) -> ConsensusReport {
        let checksum = view.known_totals().map(|totals| totals.checksum);
        ConsensusReport {
            state_checksum: checksum.map_or_else(String::new, |sum| format!("{sum:032x}")),
            ..self.without_checksum(view)
        }
    }

    /// The current status with an empty checksum, which needs no I/O.
    pub fn summary(&self) -> ConsensusReport {
        self.without_checksum(&self.local.view())
    }

    fn without_checksum(&self, view: &StateView) -> ConsensusReport {
        let metrics = self.local.metrics();
        let index = |id: &Option<LogId>| id.as_ref().map_or(0, |id| id.index);
        let applied = view.applied().map_or(0, |p| p.index);
        let configuration = configuration(&metrics);
        ConsensusReport {
            lifecycle: lifecycle(
                self.local.me.cluster().is_some(),
                self.local.me.member,
                configuration.as_ref(),
                self.local.me.was_admitted(),
            ),
            role: role(&metrics, configuration.as_ref()),
            term: metrics.current_term,
            leader: metrics.current_leader.map(MemberId),
            quorum_lease: has_lease(&metrics, self.election_max),
            configuration,
            positions: Positions {
                last_log: metrics.last_log_index.unwrap_or(0),
                committed: index(&metrics.cluster_committed)
                    .max(index(&metrics.local_committed))
                    .max(applied),
                applied,
                checkpoint: self
                    .local
                    .state
                    .checkpoint_position()
                    .map_or(0, |p| p.index),
                purged: index(&metrics.purged),
                revision: view.revision(),
            },
            followers: self.local.followers(&metrics),
            images_received: view.images_received(),
            images_sent: self.local.outgoing.sent(),
            replayed_entries: self.local.state.replayed(),
            full_repairs: self.full_repairs,
            state_checksum: String::new(),
            recovered: *self.recovered.borrow(),
            leader_changes: self.counters.leader_changes(),
        }
    }
}

fn role(metrics: &RaftMetrics<Types>, configuration: Option<&Configuration>) -> Role {
    let me = MemberId(metrics.id);
    if !configuration.is_some_and(|c| c.members.contains_key(&me)) {
        return Role::None;
    }
    match metrics.state {
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Follower => Role::Follower,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::None,
    }
}

/// A node that is missing from the configuration is joining, unless it has been in one before: the
/// first configurations that a new member receives predate its addition.
///
/// A node that has been in one counts as a member until its removal is known to be committed. The
/// removal may be the last entry that it receives, and it must never appear eligible to join again.
fn lifecycle(
    has_cluster: bool,
    me: MemberId,
    configuration: Option<&Configuration>,
    was_member: bool,
) -> Lifecycle {
    match configuration {
        _ if !has_cluster => Lifecycle::Uninitialized,
        None => Lifecycle::Joining,
        Some(known) if known.members.contains_key(&me) => Lifecycle::Member,
        Some(_) if !was_member => Lifecycle::Joining,
        Some(known) if known.committed => Lifecycle::Removed,
        Some(_) => Lifecycle::Member,
    }
}

#[cfg(test)]
mod tests {
    use crate::status::in_touch;

    use flower_api::report::ConfigVersion;

    use super::*;

    #[test]
    fn a_leader_has_its_lease_while_a_quorum_responds_or_it_is_the_only_voter() {
        let (limit, late) = (Duration::from_secs(1), Duration::from_secs(2));
        for (alone, acknowledged, expected) in [
            (true, None, true),
            (true, Some(late), true),
            (false, None, false),
            (false, Some(late), false),
            (false, Some(limit / 2), true),
        ] {
            assert_eq!(in_touch(alone, acknowledged, limit), expected);
        }
    }

    #[test]
    fn derives_the_lifecycle_from_cluster_and_configuration() {
        let me = MemberId(2);
        let configuration = |members: &[u64], committed| Configuration {
            version: ConfigVersion::default(),
            committed,
            voters: vec![members.iter().map(|m| MemberId(*m)).collect()],
            members: members
                .iter()
                .map(|m| (MemberId(*m), String::new()))
                .collect(),
        };
        let with = configuration(&[1, 2], true);
        let without = configuration(&[1], true);
        let pending = configuration(&[1], false);
        for (cluster, known, was_member, expected) in [
            (false, None, false, Lifecycle::Uninitialized),
            (true, None, false, Lifecycle::Joining),
            (true, Some(&without), false, Lifecycle::Joining),
            (true, Some(&with), false, Lifecycle::Member),
            (true, Some(&with), true, Lifecycle::Member),
            (true, Some(&pending), true, Lifecycle::Member),
            (true, Some(&pending), false, Lifecycle::Joining),
            (true, Some(&without), true, Lifecycle::Removed),
        ] {
            assert_eq!(lifecycle(cluster, me, known, was_member), expected);
        }
    }
}
