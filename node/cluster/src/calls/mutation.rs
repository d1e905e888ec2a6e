//! Mutations, which the leader of the partition's group runs.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use flower_api::{
    GroupId, Revision,
    access::Caller,
    errors,
    wire::{Outcome, Problem, ReadClass},
};
use flower_engine::{
    partition::restore::Rollbacks,
    sequencer::{self, Reply},
    txn::receipt::{Ended, Fingerprint, IdempotencyKey, Scope},
};
use flower_group::{
    group::KeyLookup,
    write::{prepare::cancel, relay, retry::Setback, route::unexpected_reply},
};
use flower_raft::{LeaderInfo, Relayed};
use flower_runtime::net::{
    dial::BufferedResponse, names, peers::Outgoing, permit::MemoryPermit, problem::malformed,
    scoped::scoped,
};
use http::Method;

use super::{
    Attempt, Attempts, Call, Dispatcher, Operation, Routed, function_name, leader,
    remote::{field, problem_of},
    rules::UserRequest,
};
use crate::protocol::Result;

/// A mutation with its arguments and its key.
pub struct Mutation<'a> {
    name: &'a str,
    args: Arc<str>,
    key: IdempotencyKey,
    /// The call that it cancels.
    target: Option<cancel::Target>,
    fingerprint: Option<Fingerprint>,
    /// Whether a node has generated the key, so that no client can repeat it.
    pub is_minted: bool,
    /// For a job, the revision of its lease.
    pub leased_at: Option<u64>,
    /// The memory permit of its arguments.
    pub permit: MemoryPermit,
}

/// The outcome of a mutation, which has a receipt.
pub struct Mutated {
    /// The function's result.
    pub returned: Returned,
    /// The mutation's revision.
    pub revision: Revision,
    /// Whether an earlier call with the key has run.
    pub is_replayed: bool,
    /// When the receipt expires.
    pub until_ms: u64,
    /// The hash of the deployment that has run.
    pub deployment: Option<String>,
}

/// The result of a mutation.
pub enum Returned {
    /// This JSON.
    Result(Bytes),
    /// A result that was too large for the receipt.
    NotKept,
    /// A declared fault, or a cancellation.
    Fault(Box<Problem>),
}

impl<'a> Mutation<'a> {
    /// `args` is valid JSON.
    pub fn new(name: &'a str, args: &str, key: IdempotencyKey) -> Result<Self> {
        let target = (name == cancel::NAME).then(|| serde_json::from_str(args));
        Ok(Self {
            name: function_name(name)?,
            args: args.into(),
            key,
            target: (target.transpose())
                .map_err(|why| malformed(format!("invalid request body: {why}")))?,
            fingerprint: None,
            is_minted: false,
            leased_at: None,
            permit: MemoryPermit::default(),
        })
    }

    /// The function that the caller must be allowed to call, and its arguments.
    fn subject(&self) -> (&str, &str) {
        match &self.target {
            Some(target) => (&target.name, target.args.get()),
            None => (self.name, &self.args),
        }
    }

    /// Checks the call, and returns the sequencer's command.
    fn command(&mut self, attempts: &Attempts<'_>) -> Result<sequencer::Mutation> {
        let Attempts {
            dispatcher, call, ..
        } = *attempts;
        attempts.check_token()?;
        // Anonymous callers share one scope, so only unguessable keys keep their receipts apart.
        if call.caller == Caller::Anonymous
            && !call.is_action()
            && uuid::Uuid::try_parse(self.key.as_str().trim_matches('"')).is_err()
        {
            let why = "an anonymous caller's Idempotency-Key must be a random UUID";
            return Err(malformed(why));
        }
        let (name, args) = self.subject();
        if self.target.is_some()
            && let Some(denial) =
                dispatcher.denial(call.partition, &call.caller, &UserRequest::Function(name))?
        {
            return Err(denial);
        }
        let fingerprint = self
            .fingerprint
            .map_or_else(|| fingerprint(name, args), Ok)?;
        Ok(sequencer::Mutation {
            scope: scope(call),
            key: self.key.clone(),
            minted: self.is_minted,
            name: self.name.to_owned(),
            args: self.args.clone(),
            fingerprint: *self.fingerprint.insert(fingerprint),
            caller: call.caller.clone(),
        })
    }

    /// Refuses the mutation of a job that runs in the partition's previous group, if the partition
    /// has been restored since the job was claimed.
    async fn check_lease(&self, attempts: &Attempts<'_>, leased_at: u64) -> Result<()> {
        let (group, partition) = (&attempts.dispatcher.group, attempts.call.partition);
        let view = (group.reader).view_of(partition, ReadClass::Fresh, attempts.deadline);
        let view = partition.view(view.await?);
        if group.stored(Rollbacks::of(&*view))?.latest() > Some(Revision(leased_at)) {
            let detail = "the job's partition was restored while this attempt ran";
            return Err(errors::STALE_LEASE.problem(detail).into());
        }
        Ok(())
    }

    /// On a full disk, a retry still gets the first call's outcome, since a replay writes nothing.
    async fn is_replay(&self, attempts: &Attempts<'_>) -> Result<bool> {
        let (group, scope) = (&attempts.dispatcher.group, scope(attempts.call));
        Ok(!self.is_minted
            && group.receipt(&scope, &self.key, attempts.deadline).await? != KeyLookup::Nothing)
    }

    async fn on_leader(
        &self,
        attempts: &Attempts<'_>,
        leader: &LeaderInfo,
        command: &sequencer::Mutation,
    ) -> Attempt<Mutated> {
        let Attempts {
            dispatcher,
            call,
            deadline,
            ..
        } = *attempts;
        let attempt = async {
            let times = (dispatcher.group.now(), deadline);
            let relayed = pin!(relay::send(
                &dispatcher.relay,
                leader,
                command,
                &call.id,
                times
            ));
            match scoped(call.trace_scope(), relayed).await {
                Relayed::Response(reply) => Ok(Mutated::of(reply.map_err(leader::setback)?)?),
                Relayed::Lost => Err(Setback::NoLeader(Outcome::Unknown)),
                Relayed::Declined => {
                    let response = Box::pin(attempts.forward(leader, self.request(call)));
                    Ok(Mutated::decode(response.await?)?)
                }
            }
        };
        tokio::select! {
            biased;
            ended = attempt => ended,
            () = dispatcher.group.router.replaced(leader) => Err(Setback::NoLeader(Outcome::Unknown)),
        }
    }

    fn request(&self, call: &Call<'_>) -> Outgoing {
        let args = Bytes::copy_from_slice(self.args.as_bytes());
        (call.request(Method::POST, ("m", self.name), args))
            .with(names::IDEMPOTENCY_KEY, self.key.as_str())
            .with_any(names::KEY_MINTED, self.is_minted.then_some("true"))
            .with_any(names::LEASED_AT, self.leased_at)
    }
}

pub(super) fn scope(call: &Call<'_>) -> Scope {
    Scope {
        partition: call.partition.name().to_owned(),
        subject: call.subject.to_owned(),
    }
}

fn fingerprint(name: &str, args: &str) -> Result<Fingerprint> {
    Fingerprint::of(name, args).map_err(|e| match flower_engine::limits::too_deep(&e) {
        Some(why) => malformed(format!("the arguments are {why}")),
        None => malformed(format!("the arguments are not valid JSON: {e}")),
    })
}

impl Mutated {
    fn of(reply: Reply) -> Result<Self> {
        let Reply::Mutated {
            receipt,
            unkept,
            replayed,
            deployment,
        } = reply
        else {
            return Err(unexpected_reply("a mutation", &reply));
        };
        Ok(Self {
            returned: match (receipt.ended, unkept) {
                (Ended::Result(result), _) => Returned::Result(result.into()),
                (Ended::ResultNotKept, Some(result)) => Returned::Result(result),
                (Ended::ResultNotKept, None) => Returned::NotKept,
                (Ended::Fault(mut problem), _) => {
                    problem.revision = Some(receipt.revision);
                    Returned::Fault(problem)
                }
            },
            revision: receipt.revision,
            is_replayed: replayed,
            until_ms: receipt.until_ms,
            deployment,
        })
    }

    /// Only the response of a call that has a receipt says whether it was replayed.
    fn decode(response: BufferedResponse) -> Result<Self> {
        if !response.headers.contains_key(names::REPLAYED) {
            return Err(problem_of(&response));
        }
        let expires = response.header(names::RECEIPT_EXPIRES.as_str());
        let expires = expires.and_then(|text| text.parse::<jiff::Timestamp>().ok());
        Ok(Self {
            revision: Revision(field(&response, names::REVISION)?),
            is_replayed: field(&response, names::REPLAYED)?,
            until_ms: expires.map_or(u64::MAX, |at| at.as_millisecond() as u64),
            deployment: response
                .header(names::DEPLOYMENT.as_str())
                .map(str::to_owned),
            returned: match response.status.is_success() {
                true if response.headers.contains_key(names::RESULT) => Returned::NotKept,
                true => Returned::Result(response.body),
                false => Returned::Fault(problem_of(&response)),
            },
        })
    }
}

impl Operation for Mutation<'_> {
    type Reply = Mutated;

    const WRITES: bool = true;

    async fn here(&mut self, attempts: &mut Attempts<'_>) -> Attempt<Mutated> {
        let (group, call) = (&attempts.dispatcher.group, attempts.call);
        let command = self.command(attempts)?;
        if let Some(leased_at) = self.leased_at.filter(|_| call.is_proxied) {
            Box::pin(self.check_lease(attempts, leased_at)).await?;
        }
        if let Some(leader) = attempts.other_leader()? {
            return Box::pin(self.on_leader(attempts, &leader, &command)).await;
        }
        if let Some(full) = group.storage_full()
            && !Box::pin(self.is_replay(attempts)).await?
        {
            return Err(Box::new(full).into());
        }
        let submitted = pin!(
            group
                .router
                .submit(command, self.permit.clone(), attempts.deadline)
        );
        Ok(Mutated::of(
            scoped(call.log_scope("m", self.name), submitted).await?,
        )?)
    }

    async fn there(&mut self, attempts: &mut Attempts<'_>, group: GroupId) -> Attempt<Mutated> {
        let response = attempts.cross(group, self.request(attempts.call), true);
        Ok(Mutated::decode(response.await?)?)
    }
}

impl Dispatcher {
    /// Runs a mutation, or replays its receipt.
    pub fn mutate<'a>(
        &'a self,
        call: &'a Call<'a>,
        mutation: &'a mut Mutation<'_>,
    ) -> impl Future<Output = Routed<Mutated>> + Send {
        let denial = self.early_denial(call, &UserRequest::Function(mutation.subject().0));
        self.run(call, mutation, denial)
    }
}
