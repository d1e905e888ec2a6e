//! The queries and mutations that actions call.

use std::{sync::Arc, time::Duration};

use flower_api::{
    access::Caller,
    actions::DIFFERENT_ARGUMENTS,
    errors,
    wire::{Problem, code},
};
use flower_cluster::calls::{Lookup, Mutated, OwnCalls, Persistence, Returned};
use flower_engine::{fair::Account, js::action::Failed, partition::Partition};
use flower_group::write::retry::Patience;
use flower_runtime::net::{problem::malformed, turns::Turn};
use rand::RngExt;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::{
    actions::{Actions, Invocation},
    context::Context,
    journal::Earlier,
    principal::Principal,
};

/// How long a call is repeated after errors that may pass, such as an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const PERSISTENCE: Persistence = (Patience::Full, RETRY_TIMEOUT);
/// The number of times that a mutation runs under one key if it keeps ending in a declared fault.
const MAX_FAULTS: usize = 100;
/// The calls in progress from all of a node's actions to one partition. Further ones take turns.
pub(crate) const CONCURRENT_CALLS: usize = 256;
const RECEIPT_PAUSE: Duration = Duration::from_millis(20);

type Result<T> = std::result::Result<T, Box<Problem>>;

#[derive(Deserialize)]
pub(crate) struct Call {
    pub name: String,
    /// JSON.
    pub args: String,
    partition: Option<String>,
    pub key: Option<String>,
    #[serde(rename = "as")]
    principal: Principal,
}

impl Call {
    /// The idempotency key that every attempt of a job, or every call with this `key`, shares.
    pub fn lasting_key(&self, action: &Invocation) -> Option<String> {
        let job = action.job.as_ref().map(|job| &job.id);
        job.or(self.key.as_ref())?;
        let from = (action.partition.name(), &action.name, &action.subject, job);
        let mut identity = json!([
            from,
            self.partition.as_deref().unwrap_or(from.0),
            self.name,
            self.key
        ]);
        // The action's own caller is its subject.
        if let Principal::User(user) = &self.principal {
            identity = json!([identity, user.id]);
        }
        Some(hex::encode(&Sha256::digest(identity.to_string())[..16]))
    }

    fn partition(&self, context: &Context) -> Result<Partition> {
        let partition = match &self.partition {
            Some(name) if name != context.call.partition.name() => {
                context.check_grant()?;
                Partition::new(name).map_err(malformed)?
            }
            _ => context.call.partition.clone(),
        };
        let granted = self.principal.check(context, &partition);
        granted.map_err(|problem| self.principal.explain(problem))?;
        Ok(partition)
    }
}

pub(crate) async fn query(context: &Arc<Context>, call: Call) -> Result<String> {
    let sender = Sender::new(context, &call, &call.partition(context)?);
    let result = sender.query(&call).await;
    let result = result.map_err(|problem| call.principal.explain(problem));
    // The read has brought this node up to date.
    context.check_partition().and(result)
}

/// Runs a mutation, unless an earlier call with the same lasting key has. The outer error ends the
/// action.
///
/// A declared fault has a receipt but writes nothing, so a later attempt runs the mutation again
/// under the next key in a sequence.
pub(crate) async fn mutation(
    context: &Arc<Context>,
    call: Call,
) -> std::result::Result<Result<String>, Failed> {
    let partition = match call.partition(context) {
        Ok(partition) => partition,
        Err(problem) => return Ok(Err(problem)),
    };
    let sender = Sender::new(context, &call, &partition);
    let Some(key) = call.lasting_key(&context.call) else {
        let mutated = sender.mutate(&call, &context.actions.new_key()).await;
        let result = mutated.and_then(|mutated| result_of(mutated.returned));
        return Ok(result.map_err(|problem| call.principal.explain(problem)));
    };
    let job = context.call.job.as_ref();
    let group = &context.actions.node.group;
    let now_ms = group.agreed_time.clock.wall_ms();
    // While a receipt is sure to exist, it knows more, such as a restore of another partition.
    let recent_ms = now_ms.saturating_sub(group.settings.retention_ms / 2);
    let earlier = job.and_then(|job| job.mutations.find(&key, &call.args, recent_ms));
    let result = match earlier {
        None => run_once(&sender, &key, &call).await?,
        Some(Earlier::Returned(result)) => return Ok(Ok(result)),
        Some(Earlier::HadOtherArguments) => return Err(mismatch(context, &call, &[])),
        Some(Earlier::LostResult) => Err(result_not_kept()),
    };
    let has_run = (result.as_ref().err()).is_none_or(|problem| *problem == result_not_kept());
    if let Some(job) = job.filter(|_| has_run) {
        (job.mutations).add(key, &call.args, result.as_deref().ok(), now_ms);
    }
    Ok(result.map_err(|problem| call.principal.explain(problem)))
}

/// Runs a mutation under the first number of its lasting key that has not ended in a fault.
async fn run_once(
    sender: &Sender<'_>,
    key: &str,
    call: &Call,
) -> std::result::Result<Result<String>, Failed> {
    let (context, partition) = (sender.context, &sender.calls.partition);
    let group = &context.actions.node.group;
    let (mut faults, deadline) = (0, group.now() + RETRY_TIMEOUT);
    loop {
        faults = match context.key_number(partition, key, faults) {
            Ok(number) => number,
            Err(problem) => return Ok(Err(problem)),
        };
        let key = format!("{key}.{faults}");
        let (result, is_old) = match sender.mutate(call, &key).await {
            Err(reused) if reused.code == code::KEY_REUSED => {
                let result = match sender.outcome(&key).await {
                    Ok(Some(result)) => result,
                    Ok(None) if group.now() < deadline => {
                        group.env.sleep(RECEIPT_PAUSE).await;
                        continue;
                    }
                    Ok(None) => return Ok(Err(lost())),
                    Err(problem) => return Ok(Err(problem)),
                };
                if !is_fault(&result) {
                    let fields = reused.data.map(|mut data| data["fields"].take());
                    let fields = fields.and_then(|fields| serde_json::from_value(fields).ok());
                    return Err(mismatch(context, call, &fields.unwrap_or_else(Vec::new)));
                }
                (result, true)
            }
            Err(stale) if stale.code == code::STALE_LEASE => {
                context.confirm_lease().await?;
                return Ok(Err(stale));
            }
            Err(problem) => return Ok(Err(problem)),
            Ok(mutated) => (result_of(mutated.returned), mutated.is_replayed),
        };
        faults += 1;
        if !(is_old && is_fault(&result) && faults < MAX_FAULTS) {
            return Ok(result);
        }
    }
}

fn is_fault(result: &Result<String>) -> bool {
    result
        .as_ref()
        .is_err_and(|problem| problem.code.starts_with("fault:"))
}

/// The failure of a call whose key an earlier one with other arguments has. Arguments can hold
/// secrets, so it names only the fields.
fn mismatch(context: &Context, call: &Call, fields: &[String]) -> Failed {
    context.actions.retry_mismatches.inc();
    let fields = match fields.is_empty() {
        true => String::new(),
        false => format!(" ({})", fields.join(", ")),
    };
    let (earlier, advice) = match context.call.job {
        Some(_) => (
            "an earlier attempt",
            "Compute them in ctx.step(), or give the call another key",
        ),
        None => (
            "an earlier call with this key",
            "Give each distinct call its own key",
        ),
    };
    let what = format!(
        "it called {} with different arguments{fields} than {earlier}, so this call was not applied",
        call.name
    );
    context.failure(DIFFERENT_ARGUMENTS, &format!("{what}. {advice}"))
}

fn result_not_kept() -> Box<Problem> {
    let detail = "the mutation ran in an earlier attempt, and its result was too large to keep; return less from it";
    Box::new(errors::TOO_LARGE.titled("Result not kept").problem(detail))
}

impl Actions {
    pub(crate) fn new_key(&self) -> String {
        let now_ms = self.node.group.agreed_time.clock.wall_ms();
        let key = uuid::Builder::from_unix_timestamp_millis(now_ms, &self.random.lock().random());
        key.into_uuid().to_string()
    }
}

/// The JSON that a mutation has returned.
pub(crate) fn result_of(returned: Returned) -> Result<String> {
    match returned {
        Returned::Result(json) => String::from_utf8(json.into()).map_err(|_| lost()),
        Returned::NotKept => Err(result_not_kept()),
        Returned::Fault(fault) => Err(fault),
    }
}

/// Makes an action's calls in one partition, as one principal.
struct Sender<'a> {
    context: &'a Context,
    calls: OwnCalls,
}

impl<'a> Sender<'a> {
    fn new(context: &'a Arc<Context>, call: &Call, partition: &Partition) -> Self {
        let has_token = call.principal.token_claims(context).is_some();
        let calls = OwnCalls {
            caller: call.principal.caller(context).unwrap_or(Caller::Action),
            issued_ms: context.issued_ms().filter(|_| has_token),
            ..context.calls_in(partition)
        };
        Self { context, calls }
    }

    async fn turn(&self) -> Turn {
        let Context { actions, call, .. } = self.context;
        let account = Account::new(call.partition.name(), &call.caller);
        actions
            .call_turns
            .take(self.calls.partition.name(), account)
            .await
    }

    async fn query(&self, call: &Call) -> Result<String> {
        let _turn = self.turn().await;
        let queried = self
            .calls
            .query(&call.name, &call.args, PERSISTENCE)
            .await?;
        result_of(Returned::Result(queried.result.unwrap_or_default()))
    }

    async fn mutate(&self, call: &Call, key: &str) -> Result<Mutated> {
        let _turn = self.turn().await;
        let leased_at = self.context.leased_at(&self.calls.partition);
        (self
            .calls
            .mutate((&call.name, key), &call.args, leased_at, PERSISTENCE))
        .await
    }

    /// The stored outcome of a mutation; `None` if it is still running, or has ended without one.
    async fn outcome(&self, key: &str) -> Result<Option<Result<String>>> {
        let _turn = self.turn().await;
        let receipt = match self.calls.receipt(key, PERSISTENCE).await {
            Ok(Lookup::Stored(receipt)) => receipt,
            Err(problem) if problem.code != code::UNKNOWN_RECEIPT => return Err(problem),
            _ => return Ok(None),
        };
        Ok(Some(match (receipt.problem, receipt.result) {
            (Some(fault), _) => Err(fault),
            _ if !receipt.result_kept => Err(result_not_kept()),
            (_, result) => Ok(result.map_or("null".into(), |json| json.get().to_owned())),
        }))
    }
}

fn lost() -> Box<Problem> {
    Box::new(flower_group::write::unknown())
}
