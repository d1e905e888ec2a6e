//! The one path of all calls, whether they come from a client, an action or the file store.
//!
//! ```text
//! Call ──► Dispatcher ──► this group's read and write paths
//!               └──► Peers ──► the leader, or another group
//! ```
//!
//! A call is repeated until its deadline under the same idempotency key, so it takes effect at most
//! once. It crosses groups at most once, and is forwarded to a leader at most once.

mod call;
mod leader;
mod mutation;
pub mod observe;
mod own;
mod passed;
mod query;
mod receipt;
mod remote;
pub mod rules;

use std::sync::Arc;

use flower_api::{GroupId, access::Caller, partitions::code, wire::Outcome};
use flower_engine::partition::{Partition, predecessor_ms};
use flower_group::{
    group::Group,
    users::outdated,
    write::retry::{Patience, Retry, Setback},
};
use flower_raft::Relay;
use flower_runtime::env::Mono;

use crate::{coordinator::Coordinator, protocol::Result};
use rules::{RuleCache, UserRequest};

pub use call::{Call, Guard, Proof, function_name, parse_arguments};
pub use mutation::{Mutated, Mutation, Returned};
pub use own::{OwnCalls, Persistence};
pub use passed::{Exchange, Passed};
pub use query::{Queried, Query};
pub use receipt::{Lookup, StoredReceipt, rfc3339};

type Attempt<T> = std::result::Result<T, Setback>;
type Denial = Option<Box<flower_api::wire::Problem>>;

/// Checks a call, finds its group and that group's leader, and runs it.
pub struct Dispatcher {
    pub(crate) group: Arc<Group>,
    cluster: Arc<Coordinator>,
    relay: Relay,
    rules: RuleCache,
}

/// How a call has ended.
pub struct Routed<T> {
    /// Its reply.
    pub result: Result<T>,
    /// The other group that has given it.
    pub group: Option<GroupId>,
}

impl<T> Routed<T> {
    fn here(result: Result<T>) -> Self {
        Self {
            result,
            group: None,
        }
    }
}

/// One kind of call.
trait Operation: Send {
    type Reply;

    /// Whether it can change anything.
    const WRITES: bool;

    /// One attempt in this group.
    fn here(
        &mut self,
        attempts: &mut Attempts<'_>,
    ) -> impl Future<Output = Attempt<Self::Reply>> + Send;

    /// One attempt in another group.
    fn there(
        &mut self,
        attempts: &mut Attempts<'_>,
        group: GroupId,
    ) -> impl Future<Output = Attempt<Self::Reply>> + Send;
}

/// A call in progress.
struct Attempts<'a> {
    dispatcher: &'a Dispatcher,
    call: &'a Call<'a>,
    retry: Retry,
    /// The end of the present attempt.
    deadline: Mono,
    has_limited_wait: bool,
    /// Nodes in a row that have refused the connection.
    refused: usize,
    /// The other group that has answered the present attempt.
    answered_by: Option<GroupId>,
}

impl Dispatcher {
    /// The dispatcher of a node.
    pub fn new(cluster: &Arc<Coordinator>) -> Arc<Self> {
        Arc::new(Self {
            group: cluster.group.clone(),
            cluster: cluster.clone(),
            relay: cluster.group.consensus.relay(),
            rules: RuleCache::default(),
        })
    }

    /// Whether a call runs in this group.
    pub fn is_local(&self, call: &Call<'_>) -> Result<bool> {
        self.group.takes_part()?;
        self.belongs_here(call)
    }

    /// The same on a node that takes no calls. An administrator may still salvage its data.
    pub fn belongs_here(&self, call: &Call<'_>) -> Result<bool> {
        let partition = call.partition;
        match self.cluster.serves(partition)? {
            true => Ok(true),
            false if call.is_proxied => Err(partition.moving()),
            // A follower has already routed it, and its handler checks ownership again.
            false => Ok(call.is_forwarded && !partition.is_root()),
        }
    }

    /// Keeps the tokens of a deleted partition out of the next one with its name, and returns when
    /// that was deleted. Only the partition's group knows, so this follows routing.
    pub fn check_reuse(
        &self,
        partition: &Partition,
        issued_ms: Option<u64>,
    ) -> Result<Option<u64>> {
        if partition.is_root() {
            return Ok(None);
        }
        let group = &self.group;
        let deleted_ms = group.stored(predecessor_ms(&*group.consensus.view(), partition))?;
        match issued_ms.is_some() && issued_ms <= deleted_ms {
            true => Err(outdated(&format!(
                "was issued for a partition '{partition}' that has been deleted"
            ))),
            false => Ok(deleted_ms),
        }
    }

    /// Why a call is denied before it is routed. Only anonymous ones are, so that nobody can list
    /// the tenants by trying names.
    pub fn early_denial(&self, call: &Call<'_>, wanted: &UserRequest<'_>) -> Result<Denial> {
        match call.hides_partitions() {
            true => self.denial(call.partition, &Caller::Anonymous, wanted),
            false => Ok(None),
        }
    }

    /// Runs a call. With a `denial`, nothing in the result depends on whether the partition exists,
    /// unless its group runs a version of the application that allows the call.
    async fn run<O: Operation>(
        &self,
        call: &Call<'_>,
        operation: &mut O,
        denial: Result<Denial>,
    ) -> Routed<O::Reply> {
        let denial = match denial {
            Ok(denial) => denial,
            Err(problem) => return Routed::here(Err(problem)),
        };
        let mut attempts = Attempts {
            dispatcher: self,
            call,
            retry: Retry::new(call.deadline, call.patience, O::WRITES),
            deadline: call.deadline,
            has_limited_wait: false,
            refused: 0,
            answered_by: None,
        };
        let result = loop {
            let setback = match attempts.next(operation, &denial).await {
                Ok(reply) => break Ok(reply),
                Err(setback) if call.is_forwarded => break Err(setback.for_sender()),
                Err(setback) => setback,
            };
            match attempts.retry.after(setback, self.group.now()) {
                Ok(pause) => self.group.env.sleep(pause).await,
                Err(problem) => break Err(problem),
            }
        };
        let group = attempts.answered_by;
        match (denial, &result) {
            (Some(denial), Err(problem))
                if problem.outcome != Outcome::Unknown
                    && (group.is_none() || problem.status == 401) =>
            {
                Routed::here(Err(denial))
            }
            _ => Routed { result, group },
        }
    }
}

impl Attempts<'_> {
    async fn next<O: Operation>(
        &mut self,
        operation: &mut O,
        denial: &Denial,
    ) -> Attempt<O::Reply> {
        let Self {
            dispatcher, call, ..
        } = *self;
        self.answered_by = None;
        if call.patience > Patience::None {
            self.deadline = dispatcher.group.now() + dispatcher.group.settings.deadline;
            self.has_limited_wait = false;
        }
        call.guard.map_or(Ok(()), Guard::check)?;
        if !dispatcher.is_local(call)?
            && let Some(reply) = Box::pin(self.elsewhere(operation)).await?
        {
            return Ok(reply);
        }
        match denial {
            Some(denial) => Err(denial.clone().into()),
            None => operation.here(self).await,
        }
    }

    /// `None` if this group serves the partition after all.
    async fn elsewhere<O: Operation>(&mut self, operation: &mut O) -> Attempt<Option<O::Reply>> {
        let (cluster, partition) = (&self.dispatcher.cluster, self.call.partition);
        match cluster.locate(partition, self.deadline).await {
            Ok(group) if group != cluster.group.id() => {
                operation.there(self, group).await.map(Some)
            }
            Ok(_) if cluster.serves(partition)? => Ok(None),
            Ok(_) => Err(Setback::Detour(partition.moving())),
            Err(problem) if problem.code == code::MOVING => Err(Setback::Detour(problem)),
            Err(problem) => Err(problem.into()),
        }
    }

    /// Fails a call whose token was issued for an earlier partition of the same name.
    fn check_token(&self) -> Result<()> {
        let Call {
            partition,
            issued_ms,
            ..
        } = *self.call;
        match issued_ms {
            Some(_) => self.dispatcher.check_reuse(partition, issued_ms).map(drop),
            None => Ok(()),
        }
    }
}
