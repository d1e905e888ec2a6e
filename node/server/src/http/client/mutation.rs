//! The HTTP routes for mutations and their receipts.

use std::{pin::pin, sync::Arc};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    Revision,
    access::Caller,
    errors,
    wire::{Problem, ReadClass, header},
};
use flower_engine::{
    partition::restore::Rollbacks,
    sequencer::{Mutation, Reply},
    txn::receipt::{Ended, Fingerprint, IdempotencyKey, Receipt, Scope},
};
use flower_group::{
    group::KeyLookup,
    metrics::CallKind,
    write::{
        prepare::cancel,
        route::{Routed, unexpected_reply},
    },
};
use flower_runtime::net::{dial, scoped::scoped};
use futures::FutureExt;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use serde_json::value::RawValue;

use super::{
    args,
    calls::{Call, HandlerResult, json, passed_on, serve},
    denial::no_receipts,
};
use crate::http::{
    access::rules::UserRequest,
    client::ClientPort,
    forward::proxy,
    wire::{
        body, names,
        problem::{malformed, respond, set, set_text, set_unique},
    },
};

pub(crate) fn mutation(
    State(port): State<Arc<ClientPort>>,
    mut request: Request,
) -> impl Future<Output = Response> {
    let headers = request.headers_mut();
    if !headers.contains_key(names::IDEMPOTENCY_KEY) {
        set(headers, names::IDEMPOTENCY_KEY, port.context.mint_id());
        set(headers, names::KEY_MINTED, true);
    }
    let key = headers.get(names::IDEMPOTENCY_KEY).cloned();
    serve(port, Some(CallKind::Mutation), request, run_mutation).map(|mut response| {
        // A retry needs the key, whatever the outcome.
        if let Some(key) = key {
            set_unique(response.headers_mut(), names::IDEMPOTENCY_KEY, key);
        }
        response
    })
}

async fn run_mutation(call: Call, body: Body) -> HandlerResult {
    let name = call.function()?;
    let key = call.header(&names::IDEMPOTENCY_KEY)?.unwrap_or_default();
    let key: IdempotencyKey = key.parse()?;
    let caller = call.identity.caller();
    // Anonymous callers share one scope, so only unguessable keys keep their receipts apart.
    if caller == Caller::Anonymous
        && !call.identity.is_action()
        && uuid::Uuid::try_parse(key.as_str().trim_matches('"')).is_err()
    {
        return Err(malformed(
            "an anonymous caller's Idempotency-Key must be a random UUID",
        ));
    }
    let (args, permit) = args::read(&call, body).await?;
    let fingerprint = fingerprint(&call, &name, &args)?;
    let node = call.node()?;
    if call.identity.is_action() && call.parts.headers.contains_key(proxy::PROXIED_BY) {
        Box::pin(check_lease(&call)).await?;
    }
    let scope = Scope {
        partition: call.partition.name().to_owned(),
        subject: call.identity.subject().to_owned(),
    };
    let minted = call.parts.headers.contains_key(names::KEY_MINTED);
    if node.group.router.leads()
        && let Some(full) = node.group.storage_full()
    {
        // A retry still gets the first call's outcome, since replaying writes nothing.
        let deadline = call.deadline;
        if minted || node.group.receipt(&scope, &key, deadline).await? == KeyLookup::Nothing {
            return Err(Box::new(full));
        }
    }
    let wanted = Mutation {
        scope,
        key,
        minted,
        name,
        args: Arc::from(args),
        fingerprint,
        caller,
    };
    let mut origin = call.unsigned_origin();
    origin.deadline = node.group.consensus.health().limit_wait(origin.deadline);
    let sign = || call.signed_credentials();
    let routed = pin!(
        node.group
            .router
            .mutate_with(wanted, &permit, &origin, &sign)
    );
    let mut response = match scoped(call.log_scope(), routed).await? {
        Routed::There(result) => match refusal(&result) {
            Some(problem) => Err(problem),
            None => Ok(passed_on(result)),
        },
        Routed::Here(reply) => mutated(*reply, &call.id),
    }?;
    if !node.group.router.leads() {
        proxy::mark_via_follower(&call.parts.headers, &mut response);
    }
    Ok(response)
}

/// Refuses the mutation of a job that runs in the partition's previous group, if the partition has
/// been restored since the job was claimed.
async fn check_lease(call: &Call) -> Result<(), Box<Problem>> {
    let Some(Ok(leased_at)) = call.header(&names::LEASED_AT)?.map(str::parse) else {
        return Ok(());
    };
    let (node, partition) = (call.node()?, &call.partition);
    let group = &node.group;
    let view = (group.reader).view_of(partition, ReadClass::Fresh, call.deadline);
    let view = partition.view(view.await?);
    if group.stored(Rollbacks::of(&*view))?.latest() > Some(Revision(leased_at)) {
        let detail = "the job's partition was restored while this attempt ran";
        return Err(errors::STALE_LEASE.problem(detail).into());
    }
    Ok(())
}

/// A cancellation has the fingerprint of its target, which the caller must be allowed to call.
fn fingerprint(call: &Call, name: &str, args: &str) -> Result<Fingerprint, Box<Problem>> {
    let fingerprint = if name == cancel::NAME {
        let target: cancel::Target = body::json(args.as_bytes())?;
        if let Some(denial) = call.denial(&UserRequest::Function(&target.name))? {
            return Err(denial);
        }
        Fingerprint::of(&target.name, target.args.get())
    } else {
        Fingerprint::of(name, args)
    };
    fingerprint.map_err(|e| match flower_engine::limits::too_deep(&e) {
        Some(why) => malformed(format!("the arguments are {why}")),
        None => malformed(format!("the arguments are not valid JSON: {e}")),
    })
}

/// The leader's error, if any. A declared fault is not one: it is an outcome with its own headers.
fn refusal(response: &dial::BufferedResponse) -> Option<Box<Problem>> {
    if response.status.is_success() {
        return None;
    }
    let problem = serde_json::from_slice::<Problem>(&response.body).ok()?;
    (!problem.code.starts_with("fault:")).then(|| Box::new(problem))
}

fn mutated(reply: Reply, id: &str) -> HandlerResult {
    let Reply::Mutated {
        receipt,
        unkept,
        replayed,
        deployment,
    } = reply
    else {
        return Err(unexpected_reply("a mutation", &reply));
    };
    let mut response = match (receipt.ended, unkept) {
        (Ended::Result(result), _) => json(StatusCode::OK, result),
        (Ended::ResultNotKept, Some(result)) => json(StatusCode::OK, result),
        (Ended::ResultNotKept, None) => {
            let mut response = json(StatusCode::OK, "null".to_owned());
            set(response.headers_mut(), header::RESULT, header::NOT_KEPT);
            response
        }
        (Ended::Fault(mut problem), _) => {
            problem.revision = Some(receipt.revision);
            respond(*problem, id)
        }
    };
    let headers = response.headers_mut();
    set_unique(headers, names::REQUEST_ID, id);
    set_unique(headers, names::REVISION, receipt.revision.0);
    let replayed = HeaderValue::from_static(if replayed { "true" } else { "false" });
    headers.insert(names::REPLAYED, replayed);
    set_unique(headers, names::RECEIPT_EXPIRES, rfc3339(receipt.until_ms));
    if let Some(deployment) = deployment {
        set_text(headers, names::DEPLOYMENT, &deployment);
    }
    Ok(response)
}

pub(crate) async fn receipt(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    serve(port, None, request, run_receipt).await
}

async fn run_receipt(call: Call, _: Body) -> HandlerResult {
    if call.identity.caller() == Caller::Anonymous {
        return Err(no_receipts());
    }
    let key: IdempotencyKey = call.last_segment()?.parse()?;
    let scope = Scope {
        partition: call.partition.name().to_owned(),
        subject: call.identity.subject().to_owned(),
    };
    let node = call.node()?;
    let mut origin = call.origin();
    origin.deadline = node.group.consensus.health().limit_wait(origin.deadline);
    let deadline = origin.deadline;
    let (leader, lookup_key) = (node.clone(), key.clone());
    let here = move || -> flower_runtime::env::Fut<'static, _> {
        let (node, scope, key) = (leader.clone(), scope.clone(), lookup_key.clone());
        Box::pin(async move { node.group.receipt(&scope, &key, deadline).await })
    };
    let path = call.parts.uri.path();
    match node.group.router.read(path, &origin, here).await? {
        Err(reply) => Ok(passed_on(reply)),
        Ok(found) => {
            let mut response = match found {
                KeyLookup::Stored(receipt) => stored(&key, &receipt)?,
                KeyLookup::InFlight => json(
                    StatusCode::ACCEPTED,
                    serde_json::json!({ "key": key.as_str(), "state": "in-flight" }).to_string(),
                ),
                KeyLookup::Nothing => {
                    return Err(Box::new(errors::UNKNOWN_RECEIPT.problem(format!(
                        "no receipt for key '{key}': the mutation never ran, or its receipt \
                             has expired"
                    ))));
                }
            };
            set(response.headers_mut(), names::REQUEST_ID, &call.id);
            Ok(response)
        }
    }
}

/// The JSON form of a stored receipt.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReceiptJson<'a> {
    key: &'a str,
    state: &'a str,
    mutation: &'a str,
    status: u16,
    /// Kept verbatim, because not all JSON from JavaScript can be parsed into Rust values.
    result: Option<&'a RawValue>,
    result_kept: bool,
    problem: Option<&'a Problem>,
    revision: Revision,
    created: String,
    expires: String,
}

fn stored(key: &IdempotencyKey, receipt: &Receipt) -> HandlerResult {
    let unreadable = |why: serde_json::Error| {
        let detail = format!("cannot encode the receipt for key '{key}': {why}");
        Box::new(errors::INTERNAL.problem(detail))
    };
    let (status, result, problem) = match &receipt.ended {
        Ended::Result(json) => {
            let raw = serde_json::from_str(json).map_err(unreadable)?;
            (200, Some(raw), None)
        }
        Ended::ResultNotKept => (200, None, None),
        Ended::Fault(problem) => (problem.status, None, Some(&**problem)),
    };
    let formatted = ReceiptJson {
        key: key.as_str(),
        state: "stored",
        mutation: &receipt.mutation,
        status,
        result,
        result_kept: receipt.ended != Ended::ResultNotKept,
        problem,
        revision: receipt.revision,
        created: rfc3339(receipt.created_ms),
        expires: rfc3339(receipt.until_ms),
    };
    let formatted = serde_json::to_string(&formatted).map_err(unreadable)?;
    let mut response = json(StatusCode::OK, formatted);
    let headers = response.headers_mut();
    set(headers, names::REVISION, receipt.revision);
    set(headers, names::RECEIPT_EXPIRES, rfc3339(receipt.until_ms));
    Ok(response)
}

fn rfc3339(ms: u64) -> String {
    i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
        .map_or_else(String::new, |at| format!("{at:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_times_as_rfc_3339() {
        assert_eq!(rfc3339(1_796_130_240_000), "2026-12-01T13:04:00.000Z");
    }
}
