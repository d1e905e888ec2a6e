//! The HTTP routes for mutations and their receipts.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::wire::header;
use flower_cluster::calls::{Lookup, Mutated, Mutation, Returned, rfc3339};
use flower_engine::txn::receipt::IdempotencyKey;
use flower_group::metrics::CallKind;
use futures::FutureExt;
use http::{HeaderValue, StatusCode};

use super::{
    args,
    calls::{HandlerResult, Incoming, json, serve},
};
use crate::http::{
    client::ClientPort,
    forward,
    wire::{
        names,
        problem::{respond, set, set_text, set_unique},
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

async fn run_mutation(request: Incoming, body: Body) -> HandlerResult {
    let name = request.function()?;
    let key = request
        .header(&names::IDEMPOTENCY_KEY)?
        .unwrap_or_default()
        .parse()?;
    let (args, permit) = args::read(&request, body).await?;
    let mut mutation = Mutation::new(&name, &args, key)?;
    drop(args);
    let (node, call) = (&request.node, request.call());
    mutation.permit = permit;
    mutation.is_minted = request.parts.headers.contains_key(names::KEY_MINTED);
    mutation.leased_at = call
        .is_action()
        .then(|| request.number(&names::LEASED_AT))
        .flatten();
    let routed = node.dispatcher.mutate(&call, &mut mutation).await;
    let mut response = forward::encode(routed, &request.id, |done| encode(done, &request.id))?;
    if request.is_proxied && !node.group.router.leads() {
        set(response.headers_mut(), names::VIA_FOLLOWER, true);
    }
    Ok(response)
}

fn encode(mutated: Mutated, id: &str) -> Response {
    let mut response = match mutated.returned {
        Returned::Result(result) => json(StatusCode::OK, result),
        Returned::NotKept => {
            let mut response = json(StatusCode::OK, "null");
            set_text(response.headers_mut(), names::RESULT, header::NOT_KEPT);
            response
        }
        Returned::Fault(problem) => respond(*problem, id),
    };
    let headers = response.headers_mut();
    set_unique(headers, names::REQUEST_ID, id);
    set_unique(headers, names::REVISION, mutated.revision.0);
    let replayed = if mutated.is_replayed { "true" } else { "false" };
    headers.insert(names::REPLAYED, HeaderValue::from_static(replayed));
    set_unique(headers, names::RECEIPT_EXPIRES, rfc3339(mutated.until_ms));
    if let Some(deployment) = mutated.deployment {
        set_text(headers, names::DEPLOYMENT, &deployment);
    }
    response
}

pub(crate) async fn receipt(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    serve(port, None, request, run_receipt).await
}

async fn run_receipt(request: Incoming, _: Body) -> HandlerResult {
    let key: IdempotencyKey = request.last_segment()?.parse()?;
    let routed = request.node.dispatcher.receipt(&request.call(), &key).await;
    forward::encode(routed, &request.id, |found| {
        let mut response = match found {
            Lookup::Stored(receipt) => {
                let text = serde_json::to_string(&receipt).unwrap_or_default();
                let mut response = json(StatusCode::OK, text);
                set(response.headers_mut(), names::REVISION, receipt.revision);
                set_text(
                    response.headers_mut(),
                    names::RECEIPT_EXPIRES,
                    &receipt.expires,
                );
                response
            }
            Lookup::InFlight => {
                let state = serde_json::json!({ "key": key.as_str(), "state": "in-flight" });
                json(StatusCode::ACCEPTED, state.to_string())
            }
        };
        set_text(response.headers_mut(), names::REQUEST_ID, &request.id);
        response
    })
}
