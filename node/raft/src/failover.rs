//! Fast failover after the leader's process exits.
//!
//! Followers normally wait out the leader's lease and an election timeout. When the leader's
//! connection closes and its port refuses a new one, a follower instead releases its lease and
//! starts a pre-vote. Followers that still hold their lease reject it, so an election needs a
//! majority that was refused. No read class relies on the lease: it only prevents disruption.

use std::{io, sync::Arc, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::Mono;
use openraft::{async_runtime::watch::WatchReceiver, raft::TransferLeaderRequest};
use parking_lot::Mutex;

use super::types::{Vote, WireVote};
use crate::{
    links::Links,
    storage::state::Raft,
    wire::{Purpose, handshake::HandshakeError},
};

/// An exiting process may close its listener after its connections, so a probe can be reset.
const PROBES: u32 = 5;
/// The pause after a probe, which also lets the other followers finish theirs.
const PROBE_PAUSE: Duration = Duration::from_millis(4);
/// Voters take turns of this length, so that they do not split the vote.
const TURN: Duration = Duration::from_millis(40);
/// Turns per voter before the election timeout takes over.
const ROUNDS: u32 = 4;

/// Detects a dead leader.
pub(crate) struct Failover {
    raft: Raft,
    links: Arc<Links>,
    lease: Duration,
    /// The vote whose lease was released, and the last message from its leader since then.
    released: Mutex<Option<(WireVote, Option<Mono>)>>,
}

impl Failover {
    pub(crate) fn new(raft: &Raft, links: &Arc<Links>, lease: Duration) -> Arc<Self> {
        Arc::new(Self {
            raft: raft.clone(),
            links: links.clone(),
            lease,
            released: Mutex::default(),
        })
    }

    /// Records an accepted message from a leader.
    pub(crate) fn record_contact(&self, vote: WireVote) {
        if let Some((released, contacted)) = &mut *self.released.lock()
            && *released == vote
        {
            *contacted = Some(self.links.env().clock.mono());
        }
    }

    /// The vote of a suspected leader that turned out to be alive. openraft does not renew a
    /// released lease within a term, so the peer port rejects pre-votes in its place.
    pub(crate) fn renewed_lease(&self) -> Option<WireVote> {
        let (vote, contacted) = (*self.released.lock())?;
        let current = self.vote() == Vote::from(vote);
        (current && self.links.env().clock.mono() - contacted? < self.lease).then_some(vote)
    }

    /// Starts an election if `peer`, whose connection has closed, was the leader and has exited.
    pub(crate) async fn disconnected(&self, peer: MemberId) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let (members, vote) = (&metrics.membership_config, metrics.vote);
        let others: Vec<u64> = members.voter_ids().filter(|id| *id != peer.0).collect();
        let rank = others.iter().position(|id| *id == metrics.id);
        let (Some(rank), Some(leader)) = (rank, members.get_node(&peer.0)) else {
            return;
        };
        if metrics.current_leader != Some(peer.0) || !self.refuses(peer, &leader.address).await {
            return;
        }
        let released = (WireVote::from(&vote), None);
        if self.released.lock().replace(released) == Some(released) {
            // Another of the leader's connections closed first.
            return;
        }
        warn!(leader = %peer, "the leader refuses connections; requesting an election");
        // A transfer to any other member releases this node's lease and has no further effect.
        let release = TransferLeaderRequest::new(vote, peer.0, None);
        // This call and the trigger below fail only if Raft has stopped.
        let _ = self.raft.handle_transfer_leader(release).await;
        let env = self.links.env();
        env.sleep(PROBE_PAUSE + TURN * rank as u32).await;
        for _ in 0..ROUNDS {
            // The metrics show a new vote only after it is flushed.
            let unchanged = self
                .raft
                .with_raft_state(move |state| *state.vote_ref() == vote);
            if !matches!(unchanged.await, Ok(true)) || self.renewed_lease().is_some() {
                return;
            }
            let _ = self.raft.trigger().elect(true).await;
            env.sleep(TURN * others.len() as u32).await;
        }
    }

    fn vote(&self) -> Vote {
        self.raft.metrics().borrow_watched().vote
    }

    async fn refuses(&self, peer: MemberId, address: &str) -> bool {
        for _ in 0..PROBES {
            let probe = self.links.handshake(peer, address, Purpose::Control).await;
            let Some(Err(HandshakeError::Io(error))) = probe else {
                return false;
            };
            if error.kind() == io::ErrorKind::ConnectionRefused {
                return true;
            }
            self.links.env().sleep(PROBE_PAUSE).await;
        }
        false
    }
}
