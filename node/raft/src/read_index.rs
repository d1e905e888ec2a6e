//! Read indexes: the log position that a fresh read must see.
//!
//! The leader confirms its leadership with a quorum, and a follower asks the leader. One request is
//! in flight at a time. Callers that arrive meanwhile share the next request, never one that was
//! already sent.

use std::{sync::Arc, time::Duration};

use flower_api::MemberId;
use flower_runtime::env::{Env, Mono};
use flower_store::sabotage::{Bug, has_bug};
use openraft::{
    ReadPolicy, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::types::position;
use crate::{
    links::Links,
    storage::state::Raft,
    wire::{PeerRequest, PeerResponse, Purpose},
};

/// Timeout for one request to the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between attempts while there is no leader.
const RETRY: Duration = Duration::from_millis(20);

/// No read index was obtained before the deadline.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no quorum confirmed the leader in time: {0}")]
pub struct ReadIndexError(pub Arc<str>);

/// A read index confirmed by a quorum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadIndex {
    pub(crate) index: u64,
    /// This node's term as leader; `None` if another node leads.
    pub(crate) led: Option<u64>,
}

type ReadIndexResult = Result<ReadIndex, Arc<str>>;

/// Batches concurrent read index requests.
#[derive(Clone)]
pub(crate) struct ReadIndexBatcher(Arc<Shared>);

struct Shared {
    env: Env,
    raft: Raft,
    links: Arc<Links>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    under_way: bool,
    /// Callers waiting for the next request.
    next: Vec<oneshot::Sender<ReadIndexResult>>,
}

impl ReadIndexBatcher {
    pub(crate) fn new(env: &Env, raft: &Raft, links: &Arc<Links>) -> Self {
        Self(Arc::new(Shared {
            env: env.clone(),
            raft: raft.clone(),
            links: links.clone(),
            queue: Mutex::default(),
        }))
    }

    /// Retries until it has a read index or `deadline` passes.
    pub(crate) async fn read_index(&self, deadline: Mono) -> Result<ReadIndex, ReadIndexError> {
        let mut why: Arc<str> = "no request was sent".into();
        while self.0.env.clock.mono() < deadline {
            match self.0.env.until(deadline, self.join()).await {
                Some(Ok(read_index)) => return Ok(read_index),
                Some(Err(reason)) => {
                    why = reason;
                    self.0.env.sleep(RETRY).await;
                }
                None => break,
            }
        }
        Err(ReadIndexError(why))
    }

    async fn join(&self) -> ReadIndexResult {
        let (sender, response) = oneshot::channel();
        {
            let mut queue = self.0.queue.lock();
            queue.next.push(sender);
            if !queue.under_way {
                queue.under_way = true;
                let shared = self.0.clone();
                self.0.env.tasks.spawn_brief("fence", shared.run());
            }
        }
        response
            .await
            .unwrap_or_else(|_| Err("the node is stopping".into()))
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        loop {
            let sharers = {
                let mut queue = self.queue.lock();
                queue.next.retain(|waiting| !waiting.is_closed());
                if queue.next.is_empty() {
                    queue.under_way = false;
                    return;
                }
                std::mem::take(&mut queue.next)
            };
            let response = match self.env.within(REQUEST_TIMEOUT, self.ask()).await {
                Some(response) => response,
                None => Err(format!("no response within {REQUEST_TIMEOUT:?}").into()),
            };
            for sharer in sharers {
                let _ = sharer.send(response.clone());
            }
        }
    }

    async fn ask(&self) -> ReadIndexResult {
        if has_bug(Bug::FenceBeforeCommit)
            && let Some(read_index) = unconfirmed(&self.raft)
        {
            return Ok(read_index);
        }
        let other = |(id, _): &(MemberId, String)| *id != self.links.me().member;
        if let Some((member, address)) = self.leader().filter(other) {
            return self.ask_leader(member, &address).await;
        }
        let refused = match self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => {
                // openraft guarantees that this log id belongs to the confirmed leadership.
                let at = position(linearizer.read_log_id().log_id());
                return Ok(ReadIndex {
                    index: at.index,
                    led: Some(at.term),
                });
            }
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => to,
            Err(error) => return Err(error.to_string().into()),
        };
        let known = refused
            .leader_id
            .zip(refused.leader_node)
            .map(|(id, peer)| (MemberId(id), peer.address))
            .or_else(|| self.leader());
        let Some((member, address)) = known.filter(other) else {
            return Err("no leader is known".into());
        };
        self.ask_leader(member, &address).await
    }

    /// The other member confirms with a quorum that it leads, so `member` need not be current.
    async fn ask_leader(&self, member: MemberId, address: &str) -> ReadIndexResult {
        let response = self
            .links
            .call(
                member,
                address,
                Purpose::ReadIndex,
                &PeerRequest::ReadIndex,
                REQUEST_TIMEOUT,
            )
            .await;
        match response {
            Ok(PeerResponse::ReadIndex(index)) => Ok(ReadIndex { index, led: None }),
            Ok(PeerResponse::Failed(why)) => Err(why.into()),
            Ok(other) => Err(format!("unexpected response: {other:?}").into()),
            Err(error) => Err(error.to_string().into()),
        }
    }

    fn leader(&self) -> Option<(MemberId, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let peer = metrics.membership_config.get_node(&id)?;
        Some((MemberId(id), peer.address.clone()))
    }
}

/// A read index without quorum confirmation, for [`Bug::FenceBeforeCommit`].
pub(crate) fn unconfirmed(raft: &Raft) -> Option<ReadIndex> {
    let metrics = raft.metrics().borrow_watched().clone();
    let leads = metrics.state == ServerState::Leader;
    metrics.last_applied.filter(|_| leads).map(|id| ReadIndex {
        index: id.index,
        led: Some(metrics.current_term),
    })
}
