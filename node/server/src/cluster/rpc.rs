//! Requests between groups: postcard to the admin port, answered with JSON. All are idempotent.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{
    ClusterId, GroupId, admin,
    partitions::{GroupAddresses, code},
    wire::{self, Problem, ReadClass},
};
use flower_engine::{
    internal::{ExpiryPosition, ExpiryRules, FilePosition},
    jobs::migration::MigrationSurvey,
    partition::{
        Change, Command, Partition,
        catalog::{List, Tenancy},
        restore,
    },
    sequencer,
};
use http::{HeaderValue, header::AUTHORIZATION};
use http_body_util::Full;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    Coordinator, RestoreAction, Result, admission::Claim, expiry, groups::unavailable, migrations,
    removal::RemovalState, validation::Validate,
};
use crate::{
    env::Mono,
    group::{Group, variables::Declarations},
    net::{forward::NoAnswer, problem::malformed},
    partition::write::route::Origin,
    users::revocations::{self, Revocation},
};

pub(crate) const PATH: &str = "/v1/admin/internal/1";

/// How long one node may take before the next is tried.
const ATTEMPT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(25);
/// Histories of restores in one response. Each can take 100 KB.
const HISTORY_PAGE: usize = 8;

/// Errors that another node, token or moment may not have.
const TRANSIENT: [&str; 5] = [
    admin::code::NOT_LEADER,
    wire::code::NO_QUORUM,
    wire::code::NOT_READY,
    wire::code::TIMEOUT,
    wire::code::UNAUTHENTICATED,
];

/// Only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum GroupRequest {
    /// The group's records of a partition.
    Inspect(Partition),
    /// The same, but without a quorum round trip if the node serves the partition.
    Locate(Partition),
    Status,
    /// A page of the partitions after this name.
    List(String),
    /// A command for the leader.
    Run(Arc<Command>),
    /// Like `List`, but the raw records, including tombstones.
    Tenancies(String),
    /// A dry run of a deployment in the group's partitions.
    Validate(Validate),
    /// The load of the partitions on all members of the group.
    GroupLoads,
    /// The load of the partitions on the receiving node.
    OwnLoads,
    /// A request for the leader about the restores of a partition.
    Restore(Partition, RestoreAction),
    /// The state that decides whether the group can be removed.
    Ties,
    /// A partition's bundle and error rate.
    Canary(Partition),
    /// Its calls and errors on the receiving node.
    OwnOutcomes(Partition),
    /// The partitions in which this queue has a due message.
    Due(String),
    /// The members of the group that lack values for these variables.
    GroupVariables(Declarations),
    /// The same for the receiving node.
    OwnVariables(Declarations),
    /// The partitions in which a deployment would leave rows unmigrated.
    SurveyMigrations(MigrationSurvey),
    /// The status of the group's copy of the migration history.
    MigrationHistory,
    /// Asks the leader to admit the next batch of a move into its group.
    Admit(Claim),
    /// The receiving node's volume.
    OwnVolume,
    /// A page of the restores of deleted partitions, after this name.
    Histories(String),
    /// A page of a partition's files, after this position.
    Files(Partition, Vec<u8>),
    /// Those of these objects that no row of the partition refers to.
    UnusedFiles(Partition, Vec<String>),
    /// A page of the revocations in `_`, from the row with this id.
    Revocations(String),
    /// A page of the count of the rows that these rules would let expire.
    CountExpired(ExpiryRules, ExpiryPosition),
    /// What tells the cluster from others with the same id, if the group has an id yet.
    FolderOwner,
    /// Like `Files`, with hashes and the data for an undo.
    FileInventory(Partition, FilePosition),
}

impl GroupRequest {
    /// Whether only a registered group may serve it to another node. Registration itself and a
    /// group's own followers send the others.
    fn needs_registration(&self) -> bool {
        match self {
            Self::Inspect(_)
            | Self::Locate(_)
            | Self::List(_)
            | Self::Validate(_)
            | Self::SurveyMigrations(_)
            | Self::Admit(_)
            | Self::Files(..)
            | Self::UnusedFiles(..)
            | Self::CountExpired(..)
            | Self::FolderOwner
            | Self::FileInventory(..)
            | Self::Revocations(_)
            | Self::Ties => true,
            Self::Status
            | Self::Tenancies(_)
            | Self::GroupLoads
            | Self::OwnLoads
            | Self::Restore(..)
            | Self::Canary(_)
            | Self::OwnOutcomes(_)
            | Self::GroupVariables(_)
            | Self::OwnVariables(_)
            | Self::MigrationHistory
            | Self::OwnVolume
            | Self::Histories(_)
            | Self::Due(_) => false,
            Self::Run(command) => matches!(
                **command,
                Command::Change(
                    ..,
                    Change::Offer | Change::Receive(..) | Change::Activate(_)
                )
            ),
        }
    }
}

/// The cluster and group that a request is meant for.
type Recipient = (Option<ClusterId>, GroupId);

impl Coordinator {
    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        group: GroupId,
        request: &GroupRequest,
        deadline: Mono,
    ) -> Result<T> {
        let addresses = self.groups.addresses()?;
        self.ask_at(group, &addresses, request, deadline).await
    }

    /// Like [`Self::ask`], with addresses that need not be registered.
    pub(super) async fn ask_at<T: DeserializeOwned>(
        &self,
        group: GroupId,
        addresses: &[GroupAddresses],
        request: &GroupRequest,
        deadline: Mono,
    ) -> Result<T> {
        let response = self.exchange(group, addresses, request, deadline).await?;
        serde_json::from_value(response)
            .map_err(|why| unavailable(group, &format!("invalid response: {why}")))
    }

    pub(super) async fn run_in(
        &self,
        group: GroupId,
        command: Command,
        deadline: Mono,
    ) -> Result<()> {
        self.ask(group, &GroupRequest::Run(Arc::new(command)), deadline)
            .await
    }

    /// A page of the revocations in `_`, from the row with the id `first`.
    pub(crate) async fn revocations(&self, first: &str, deadline: Mono) -> Result<Vec<Revocation>> {
        self.group.takes_part()?;
        let request = GroupRequest::Revocations(first.to_owned());
        self.ask(self.root_group()?, &request, deadline).await
    }

    /// Sends a request to any node of a group, and retries until the deadline.
    async fn exchange(
        &self,
        group: GroupId,
        addresses: &[GroupAddresses],
        request: &GroupRequest,
        deadline: Mono,
    ) -> Result<Value> {
        let body = self.encode(group, request);
        let mut token = 0;
        let mut cause = None;
        loop {
            let origin = self.origin(token, deadline.min(self.group.now() + ATTEMPT));
            let result = match group == self.group.id() {
                true => Box::pin(self.respond(request, &body, &origin)).await,
                false => Box::pin(self.send(group, addresses, &body, &origin)).await,
            };
            let problem = match result {
                Err(problem) if TRANSIENT.contains(&&*problem.code) => problem,
                result => return result,
            };
            if self.group.now() + PAUSE >= deadline {
                // The deadline can cut the last attempt short; the one before says why it failed.
                let cause = cause.filter(|_| problem.code == wire::code::TIMEOUT);
                let mut failure = unavailable(group, &cause.unwrap_or(problem).detail);
                if matches!(request, GroupRequest::Run(_)) {
                    failure.outcome = wire::Outcome::Unknown;
                }
                return Err(failure);
            }
            // During a rotation, the other node may know only some of our tokens.
            token += usize::from(problem.code == wire::code::UNAUTHENTICATED);
            cause = Some(problem);
            self.group.env.sleep(PAUSE).await;
        }
    }

    pub(super) fn encode(&self, group: GroupId, request: &GroupRequest) -> Bytes {
        let recipient: Recipient = (self.group.consensus.me().cluster(), group);
        let body = postcard::to_stdvec(&(recipient, request));
        body.unwrap_or_default().into()
    }

    /// The context of this node's own request, with the admin token of this number.
    pub(super) fn origin(&self, token: usize, deadline: Mono) -> Origin {
        Origin {
            request_id: format!("group-{}", self.group.id()),
            authorization: self.authorization(token),
            forwarded: false,
            deadline,
        }
    }

    fn authorization(&self, token: usize) -> Option<HeaderValue> {
        let token = self.groups.tokens.get()?.admin_token(token)?;
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
        value.set_sensitive(true);
        Some(value)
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
    pub(super) async fn post(
        &self,
        address: &str,
        body: &Bytes,
        origin: &Origin,
    ) -> Option<Result<Value>> {
        let mut request = http::Request::post(format!("http://{address}{PATH}"));
        if let Some(authorization) = &origin.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(body.clone())).unwrap_or_default();
        let silent = || {
            let detail = format!("no valid response from {address}");
            Box::new(Problem::new(504, wire::code::TIMEOUT, "Timeout", detail))
        };
        Some(
            match self.groups.forwarder.send(request, origin.deadline).await {
                Ok(response) if response.status.is_success() => {
                    serde_json::from_slice(&response.body).map_err(|_| silent())
                }
                Ok(response) => {
                    Err(serde_json::from_slice(&response.body).unwrap_or_else(|_| silent()))
                }
                Err(NoAnswer::Broken) => Err(silent()),
                Err(NoAnswer::NotSent) => return None,
            },
        )
    }

    /// Serves a request from another node.
    pub(crate) async fn serve_peer(&self, body: &Bytes, origin: &Origin) -> Result<Value> {
        let (recipient, request): (Recipient, GroupRequest) = postcard::from_bytes(body).map_err(|why| {
            let detail = format!("cannot decode a request from another group ({why}); run the same release in all groups");
            malformed(detail)
        })?;
        self.group.takes_part()?;
        if recipient != (self.group.consensus.me().cluster(), self.group.id()) {
            return Err(conflict(format!(
                "an address of group {} leads to a node of another group or cluster; check the \
                 addresses, and bootstrap every group with the same cluster id",
                recipient.1
            )));
        }
        if request.needs_registration() {
            self.check_registered()?;
        }
        self.respond(&request, body, origin).await
    }

    /// Refuses another group's request until this group is registered. An empty group at the
    /// address of a lost one would otherwise make its partitions look deleted.
    pub(crate) fn check_registered(&self) -> Result<()> {
        if !self.groups.addresses()?.is_empty() {
            return Ok(());
        }
        let why = "the nodes at its addresses have not been registered with the cluster";
        let problem = Problem::new(503, wire::code::NOT_READY, "Not ready", why);
        Err(Box::new(problem.retryable()))
    }

    async fn respond(
        &self,
        request: &GroupRequest,
        body: &Bytes,
        origin: &Origin,
    ) -> Result<Value> {
        let deadline = origin.deadline;
        let fresh = || self.group.reader.view(ReadClass::Fresh, deadline);
        let above = self.group.settings.admin_above_peer;
        let at_leader = || self.group.router.admin_there(PATH, body, origin, above);
        if let GroupRequest::Run(_) | GroupRequest::Admit(_) | GroupRequest::Restore(..) = request
            && let Some(response) = at_leader().await
        {
            return response;
        }
        Ok(match request {
            GroupRequest::Locate(partition) if self.serves(partition)? => {
                json!(self.inspect(&*self.group.consensus.view(), partition)?)
            }
            GroupRequest::Locate(partition) => json!(self.inspect(&*fresh().await?, partition)?),
            GroupRequest::Inspect(partition) => {
                json!(self.inspect_fully(&*fresh().await?, partition)?)
            }
            GroupRequest::Status => json!(self.group_status(&*fresh().await?)?),
            GroupRequest::List(after) => json!(self.list_page(&*fresh().await?, after)?),
            GroupRequest::Tenancies(after) => {
                let page = List::Tenancies.page::<Tenancy>(&*fresh().await?, after, 1_000);
                json!(self.group.stored(page)?)
            }
            GroupRequest::Validate(call) => {
                json!(self.validator.validate(call, deadline).await?)
            }
            GroupRequest::SurveyMigrations(survey) => {
                let findings = migrations::examine(&*fresh().await?, survey.clone());
                json!(self.group.stored(findings)?)
            }
            GroupRequest::MigrationHistory => {
                let status = migrations::HistoryStatus::read(&*fresh().await?);
                json!(self.group.stored(status)?)
            }
            GroupRequest::GroupLoads => json!(self.group_loads(origin).await),
            GroupRequest::Due(queue) => json!(self.own_due(queue).await?),
            GroupRequest::GroupVariables(declared) => {
                json!(self.group_shortages(declared, origin).await)
            }
            GroupRequest::OwnVariables(declared) => json!(self.own_shortage(declared).await),
            GroupRequest::OwnLoads => json!(self.own_loads()),
            GroupRequest::Ties => json!(self.group.stored(RemovalState::read(&*fresh().await?))?),
            GroupRequest::Canary(partition) => json!(self.canary(partition, origin).await?),
            GroupRequest::OwnOutcomes(partition) => {
                json!(self.group.workers.meters().outcomes(partition.name()))
            }
            GroupRequest::Run(command) => json!(self.run_requested(command, deadline).await?),
            GroupRequest::Admit(claim) => json!(self.admit(claim).await?),
            GroupRequest::Files(..)
            | GroupRequest::UnusedFiles(..)
            | GroupRequest::FileInventory(..)
            | GroupRequest::FolderOwner => self.respond_on_files(&*fresh().await?, request)?,
            GroupRequest::CountExpired(rules, position) => {
                json!(expiry::own_page(&self.group, rules, position, deadline).await?)
            }
            GroupRequest::Revocations(first) => {
                let page = revocations::page(&*fresh().await?, first);
                json!(self.group.stored(page)?)
            }
            GroupRequest::OwnVolume => json!(self.own_volume().await),
            GroupRequest::Histories(after) => {
                let page = restore::History::page(&*fresh().await?, after, HISTORY_PAGE);
                json!(self.group.stored(page)?)
            }
            GroupRequest::Restore(partition, action) => {
                json!(self.restorer.act(partition, action, deadline).await?)
            }
        })
    }

    async fn run_requested(&self, command: &Arc<Command>, deadline: Mono) -> Result<()> {
        if let Command::Change(partition, _, Change::Receive(..)) = &**command {
            self.admit_unclaimed(partition).await?;
        }
        self.run_here(command.clone(), deadline).await
    }

    /// Runs a command if this node leads.
    pub(super) async fn run_here(&self, command: Arc<Command>, deadline: Mono) -> Result<()> {
        run(&self.group, command, deadline).await
    }
}

/// Runs a command if this node leads `group`.
pub(super) async fn run(group: &Group, command: Arc<Command>, deadline: Mono) -> Result<()> {
    if let Command::Change(.., Change::Create { .. } | Change::Offer | Change::Receive(..))
    | Command::Restore(.., restore::Change::Begin(_) | restore::Change::Stage(..))
    | Command::CreateMigrated(..)
    | Command::Provision(..)
    | Command::Recreate(..)
    | Command::StartCanary(..) = *command
        && let Some(full) = group.storage_full()
    {
        return Err(Box::new(full));
    }
    let work = sequencer::Command::Partitions(command);
    group.lead_gated(work, deadline).await.map(drop)
}

pub(super) fn conflict(detail: String) -> Box<Problem> {
    Box::new(Problem::new(409, code::CONFLICT, "Conflict", detail))
}
