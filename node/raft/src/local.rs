//! This member's Raft instance, which all components of [`crate::consensus::Consensus`] share.

use std::sync::Arc;

use flower_api::{MemberId, admin::Done, errors, report::FollowerLag, wire::Problem};
use flower_runtime::env::{Env, Fatal, Mono};
use flower_store::{LogPosition, StateView};
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};

use super::{
    storage::{log::FlushedLog, state::StateStore},
    types::Types,
};
use crate::{
    identity::LocalMember,
    links::{Links, transfer::Outgoing},
    status::{configuration, contact},
    storage::state::Raft,
    types::LeaderInfo,
};

/// openraft's instance, with the storage and the network that it runs on.
pub(crate) struct LocalRaft {
    pub env: Env,
    pub me: Arc<LocalMember>,
    pub raft: Raft,
    pub links: Arc<Links>,
    pub outgoing: Arc<Outgoing>,
    pub log: FlushedLog,
    pub state: StateStore,
    /// Signals a change of the vote, role, leader or membership. openraft's server metrics are no
    /// substitute, because they change with every heartbeat.
    pub group_changes: tokio::sync::watch::Sender<()>,
    /// When consensus started on this node.
    pub opened: Mono,
}

impl LocalRaft {
    /// A copy of openraft's metrics, because their guard must not be held.
    pub fn metrics(&self) -> RaftMetrics<Types> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// See [`crate::consensus::Consensus::elected`].
    pub fn elected(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        // Use the term of the vote. The metrics may already show a later term, from another node's
        // candidacy.
        let vote = &metrics.vote;
        let own = vote.committed && vote.leader_id.node_id == metrics.id;
        let leads = metrics.state == ServerState::Leader;
        (leads && own).then_some(vote.leader_id.term)
    }

    /// See [`crate::consensus::Consensus::leader`].
    pub fn leader(&self) -> Option<LeaderInfo> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let member = MemberId(id);
        let address = metrics.membership_config.get_node(&id)?.address.clone();
        drop(metrics);
        let client_address = if member == self.me.member {
            self.me.client_address.clone()
        } else {
            self.links
                .client_address(member)
                .unwrap_or_else(|| default_client_address(&address))
        };
        Some(LeaderInfo {
            member,
            address,
            client_address,
        })
    }

    /// openraft's metrics, if this node leads.
    pub fn leading(&self) -> Result<RaftMetrics<Types>, Problem> {
        let metrics = self.metrics();
        if metrics.state == ServerState::Leader {
            return Ok(metrics);
        }
        let detail = match self.leader() {
            Some(leader) => format!(
                "the leader is member {} at {}",
                leader.member, leader.address
            ),
            None => "no leader is known".to_owned(),
        };
        Err(errors::NOT_LEADER_CONFLICT.problem(detail).retryable())
    }

    /// The other members, as the leader sees them; none when this node does not lead.
    pub fn followers(&self, metrics: &RaftMetrics<Types>) -> Vec<FollowerLag> {
        let Some(replication) = &metrics.replication else {
            return Vec::new();
        };
        let last = metrics.last_log_index.map_or(0, |last| last + 1);
        let snapshot = self.outgoing.current();
        replication
            .iter()
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, matched)| {
                let member = MemberId(*id);
                let matched = matched.as_ref().map(|id| id.index);
                FollowerLag {
                    member,
                    matched,
                    lag_entries: last.saturating_sub(matched.map_or(0, |m| m + 1)),
                    contact_ms: contact(metrics, *id).map(|age| age.as_millis() as u64),
                    image: snapshot.filter(|(to, _)| *to == member).map(|(_, p)| p),
                }
            })
            .collect()
    }

    /// The first entry that is neither purged nor about to be.
    pub fn first_kept(&self) -> u64 {
        let purged = self.log.reader().bounds().purged;
        purged
            .map_or(0, |at| at.index + 1)
            .max(self.outgoing.kept_from())
    }

    /// The response to a successful admin call.
    pub fn done(&self) -> Done {
        Done {
            configuration: configuration(&self.metrics()).map(|c| c.version),
        }
    }

    /// The latest read view.
    pub fn view(&self) -> Arc<StateView> {
        self.state.view()
    }

    /// See [`crate::consensus::Consensus::checkpoint`].
    pub async fn checkpoint(&self) -> Result<Option<LogPosition>, Fatal> {
        match self.state.checkpoint().await {
            Ok(made) => Ok(made.position()),
            Err(error) => Err(self.fail(error.to_string())),
        }
    }

    /// Stops the node, and returns its first fatal error.
    pub fn fail(&self, why: String) -> Fatal {
        let fatal = Fatal::new(why);
        self.env.tasks.fail(fatal.clone());
        self.env.tasks.failure().unwrap_or(fatal)
    }
}

/// The fallback client API address of a member: its peer host with the default port.
pub(crate) fn default_client_address(peer_address: &str) -> String {
    let host = peer_address
        .rsplit_once(':')
        .map_or(peer_address, |(host, _)| host);
    format!("{host}:{}", flower_api::ports::CLIENT)
}
