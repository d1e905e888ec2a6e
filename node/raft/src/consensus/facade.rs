//! The public methods of [`Consensus`] that one of its components implements and documents.

use std::collections::BTreeSet;

use flower_api::{
    MemberId,
    admin::{AddLearner, Done, OfMember, Recover, Survey},
    report::{Disk, Identity, Lifecycle},
    wire::Problem,
};
use flower_engine::Entry;
use flower_runtime::env::Mono;

use crate::{
    consensus::Consensus,
    leadership::Leadership,
    propose::{Proposal, ProposeError},
    report::ConsensusReport,
    storage::space::Hold,
};

impl Consensus {
    /// Adds a learner; returns when that is committed, not when the learner has caught up.
    pub async fn add_learner(&self, call: &AddLearner) -> Result<Done, Problem> {
        self.0.members.add_learner(call).await
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, call: &OfMember) -> Result<Done, Problem> {
        self.0.members.promote(call).await
    }

    /// Removes a member, voter or learner.
    pub async fn remove(&self, call: &OfMember) -> Result<Done, Problem> {
        self.0.members.remove(call).await
    }

    /// Transfers leadership to a voter that has caught up, and returns once it leads.
    pub async fn transfer(&self, call: &OfMember) -> Result<Done, Problem> {
        self.0.members.transfer(call).await
    }

    /// Transfers leadership to the most up-to-date voter before shutdown.
    pub async fn hand_over(&self) -> Result<Option<MemberId>, Problem> {
        self.0.members.hand_over().await
    }

    /// Appends an entry under `lead`, and returns once it has a position.
    pub async fn propose(
        &self,
        lead: &Leadership,
        entry: Entry,
        deadline: Mono,
    ) -> Result<Proposal, ProposeError> {
        self.0.proposer.propose(lead, entry, deadline).await
    }

    /// Reports what a recovery of this node would keep and lose, and whether it is allowed.
    pub async fn survey(&self, identity: Identity) -> Survey {
        self.0.recovery.survey(identity).await
    }

    /// Saves the recovery for the next start, and restarts the node.
    pub async fn recover(&self, call: &Recover, identity: Identity) -> Result<(), Problem> {
        self.0.recovery.recover(call, identity).await
    }

    /// Whether the node is a member of a group or is joining one.
    pub fn takes_part(&self) -> bool {
        self.0.reporter.takes_part()
    }

    /// The data directory's lifecycle state, as far as consensus knows.
    pub fn lifecycle(&self) -> Lifecycle {
        self.0.reporter.lifecycle()
    }

    /// The current status.
    pub fn report(&self) -> ConsensusReport {
        self.0.reporter.report()
    }

    /// Makes a lagging member catch up from a snapshot instead of the log.
    pub async fn catch_up(&self, call: &OfMember) -> Result<Done, Problem> {
        self.0.snapshots.catch_up(call).await
    }

    /// Limit on outgoing snapshot transfers, in bytes per second.
    pub fn snapshot_bandwidth(&self) -> u64 {
        self.0.snapshots.bandwidth()
    }

    /// Changes that limit, also for a transfer in progress.
    pub fn set_snapshot_bandwidth(&self, bytes_per_second: u64) {
        self.0.snapshots.set_bandwidth(bytes_per_second);
    }

    /// Estimated seconds left for the snapshot that is being sent.
    pub fn snapshot_seconds_left(&self) -> Option<u64> {
        self.0.snapshots.seconds_left()
    }

    /// Whether the disk hung while this node led other members, and is still hung.
    pub fn hangs(&self) -> bool {
        self.0.health.hangs()
    }

    /// Free space of the volume, as of the last second.
    pub fn disk(&self) -> Disk {
        self.0.volume.disk()
    }

    /// The disk space limit for a long-lived view taken now.
    pub fn hold(&self) -> Hold {
        self.0.volume.hold()
    }

    /// On a leader, the members whose lack of disk space blocks mutations: the leader itself, or a
    /// majority of the voters.
    pub fn without_room(&self) -> BTreeSet<MemberId> {
        self.0.volume.members_out_of_space()
    }

    /// On a leader, the reason to abort a backfill for lack of disk space, if any.
    pub async fn no_room_to_build(&self) -> Option<String> {
        self.0.volume.backfill_shortage().await
    }
}
