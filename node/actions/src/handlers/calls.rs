//! The queries and mutations that actions call. They take the path of a client's request, so they
//! reach any group and its leader.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use flower_api::{
    access::Caller,
    actions::DIFFERENT_ARGUMENTS,
    errors,
    wire::{Outcome, Problem, code, header},
};
use flower_engine::{LogScope, fair::Account, js::action::Failed, partition::Partition};
use flower_group::write::retry::Retry;
use flower_runtime::net::{otlp, problem::malformed};
use http::Method;
use rand::RngExt;
use serde::Deserialize;
use serde_json::{json, value::RawValue};
use sha2::{Digest, Sha256};

use crate::{
    actions::{Actions, ISSUED_MS, Invocation, LEASED_AT},
    context::Context,
    journal::Earlier,
    principal::Principal,
};

/// How long a call is repeated after errors that may pass, such as an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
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

pub(crate) async fn query(context: &Context, call: Call) -> Result<String> {
    let path = format!("/v1/p/{}/q/{}", call.partition(context)?, call.name);
    let (sender, headers) = (Sender::of(context, &call), [(header::READ, "fresh")]);
    let result = sender.send(&path, &headers, Some(call.args.into())).await;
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
    context: &Context,
    call: Call,
) -> std::result::Result<Result<String>, Failed> {
    let sender = Sender::of(context, &call);
    let partition = match call.partition(context) {
        Ok(partition) => partition,
        Err(problem) => return Ok(Err(problem)),
    };
    let Some(key) = call.lasting_key(&context.call) else {
        let key = context.actions.new_key();
        let result = sender
            .mutate(&partition, (&call.name, &key), call.args)
            .await;
        return Ok(result.map_err(|problem| call.principal.explain(problem)));
    };
    let job = context.call.job.as_ref();
    let group = &context.actions.node.group;
    let now_ms = group.agreed_time.clock.wall_ms();
    // While a receipt is sure to exist, it knows more, such as a restore of another partition.
    let recent_ms = now_ms.saturating_sub(group.settings.retention_ms / 2);
    let earlier = job.and_then(|job| job.mutations.find(&key, &call.args, recent_ms));
    let result = match earlier {
        None => run_once(context, (&partition, &key), &call).await?,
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
    context: &Context,
    (partition, key): (&Partition, &str),
    call: &Call,
) -> std::result::Result<Result<String>, Failed> {
    let (sender, group) = (Sender::of(context, call), &context.actions.node.group);
    let (mut faults, deadline) = (0, group.now() + RETRY_TIMEOUT);
    loop {
        faults = match context.key_number(partition, key, faults) {
            Ok(number) => number,
            Err(problem) => return Ok(Err(problem)),
        };
        let key = format!("{key}.{faults}");
        let sent = sender.mutate(partition, (&call.name, &key), call.args.clone());
        let (result, is_old) = match sent.await {
            Err(reused) if reused.code == code::KEY_REUSED => {
                let result = match sender.outcome(partition, &key).await {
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
            result => (result, sender.replayed.load(Ordering::Relaxed)),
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

    /// Sends the node's own calls.
    pub(crate) fn sender(&self) -> Sender<'_> {
        Sender {
            actions: self,
            context: None,
            caller: None,
            issued_ms: None,
            replayed: AtomicBool::new(false),
        }
    }
}

/// Sends one call at a time.
pub(crate) struct Sender<'a> {
    actions: &'a Actions,
    /// The action on whose behalf it sends.
    context: Option<&'a Context>,
    /// The end user whom it calls functions as.
    caller: Option<Caller>,
    /// The issue time of that user's token.
    issued_ms: Option<u64>,
    /// Whether the last response came from a receipt.
    replayed: AtomicBool,
}

impl<'a> Sender<'a> {
    fn of(context: &'a Context, call: &Call) -> Self {
        let has_token = call.principal.token_claims(context).is_some();
        Self {
            context: Some(context),
            issued_ms: context.issued_ms().filter(|_| has_token),
            caller: call.principal.caller(context),
            ..context.actions.sender()
        }
    }

    pub async fn mutate(
        &self,
        partition: &Partition,
        (name, key): (&str, &str),
        args: String,
    ) -> Result<String> {
        let path = format!("/v1/p/{partition}/m/{name}");
        let leased_at = self
            .context
            .and_then(|context| context.leased_at(partition));
        let leased_at = leased_at.map(|revision| revision.to_string());
        let mut headers = vec![(header::IDEMPOTENCY_KEY, key)];
        headers.extend(leased_at.as_deref().map(|revision| (LEASED_AT, revision)));
        self.send(&path, &headers, Some(args.into())).await
    }

    /// The stored outcome of a mutation; `None` if it is still running, or has ended without one.
    async fn outcome(&self, partition: &Partition, key: &str) -> Result<Option<Result<String>>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Receipt {
            result: Option<Box<RawValue>>,
            result_kept: Option<bool>,
            problem: Option<Box<Problem>>,
        }
        let path = format!("/v1/p/{partition}/receipts/{key}");
        let receipt = match self.send(&path, &[], None).await {
            Err(problem) if problem.code == code::UNKNOWN_RECEIPT => return Ok(None),
            receipt => receipt?,
        };
        let receipt: Receipt = serde_json::from_str(&receipt).map_err(|_| lost())?;
        Ok(match (receipt.problem, receipt.result_kept) {
            (Some(fault), _) => Some(Err(fault)),
            (None, None) => None,
            (None, Some(false)) => Some(Err(result_not_kept())),
            (None, Some(true)) => Some(Ok(receipt
                .result
                .map_or("null".into(), |json| json.get().to_owned()))),
        })
    }

    /// Repeats a request until it has a definite outcome, or the timeout has passed.
    async fn send(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Bytes>,
    ) -> Result<String> {
        let group = &self.actions.node.group;
        let scope = self.context.map(|context| &context.call.scope);
        // The node's own calls renew leases, and must not wait for those of the jobs.
        let _turn = match self.context {
            Some(Context { call, .. }) => {
                let account = Account::new(call.partition.name(), &call.caller);
                let partition = path.split('/').nth(3).unwrap_or_default();
                Some(self.actions.call_turns.take(partition, account).await)
            }
            None => None,
        };
        let writes = (headers.iter()).any(|(name, _)| *name == header::IDEMPOTENCY_KEY);
        let mut retry = Retry::until(group.now() + RETRY_TIMEOUT, writes);
        loop {
            let is_same = self.context.map_or(Ok(()), Context::check_partition);
            is_same.map_err(|problem| retry.end(problem))?;
            let method = if body.is_some() {
                Method::POST
            } else {
                Method::GET
            };
            let mut request = http::Request::builder().method(method).uri(path);
            let id = scope
                .and_then(LogScope::request_id)
                .map(|id| (header::REQUEST_ID, id));
            for (name, value) in headers.iter().copied().chain(id) {
                request = request.header(name, value);
            }
            let state = scope.and_then(LogScope::trace_state);
            for (name, value) in otlp::headers(scope.and_then(LogScope::trace), state) {
                request = request.header(name, value);
            }
            if let Some(issued_ms) = self.issued_ms {
                request = request.header(ISSUED_MS, issued_ms);
            }
            // Receipts are the action's own.
            if let Some(caller) = self.caller.clone().filter(|_| body.is_some()) {
                request = request.extension(caller);
            }
            let request = request.body(Body::from(body.clone().unwrap_or_default()));
            let request = request.map_err(|why| malformed(why.to_string()))?;
            let problem = match self.attempt(request).await {
                Ok(result) => return result.ok_or_else(result_not_kept),
                Err(problem) => problem,
            };
            let may_pass = is_transient(&problem);
            let pause = retry.after(problem, may_pass, group.now())?;
            group.env.sleep(pause).await;
        }
    }

    /// `None` stands for a result that its receipt has not kept.
    async fn attempt(&self, request: http::Request<Body>) -> Result<Option<String>> {
        let (head, body) = self.actions.gateway.call(request).await.into_parts();
        let replayed = head.headers.get(header::REPLAYED);
        self.replayed.store(
            replayed.is_some_and(|value| value == "true"),
            Ordering::Relaxed,
        );
        let body = axum::body::to_bytes(body, usize::MAX)
            .await
            .map_err(|_| lost())?;
        match head.status.is_success() {
            true if head.headers.contains_key(header::RESULT) => Ok(None),
            true => String::from_utf8(body.into()).map(Some).map_err(|_| lost()),
            false => Err(serde_json::from_slice(&body).unwrap_or_else(|_| lost())),
        }
    }
}

fn lost() -> Box<Problem> {
    Box::new(flower_group::write::unknown())
}

fn is_transient(problem: &Problem) -> bool {
    problem.retryable || problem.outcome == Outcome::Unknown && problem.status >= 500
}
