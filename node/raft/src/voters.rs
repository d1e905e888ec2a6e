//! How far the other voters' logs reach. A leader knows that from replication. A follower asks
//! them, because it may be the leader by the time that an absent one returns.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::Mono;
use futures::future::join_all;
use parking_lot::Mutex;

use super::{local::LocalRaft, types::WireVote};
use crate::wire::{PeerRequest, PeerResponse, Purpose};

/// Timeout for asking a voter.
pub(crate) const ASK_LIMIT: Duration = Duration::from_millis(500);
/// The pause before one that did not respond is asked again.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
struct Voter {
    /// The first entry that it lacked when it was last heard of.
    next_index: u64,
    retry_at: Mono,
}

/// The last known positions of the other voters.
pub(crate) struct VoterPositions {
    local: Arc<LocalRaft>,
    known: Mutex<BTreeMap<u64, Voter>>,
}

impl VoterPositions {
    pub(crate) fn new(local: &Arc<LocalRaft>) -> Arc<Self> {
        Arc::new(Self {
            local: local.clone(),
            known: Mutex::default(),
        })
    }

    /// The first entry that a voter lacked at the last refresh.
    pub(crate) fn next_index(&self, member: MemberId) -> Option<u64> {
        self.known
            .lock()
            .get(&member.0)
            .map(|voter| voter.next_index)
    }

    /// The first entry that any voter lacked at the last refresh. Those that need a snapshot
    /// anyway do not count.
    pub(crate) fn first_needed(&self) -> Option<u64> {
        let first = self.local.first_kept();
        let known = self.known.lock();
        let needed = known.values().map(|voter| voter.next_index);
        needed.filter(|index| *index >= first).min()
    }

    /// Updates the positions of all voters that respond.
    pub(crate) async fn refresh(&self) {
        let questions = self.update_from_metrics().into_iter();
        join_all(questions.map(|(id, address)| self.ask(id, address))).await;
    }

    /// Returns the ids and addresses of the voters that must be asked.
    fn update_from_metrics(&self) -> Vec<(u64, String)> {
        let metrics = self.local.metrics();
        let members = &metrics.membership_config;
        let now = self.local.env.clock.mono();
        // One that has never been heard of may need the whole log.
        let unknown = Voter {
            next_index: self.local.first_kept(),
            retry_at: now,
        };
        let mut known = self.known.lock();
        known.retain(|id, _| members.voter_ids().any(|voter| voter == *id));
        let mut questions = Vec::new();
        for id in members.voter_ids().filter(|id| *id != metrics.id) {
            let voter = known.entry(id).or_insert(unknown);
            let matched = match &metrics.replication {
                Some(replication) => replication.get(&id).copied().flatten(),
                None => metrics
                    .last_applied
                    .filter(|_| metrics.current_leader == Some(id)),
            };
            if let Some(matched) = matched {
                voter.next_index = matched.index + 1;
            } else if let Some(peer) = members.get_node(&id).filter(|_| voter.retry_at <= now) {
                questions.push((id, peer.address.clone()));
            }
        }
        questions
    }

    async fn ask(&self, id: u64, address: String) {
        // Every release answers a pre-vote with the end of its log, and changes nothing.
        let question = PeerRequest::Vote {
            pre: true,
            vote: WireVote {
                term: 0,
                candidate: self.local.me.member.0,
                committed: false,
            },
            last: None,
            transfer: false,
        };
        let links = &self.local.links;
        let response = links.call(
            MemberId(id),
            &address,
            Purpose::ReadIndex,
            question,
            ASK_LIMIT,
        );
        let response = response.await;
        if let Some(voter) = self.known.lock().get_mut(&id) {
            match response {
                Ok(PeerResponse::Vote {
                    last: Some(last), ..
                }) => voter.next_index = last.index + 1,
                _ => voter.retry_at = self.local.env.clock.mono() + RETRY_PAUSE,
            }
        }
    }
}
