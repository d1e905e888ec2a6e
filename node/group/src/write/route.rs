//! Finds this group's leader, and makes single attempts on it. The caller retries.

use std::time::Duration;

use bytes::Bytes;
use flower_api::{
    errors,
    wire::{Outcome, Problem},
};
use flower_engine::sequencer::{Command, Mutation, Refusal, Reply};
use flower_raft::{Consensus, LeaderInfo};
use flower_runtime::{
    env::{Env, Mono},
    net::{
        peers::{NoAnswer, Origin, Outgoing, Peers},
        permit::MemoryPermit,
    },
};
use http::Method;
use serde::de::DeserializeOwned;

use super::{
    Writer,
    retry::{Setback, no_quorum},
    unknown,
};

/// Polling interval while a new leader's sequencer starts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a forwarded mutation checks that it waits for the present leader.
const LEADER_CHECK: Duration = Duration::from_millis(500);

/// The way to the leader. Cheap to clone.
#[derive(Clone)]
pub struct Router {
    env: Env,
    consensus: Consensus,
    writer: Writer,
    peers: Peers,
}

/// Where the leader is.
pub enum Leader {
    /// This node leads.
    Here,
    /// Another member leads.
    There(LeaderInfo),
    /// No member is known to accept commands.
    Unknown,
}

impl Router {
    /// Creates a router.
    pub fn new(env: &Env, consensus: &Consensus, writer: Writer, peers: Peers) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            writer,
            peers,
        }
    }

    /// The local sequencer.
    pub fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Whether this node leads and can accept commands.
    pub fn leads(&self) -> bool {
        self.consensus.leadership().borrow().is_some()
    }

    /// Where the next attempt should go.
    pub fn leader(&self) -> Leader {
        if self.leads() {
            return Leader::Here;
        }
        match self.consensus.leader() {
            // This node leads, but has not yet applied the entries of earlier terms.
            Some(leader) if leader.member == self.consensus.me().member => Leader::Unknown,
            Some(leader) => Leader::There(leader),
            None => Leader::Unknown,
        }
    }

    /// Runs a mutation if this node leads. `permit` is the memory permit of its arguments.
    pub async fn submit(
        &self,
        call: Mutation,
        permit: MemoryPermit,
        deadline: Mono,
    ) -> Result<Reply, Setback> {
        let done = self.writer.submit(Command::Mutate(call), permit, deadline);
        done.await.map_err(|refusal| match refusal {
            Refusal::Problem(problem) => Setback::Refused(problem),
            Refusal::Unknown => Setback::NoLeader(Outcome::Unknown),
            Refusal::NotLeading => Setback::NoLeader(Outcome::NotApplied),
        })
    }

    /// Resolves some time after another member has become the leader. A former leader that still
    /// works has responded by then.
    pub async fn replaced(&self, leader: &LeaderInfo) {
        let mut is_replaced = false;
        loop {
            self.env.sleep(LEADER_CHECK).await;
            if is_replaced {
                return;
            }
            is_replaced = (self.consensus.leader()).is_some_and(|now| now.member != leader.member);
        }
    }

    /// Forwards an idempotent admin call to the leader. Returns `None` if this node must handle the
    /// call itself: it leads, there is no leader, or the call was already forwarded.
    pub async fn admin_there<T: DeserializeOwned>(
        &self,
        path: &str,
        call: &Bytes,
        origin: &Origin,
        admin_above_peer: i32,
    ) -> Option<Result<T, Box<Problem>>> {
        let leader = match self.leader() {
            Leader::There(leader) if !origin.forwarded => leader,
            _ => return None,
        };
        let Some(at) = admin_address(&leader.address, admin_above_peer) else {
            return Some(Err(Box::new(unreached(&leader, &leader.address))));
        };
        let request = Outgoing::new(Method::POST, path, call.clone()).forwarded();
        Some(match self.peers.ask(&at, request, origin).await {
            Ok(response) => response,
            Err(NoAnswer::NotSent) => Err(Box::new(unreached(&leader, &at))),
            Err(NoAnswer::Broken) => Err(Box::new(unanswered(&leader, &at))),
        })
    }

    /// Runs a leader-only command on this node, without forwarding.
    ///
    /// # Errors
    /// The sequencer's rejections; `not-leader` if another node leads.
    pub async fn lead(&self, command: Command, deadline: Mono) -> Result<Reply, Box<Problem>> {
        loop {
            let done = self
                .writer
                .submit(command.clone(), MemoryPermit::default(), deadline);
            match done.await {
                Ok(reply) => return Ok(reply),
                Err(Refusal::Problem(problem)) => return Err(problem),
                Err(Refusal::Unknown) => return Err(Box::new(unknown())),
                Err(Refusal::NotLeading) => {}
            }
            // Just elected, and the sequencer does not know yet. The command had no effect.
            let leader = self.consensus.leader();
            let ours = leader.is_some_and(|leader| leader.member == self.consensus.me().member);
            let next = self.env.clock.mono() + POLL_INTERVAL;
            if !ours || next >= deadline {
                return Err(Box::new(self.who_leads()));
            }
            self.env.clock.sleep_until(next).await;
        }
    }

    fn who_leads(&self) -> Problem {
        let mut problem = *Setback::NoLeader(Outcome::NotApplied).for_sender();
        if let Some(leader) = self.consensus.leader() {
            if leader.member == self.consensus.me().member {
                // The leader has lost its quorum or is not ready yet.
                return no_quorum();
            }
            problem.detail = format!(
                "the leader is member {} at {}; send the request there",
                leader.member, leader.address
            );
        } else {
            problem.detail = "this node knows no leader; retry shortly. A new node must first be \
                bootstrapped or added to a group"
                .into();
        }
        problem.status = errors::NOT_LEADER_CONFLICT.status;
        problem
    }
}

/// The admin API address of the node with this peer address, assuming the same port offset as on
/// this node.
pub fn admin_address(peer: &str, above: i32) -> Option<String> {
    let (host, port) = peer.rsplit_once(':')?;
    let port = i32::from(port.parse::<u16>().ok()?).checked_add(above)?;
    let port = u16::try_from(port).ok().filter(|port| *port > 0)?;
    Some(format!("{host}:{port}"))
}

/// Uses the `not-leader` code, because the caller may be able to reach the leader directly.
fn unreached(leader: &LeaderInfo, at: &str) -> Problem {
    errors::NOT_LEADER
        .problem(format!(
            "this node cannot reach the admin API of the leader (member {}) at {at}; nothing was \
             applied",
            leader.member
        ))
        .retryable()
}

fn unanswered(leader: &LeaderInfo, at: &str) -> Problem {
    errors::TIMEOUT
        .titled("Outcome unknown")
        .problem(format!(
            "the request was forwarded to the leader (member {} at {at}), which did not respond; \
             the request is safe to retry",
            leader.member
        ))
        .unknown()
}

/// The error for a sequencer reply of the wrong kind.
pub fn unexpected_reply(than: &str, got: &Reply) -> Box<Problem> {
    let detail = format!("unexpected sequencer reply to {than}: {got:?}");
    Box::new(errors::INTERNAL.problem(detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_admin_api_is_on_the_same_host() {
        for (peer, above, expected) in [
            ("db-0.peers:7701", 1, Some("db-0.peers:7702")),
            ("[::1]:9001", -2, Some("[::1]:8999")),
            ("db", 1, None),
            ("db:65535", 1, None),
            ("db:1", -1, None),
        ] {
            assert_eq!(admin_address(peer, above).as_deref(), expected, "{peer}");
        }
    }
}
