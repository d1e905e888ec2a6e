//! `POST /mutations`: several mutations in one request, committed in order.
//!
//! Each call takes the route of a single mutation, and starts only once its predecessor has a
//! receipt. A copy of the request that arrives late therefore replays receipts and reorders nothing.

use std::sync::Arc;
use std::time::Duration;

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    partitions::GROUP_HEADER,
    wire::{Problem, header},
};
use flower_cluster::calls::function_name;
use flower_engine::txn::receipt::IdempotencyKey;
use flower_group::{users::tokens::Api, write::prepare::cancel::CANCELLED};
use futures::FutureExt;
use http::{HeaderValue, StatusCode, header as standard, request::Parts};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{
    calls::{HandlerResult, json},
    mutation,
};
use crate::http::{
    client::ClientPort,
    wire::{
        body::{self, Bound},
        names,
        problem::{malformed, respond, set_text},
    },
};

const MAX_CALLS: usize = 100;
/// No further call starts after this time, or once the responses have this size.
const TIME_BUDGET: Duration = Duration::from_secs(2);
const RESPONSE_BUDGET: usize = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'a> {
    #[serde(borrow)]
    calls: Vec<Entry<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    name: String,
    key: String,
    #[serde(borrow)]
    args: Option<&'a RawValue>,
}

pub(crate) async fn mutations(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let id = port.context.request_id(&parts);
    match run(&port, parts, body).await {
        Ok(mut response) => {
            set_text(response.headers_mut(), names::REQUEST_ID, &id);
            response
        }
        Err(problem) => respond(*problem, &id),
    }
}

/// An error means that no call has run.
async fn run(port: &Arc<ClientPort>, mut parts: Parts, body: Body) -> HandlerResult {
    let identity = port.access.identify(&parts).await?;
    let context = &port.context;
    let bound = Bound {
        what: "the calls of a batch",
        bytes: context.settings.limits.args_bytes,
        setting: "FLOWER_LIMIT_ARGS",
    };
    let partition = crate::http::wire::path::partition_of(parts.uri.path());
    let deadline = port.context.deadline();
    let read = body::read_reserved(&context.env, partition.as_ref(), body, bound, deadline);
    let (bytes, permit) = read.await?;
    parts.extensions.insert(permit);
    let Batch { calls } = serde_json::from_slice(&bytes)
        .map_err(|why| malformed(format!("invalid batch: {why:.200}")))?;
    if !(1..=MAX_CALLS).contains(&calls.len()) {
        return Err(malformed(format!("a batch needs 1 to {MAX_CALLS} calls")));
    }
    for call in &calls {
        function_name(&call.name)?;
        call.key.parse::<IdempotencyKey>()?;
    }
    let until = context.env.clock.mono() + TIME_BUDGET;
    let (mut results, mut size, mut group) = (Vec::new(), 0, None);
    for call in &calls {
        let serve = |request| mutation::mutation(State(port.clone()), request).boxed();
        let request = request(&parts, call);
        let response = match identity.authorized() {
            Some(token) => port.access.guard(Api::Client, request, token.peer, serve),
            None => serve(request),
        };
        let response = response.await;
        group = response.headers().get(GROUP_HEADER).cloned();
        let (result, has_receipt) = result(response).await;
        size += result.len();
        results.push(result);
        if !has_receipt || size > RESPONSE_BUDGET || context.env.clock.mono() >= until {
            break;
        }
    }
    let body = format!(r#"{{"results":[{}]}}"#, results.join(","));
    let mut response = json(StatusCode::OK, body);
    if let Some(group) = group {
        response.headers_mut().insert(GROUP_HEADER, group);
    }
    Ok(response)
}

/// The request for one call, whose name and key are valid.
fn request(batch: &Parts, call: &Entry<'_>) -> Request {
    let mut parts = batch.clone();
    let partition = batch.uri.path().trim_end_matches("mutations");
    let path = format!("{partition}m/{}", call.name);
    parts.uri = path.parse().unwrap_or_default();
    parts.headers.remove(standard::CONTENT_LENGTH);
    parts.headers.remove(names::KEY_MINTED);
    set_text(&mut parts.headers, names::IDEMPOTENCY_KEY, &call.key);
    let args = call.args.map_or("{}", RawValue::get);
    Request::from_parts(parts, Body::from(args.to_owned()))
}

/// One element of `results`, and whether the call has a receipt.
async fn result(response: Response) -> (String, bool) {
    let (head, body) = response.into_parts();
    // These bodies are in memory, so reading them cannot fail.
    let body = axum::body::to_bytes(body, usize::MAX).await;
    let body = body.unwrap_or_default();
    let text = |name| head.headers.get(name).map(HeaderValue::to_str)?.ok();
    let status = head.status.as_u16();
    if head.status.is_success() {
        let revision: u64 = text(header::REVISION).map_or(0, |n| n.parse().unwrap_or(0));
        let kept = text(header::RESULT) != Some(header::NOT_KEPT);
        let result = String::from_utf8_lossy(&body);
        let fields = format!(r#""revision":{revision},"resultKept":{kept},"result":{result}"#);
        return (format!(r#"{{"status":{status},{fields}}}"#), true);
    }
    let problem = body::json::<Problem>(&body).ok();
    let stored =
        |problem: &Problem| problem.code.starts_with("fault:") || problem.code == CANCELLED;
    let result = serde_json::json!({ "status": status, "problem": problem });
    (result.to_string(), problem.as_ref().is_some_and(stored))
}
