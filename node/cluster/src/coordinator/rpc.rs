//! Requests between groups: postcard to the admin port, answered with JSON. All are idempotent.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{GroupId, admin, errors, partitions::GroupAddresses, wire};
use flower_engine::{
    partition::{Change, Command, restore},
    sequencer,
};
use flower_group::{
    group::Group,
    users::revocations::Revocation,
    write::{
        retry::{Patience, Retry, Setback},
        route::admin_address,
    },
};
use flower_runtime::{
    env::Mono,
    net::peers::{NoAnswer, Origin, Outgoing},
};
use futures::future::join_all;
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    coordinator::Coordinator,
    groups::unavailable,
    protocol::{
        Envelope, Message, PATH, Result, conflict,
        requests::{REVOCATIONS, RUN},
    },
};

/// How long one node may take before the next is tried.
const ATTEMPT: Duration = Duration::from_secs(5);
/// How long a silent member may delay a request that asks them all.
pub(super) const MEMBER_WAIT: Duration = Duration::from_secs(1);

/// Errors that another node, token or moment may not have.
const TRANSIENT: [&str; 5] = [
    admin::code::NOT_LEADER,
    wire::code::NO_QUORUM,
    wire::code::NOT_READY,
    wire::code::TIMEOUT,
    wire::code::UNAUTHENTICATED,
];

impl Coordinator {
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        group: GroupId,
        request: &Message<T>,
        deadline: Mono,
    ) -> Result<T> {
        let addresses = self.groups.addresses()?;
        self.ask_at(group, &addresses, request, deadline).await
    }

    /// Like [`Self::ask`], with addresses that need not be registered.
    pub(crate) async fn ask_at<T: DeserializeOwned>(
        &self,
        group: GroupId,
        addresses: &[GroupAddresses],
        request: &Message<T>,
        deadline: Mono,
    ) -> Result<T> {
        let envelope = self.envelope(group, request);
        let response = self.exchange(addresses, &envelope, deadline).await?;
        serde_json::from_value(response)
            .map_err(|why| unavailable(group, &format!("invalid response: {why}")))
    }

    /// The admin addresses of the other members of this group.
    pub(super) fn other_members(&self) -> Vec<String> {
        let consensus = &self.group.consensus;
        let members = consensus
            .reporter()
            .summary()
            .configuration
            .map(|c| c.members);
        let above = self.group.settings.admin_above_peer;
        (members.iter().flatten())
            .filter(|(member, _)| **member != consensus.me().member)
            .filter_map(|(_, peer)| admin_address(peer, above))
            .collect()
    }

    /// The responses of those other members of this group that give one.
    pub(crate) async fn ask_members<T: DeserializeOwned>(
        &self,
        request: &Message<T>,
        origin: &Origin,
    ) -> Vec<T> {
        let others = self.other_members().into_iter();
        let origin = &Origin {
            deadline: origin.deadline.min(self.group.now() + MEMBER_WAIT),
            ..origin.clone()
        };
        let ask = |address: String| async move {
            let response = self.ask_node(self.group.id(), &address, request, origin);
            response.await?.ok()
        };
        let responses = join_all(others.map(ask).collect::<Vec<_>>()).await;
        responses.into_iter().flatten().collect()
    }

    /// One attempt on one node; `None` if the request was not sent or the response is invalid.
    pub(super) async fn ask_node<T: DeserializeOwned>(
        &self,
        group: GroupId,
        address: &str,
        request: &Message<T>,
        origin: &Origin,
    ) -> Option<Result<T>> {
        let envelope = self.envelope(group, request);
        let response = self.post(address, &envelope.bytes, origin).await?;
        response
            .map(|json| serde_json::from_value(json).ok())
            .transpose()
    }

    pub(crate) async fn run_in(
        &self,
        group: GroupId,
        command: Command,
        deadline: Mono,
    ) -> Result<()> {
        self.ask(group, &RUN.of(Arc::new(command)), deadline).await
    }

    /// Brings a group to this one's feature level, before it gets records that may need it.
    pub(crate) async fn share_level(&self, group: GroupId, deadline: Mono) -> Result<()> {
        self.run_in(group, Command::raising(self.group.level()?), deadline)
            .await
    }

    /// A page of the revocations in `_`, from the row with the id `first`.
    pub async fn revocations(&self, first: &str, deadline: Mono) -> Result<Vec<Revocation>> {
        self.group.takes_part()?;
        let request = REVOCATIONS.of(first.to_owned());
        self.ask(self.root_group()?, &request, deadline).await
    }

    /// Sends a request to any node of a group, and retries until the deadline.
    async fn exchange(
        &self,
        addresses: &[GroupAddresses],
        envelope: &Envelope,
        deadline: Mono,
    ) -> Result<Value> {
        let (_, group) = envelope.recipient;
        let mut retry = Retry::new(deadline, Patience::None, false);
        let (mut token, mut cause) = (0, None);
        loop {
            let origin = self.origin(token, deadline.min(self.group.now() + ATTEMPT));
            let result = match group == self.group.id() {
                true => self.handlers.serve(self, envelope, &origin)?.await,
                false => Box::pin(self.send(group, addresses, &envelope.bytes, &origin)).await,
            };
            let problem = match result {
                Err(problem) if TRANSIENT.contains(&&*problem.code) => problem,
                result => return result,
            };
            let Ok(pause) = retry.after(Setback::Detour(problem.clone()), self.group.now()) else {
                // The deadline can cut the last attempt short; the one before says why it failed.
                let cause = cause.filter(|_| problem.code == wire::code::TIMEOUT);
                let mut failure = unavailable(group, &cause.unwrap_or(problem).detail);
                if envelope.number == RUN.number {
                    failure.outcome = wire::Outcome::Unknown;
                }
                return Err(failure);
            };
            // During a rotation, the other node may know only some of our tokens.
            token += usize::from(problem.code == wire::code::UNAUTHENTICATED);
            cause = Some(problem);
            self.group.env.sleep(pause).await;
        }
    }

    fn envelope<T>(&self, group: GroupId, request: &Message<T>) -> Envelope {
        Envelope::new((self.group.consensus.me().cluster(), group), request)
    }

    /// The context of this node's own request, with the admin token of this number.
    pub(super) fn origin(&self, token: usize, deadline: Mono) -> Origin {
        Origin {
            request_id: format!("group-{}", self.group.id()).into(),
            authorization: self.group.tokens.admin_header(token),
            forwarded: false,
            deadline,
        }
    }

    /// One attempt, on the first node that accepts a connection.
    async fn send(
        &self,
        group: GroupId,
        addresses: &[GroupAddresses],
        body: &Bytes,
        origin: &Origin,
    ) -> Result<Value> {
        for _ in 0..self.groups.contact(group, addresses)?.nodes {
            let contact = self.groups.contact(group, addresses)?;
            let response = self.post(&contact.address.admin, body, origin).await;
            if !matches!(response, Some(Ok(_))) {
                self.groups.avoid(&contact);
            }
            if let Some(response) = response {
                return response;
            }
        }
        Err(unavailable(group, "none of its nodes accepts connections"))
    }

    /// One attempt on one node; `None` if the request was not sent.
    async fn post(&self, address: &str, body: &Bytes, origin: &Origin) -> Option<Result<Value>> {
        let request = Outgoing::new(Method::POST, PATH, body.clone());
        match self.group.peers.ask(address, request, origin).await {
            Ok(response) => Some(response),
            Err(NoAnswer::NotSent) => None,
            Err(NoAnswer::Broken) => {
                let detail = format!("no valid response from {address}");
                Some(Err(Box::new(errors::TIMEOUT.problem(detail))))
            }
        }
    }

    /// Serves a request from another node.
    pub async fn serve_peer(&self, body: &Bytes, origin: &Origin) -> Result<Value> {
        let envelope = Envelope::parse(body)?;
        let response = self.handlers.serve(self, &envelope, origin)?;
        self.group.takes_part()?;
        if envelope.recipient != (self.group.consensus.me().cluster(), self.group.id()) {
            return Err(conflict(format!(
                "an address of group {} leads to a node of another group or cluster; check the \
                 addresses, and bootstrap every group with the same cluster id",
                envelope.recipient.1
            )));
        }
        response.await
    }

    /// Refuses another group's request until this group is registered. An empty group at the
    /// address of a lost one would otherwise make its partitions look deleted.
    pub fn check_registered(&self) -> Result<()> {
        if !self.groups.addresses()?.is_empty() {
            return Ok(());
        }
        let why = "the nodes at its addresses have not been registered with the cluster";
        let problem = errors::NOT_READY.problem(why);
        Err(Box::new(problem.retryable()))
    }

    /// Runs a command if this node leads.
    pub(crate) async fn run_here(&self, command: Arc<Command>, deadline: Mono) -> Result<()> {
        run(&self.group, command, deadline).await
    }
}

/// Runs a command if this node leads `group`.
pub(crate) async fn run(group: &Group, command: Arc<Command>, deadline: Mono) -> Result<()> {
    if let Command::Change(.., Change::Create { .. } | Change::Offer | Change::Receive(..))
    | Command::Restore(.., restore::Change::Begin(_) | restore::Change::Stage(..))
    | Command::Provision(..)
    | Command::StartCanary(..) = *command
        && let Some(full) = group.storage_full()
    {
        return Err(Box::new(full));
    }
    let work = sequencer::Command::Partitions(command);
    group.lead_gated(work, deadline).await.map(drop)
}
