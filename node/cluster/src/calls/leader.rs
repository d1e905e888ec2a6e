//! An attempt on this group's leader, from a follower.

use flower_api::{
    admin,
    wire::{Outcome, Problem},
};
use flower_group::write::{
    retry::{Patience, Setback},
    route::Leader,
};
use flower_raft::LeaderInfo;
use flower_runtime::net::{
    dial::BufferedResponse,
    peers::{NoAnswer, Outgoing},
};

use super::{Attempt, Attempts};

impl Attempts<'_> {
    /// The member to forward the call to; `None` if this node leads.
    pub(super) fn other_leader(&mut self) -> Attempt<Option<LeaderInfo>> {
        let group = &self.dispatcher.group;
        if !std::mem::replace(&mut self.has_limited_wait, true) {
            self.deadline = group.consensus.health().limit_wait(self.deadline);
            if self.call.patience == Patience::None {
                self.retry.end_by(self.deadline);
            }
        }
        match group.router.leader() {
            Leader::Here => Ok(None),
            Leader::There(leader) if !self.call.is_forwarded => Ok(Some(leader)),
            _ => Err(Setback::NoLeader(Outcome::NotApplied)),
        }
    }

    /// Sends a request to the leader's client API.
    pub(super) async fn forward(
        &self,
        leader: &LeaderInfo,
        request: Outgoing,
    ) -> Attempt<BufferedResponse> {
        let response = match self.send(&leader.client_address, request.forwarded()).await {
            Ok(response) => response,
            Err(NoAnswer::NotSent) => return Err(Setback::NoLeader(Outcome::NotApplied)),
            Err(NoAnswer::Broken) => return Err(Setback::NoLeader(Outcome::Unknown)),
        };
        match response.status.is_server_error() {
            true => Err(setback(super::remote::problem_of(&response))),
            false => Ok(response),
        }
    }
}

/// Classifies an error from the leader, for the decision to retry.
pub(super) fn setback(problem: Box<Problem>) -> Setback {
    let is_lost = problem.status >= 500 && problem.outcome == Outcome::Unknown;
    match is_lost || problem.code == admin::code::NOT_LEADER {
        true => Setback::NoLeader(problem.outcome),
        false => Setback::Refused(problem),
    }
}
