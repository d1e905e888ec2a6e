//! An attempt in another group: which node gets it, and whether another one should.

use std::sync::atomic::Ordering;

use flower_api::{
    GroupId, errors,
    partitions::code::MOVING,
    wire::{Problem, code},
};
use flower_group::write::retry::Setback;
use flower_runtime::net::{
    dial::BufferedResponse,
    names,
    peers::{NoAnswer, Origin, Outgoing},
    scoped::scoped,
};
use http::HeaderName;

use super::{Attempt, Attempts};
use crate::{
    groups::{Contact, unavailable},
    protocol::Result,
};

pub(super) type Sent = std::result::Result<BufferedResponse, NoAnswer>;

impl Attempts<'_> {
    pub(super) fn origin(&self) -> Origin {
        self.call
            .origin(&self.dispatcher.group.tokens, self.deadline)
    }

    /// The node to try. Requests that write find their way to the group's leader.
    pub(super) fn contact(&self, group: GroupId, writes: bool) -> Result<Contact> {
        let groups = &self.dispatcher.cluster.groups;
        groups.contact_for(group, &groups.addresses()?, writes)
    }

    /// Keeps the node that receives a request from passing it on to a third group.
    pub(super) fn proxied(&self, request: Outgoing) -> Outgoing {
        let cluster = self.dispatcher.group.consensus.me().cluster();
        request.with(
            names::PROXIED_BY,
            cluster.map(|id| id.0).unwrap_or_default(),
        )
    }

    pub(super) async fn send(&self, address: &str, request: Outgoing) -> Sent {
        let origin = self.origin();
        let sent = self.dispatcher.group.peers.send(address, request, &origin);
        scoped(self.call.trace_scope(), Box::pin(sent).as_mut()).await
    }

    /// Sends a request to the client API of another group.
    pub(super) async fn cross(
        &mut self,
        group: GroupId,
        request: Outgoing,
        writes: bool,
    ) -> Attempt<BufferedResponse> {
        let contact = self.contact(group, writes)?;
        let sent = self
            .send(&contact.address.client, self.proxied(request))
            .await;
        self.judge(&contact, sent, writes)
    }

    /// The response, unless the call should go elsewhere.
    pub(super) fn judge(
        &mut self,
        contact: &Contact,
        sent: Sent,
        writes: bool,
    ) -> Attempt<BufferedResponse> {
        let (groups, partition) = (&self.dispatcher.cluster.groups, self.call.partition);
        self.refused = match sent {
            Err(NoAnswer::NotSent) => self.refused + 1,
            _ => 0,
        };
        let silent = || unavailable(contact.group, "none of its nodes responds");
        let problem = match &sent {
            Ok(response) if response.status.as_u16() < 400 => None,
            Ok(response) => serde_json::from_slice(&response.body).ok(),
            Err(NoAnswer::Broken) if writes => Some(Box::new(silent().unknown())),
            Err(_) => Some(silent()),
        };
        // `_` never moves, so there `unknown-partition` is about a name in the request.
        let has_left = |problem: &Problem| {
            problem.code == MOVING
                || problem.code == code::UNKNOWN_PARTITION && !partition.is_root()
        };
        if let Some(problem) = problem.filter(|problem| problem.retryable || has_left(problem)) {
            groups.avoid(contact);
            // A partition may also have left a group before that went down.
            let is_down = [code::NO_QUORUM, code::NOT_READY].contains(&&*problem.code);
            if has_left(&problem) || is_down || self.refused >= contact.nodes {
                groups.set_route(partition, None);
            }
            if self.refused > contact.nodes {
                return Err(Setback::Refused(problem));
            }
            if has_left(&problem) || sent.is_err() || problem.code == code::NOT_READY {
                return Err(Setback::Detour(problem));
            }
        }
        let mut response = sent.map_err(|_| silent())?;
        if response.headers.remove(names::VIA_FOLLOWER).is_some() {
            groups.seek_leader(contact);
        }
        self.note_answer(contact.group);
        Ok(response)
    }

    pub(super) fn note_answer(&mut self, group: GroupId) {
        self.answered_by = Some(group);
        (self.dispatcher.cluster.groups.proxied).fetch_add(1, Ordering::Relaxed);
    }
}

/// The error in another node's response.
pub(super) fn problem_of(response: &BufferedResponse) -> Box<Problem> {
    serde_json::from_slice(&response.body).unwrap_or_else(|_| invalid(response))
}

/// The value of a header in another node's response.
pub(super) fn field<T: std::str::FromStr>(
    response: &BufferedResponse,
    name: HeaderName,
) -> Result<T> {
    let text = response
        .headers
        .get(name)
        .and_then(|value| value.to_str().ok());
    (text.and_then(|text| text.parse().ok())).ok_or_else(|| invalid(response))
}

pub(super) fn invalid(response: &BufferedResponse) -> Box<Problem> {
    let why = format!(
        "another node gave an invalid response with status {}; check the addresses of the groups",
        response.status.as_u16()
    );
    Box::new(errors::INTERNAL.problem(why).unknown())
}
