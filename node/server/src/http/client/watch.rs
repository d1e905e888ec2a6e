//! `POST /watch` and `PATCH /watch/{id}`. Validates the requests; `flower_group::read::watch`
//! produces the events.

use crate::http::wire::query;
use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use bytes::Bytes;
use flower_api::{
    Revision,
    access::Caller,
    errors,
    watch::{Change, Open, Patched, Query, WatchId},
    wire::{Problem, ReadClass, header},
};
use flower_cluster::calls::{Exchange, rules::UserRequest};
use flower_group::read::{
    cache::{hub::WatchedQuery, key::Key},
    query::canonical,
    watch::{self, Allowed, WatchRequest},
};
use flower_runtime::net::peers::Outgoing;
use futures::StreamExt;
use http::{HeaderValue, Method, StatusCode, header as standard};

use super::{
    args,
    calls::{HandlerResult, Incoming, json, passed_on, serve},
};
use crate::http::{
    client::ClientPort,
    forward,
    wire::{
        body,
        problem::{malformed, respond, set},
    },
};
use crate::service::Service;

/// The maximum length of a query's id within a watch.
const ID_CHARS: usize = 128;
/// Longer ETags are ignored.
const ETAG_CHARS: usize = 128;

pub(crate) async fn open(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    serve(port, None, request, run_open).await
}

pub(crate) async fn change(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    serve(port, None, request, run_change).await
}

/// The stream of another group, or `None` if this one serves the partition.
async fn open_elsewhere(
    call: &Incoming,
    body: &mut Body,
) -> Result<Option<Response>, Box<Problem>> {
    let Service {
        dispatcher,
        watches,
        group,
        ..
    } = &*call.node;
    let (facts, mut denial) = (call.call(), None);
    if facts.hides_partitions() {
        let wanted: Open = body::json(&call.peek(body).await?)?;
        denial = dispatcher.early_denial(&facts, &UserRequest::Watch(&wanted.queries))?;
    }
    if denial.is_none() && !dispatcher.is_local(&facts)? {
        watches.proxied_used()?;
    }
    match call.pass_on(body, Exchange::Stream, denial).await? {
        // A watch claims its slot once it is open, and the other group limits the rest.
        Some(response) if response.status() == StatusCode::OK => {
            let ended = watches.claim_proxied(&call.partition, &facts.caller)?;
            let response = response.map(|body| {
                let events = forward::until_silent(&group.env, body).into_data_stream();
                Body::from_stream(events.take_until(ended))
            });
            Ok(Some(forward::until_closing(watches, response)))
        }
        other => Ok(other),
    }
}

async fn run_open(call: Incoming, mut body: Body) -> HandlerResult {
    if let Some(response) = Box::pin(open_elsewhere(&call, &mut body)).await? {
        return Ok(response);
    }
    reject_url_arguments(&call)?;
    let node = &call.node;
    if node.watches.is_closing() {
        return Err(Box::new(watch::stopping()));
    }
    let allowed = call.identity.admit_watch(&call.port.access, &call.parts)?;
    let from = node.group.session_floor(last_event(&call)?);
    let (bytes, _permit) = call.body(body).await?;
    call.check_token()?;
    let wanted: Open = body::json(&bytes)?;
    // Parsed queries take many times their size in the body, so check the count before waiting.
    node.watches.takes(wanted.queries.len())?;
    // A stream that could deliver nothing takes neither a slot nor a turn to open.
    let (caller, queries) = (call.identity.caller(), UserRequest::Watch(&wanted.queries));
    if let Some(denial) = node.dispatcher.denial(&call.partition, &caller, &queries)? {
        return Err(denial);
    }
    // Before the node's own rate limit, which a tenant above its quota must not use up.
    let slot = node.group.gate().watch(&call.partition, &caller)?;
    let (port, partition) = (call.port.clone(), call.partition.clone());
    let issued_ms = call.identity.issued_ms();
    let allowed: Allowed = Arc::new(move || {
        let _held = &slot;
        if issued_ms.is_some() {
            (port.context.node()?.dispatcher).check_reuse(&partition, issued_ms)?;
        }
        allowed()
    });
    if let Err(wait) = node.watches.admit_caller(&caller) {
        return Ok(too_many(wait, &call.id));
    }
    let asks = asks(&call, &caller, &wanted.queries, true)?;
    // A client never sees an earlier revision than before, on any node.
    let class = match from {
        Revision(0) => ReadClass::Fresh,
        min => ReadClass::Session { min },
    };
    node.group.admit_read(class, call.deadline).await?;
    let view = node
        .group
        .reader
        .view_of(&call.partition, class, call.deadline)
        .await?;
    node.group.queries.deployment_of(&call.partition, &view)?;
    drop(view);
    node.watches.wait_for_quorum(call.deadline).await?;
    let (id, stream) = node.watches.open_in(
        (call.partition.clone(), caller),
        WatchRequest {
            asks,
            from,
            allowed,
        },
        wants_patches(&call),
    )?;
    let mut response = Response::new(Body::new(stream));
    let headers = response.headers_mut();
    let plain = |value| HeaderValue::from_static(value);
    headers.insert(
        standard::CONTENT_TYPE,
        plain("text/event-stream; charset=utf-8"),
    );
    // Without `no-transform`, compressing proxies buffer the stream.
    headers.insert(standard::CACHE_CONTROL, plain("no-store, no-transform"));
    // Otherwise nginx buffers the frames until it has a full page.
    headers.insert("x-accel-buffering", plain("no"));
    set(headers, header::REQUEST_ID, &call.id);
    debug!(watch = %id, queries = wanted.queries.len(), "watch opened");
    Ok(response)
}

async fn run_change(call: Incoming, mut body: Body) -> HandlerResult {
    let node = &call.node;
    let denial = node
        .dispatcher
        .early_denial(&call.call(), &UserRequest::Watch(&[]))?;
    if let Some(response) = call.pass_on(&mut body, Exchange::Read, denial).await? {
        return Ok(response);
    }
    reject_url_arguments(&call)?;
    let id = call.last_segment()?;
    let id: WatchId = id.parse().map_err(|_| Box::new(watch::gone()))?;
    let (bytes, _permit) = call.body(body).await?;
    call.check_token()?;
    // The member that serves the watch parses the request, where it blocks nothing else.
    if id.member != node.group.consensus.me().member {
        return change_on_member(&call, id, bytes).await;
    }
    let change: Change = body::json(&bytes)?;
    let caller = call.identity.caller();
    let opener = node
        .watches
        .opener(id, &call.partition)
        .filter(|opener| *opener == caller);
    // The opener's copy of the claims is shared by all queries of the watch.
    let add = asks(
        &call,
        opener.as_ref().unwrap_or(&caller),
        &change.add,
        false,
    )?;
    if opener.is_none() {
        return Err(Box::new(watch::gone()));
    }
    if !add.is_empty() {
        node.group.gate().call(call.partition.name(), &caller)?;
    }
    let remove: Vec<Arc<str>> = change.remove.iter().map(|id| id.as_str().into()).collect();
    let queries = node.watches.change(id, &remove, &add)?;
    let patched = Patched {
        watch: id.to_string(),
        queries,
    };
    let text = serde_json::to_string(&patched).unwrap_or_default();
    let mut response = json(StatusCode::OK, text);
    set(response.headers_mut(), header::REQUEST_ID, &call.id);
    Ok(response)
}

fn wants_patches(call: &Incoming) -> bool {
    let pairs = query::pairs(&call.parts.uri).unwrap_or_default();
    pairs
        .iter()
        .any(|(name, value)| name == "patches" && value == "true")
}

/// A watch has several queries, so arguments in the URL would apply to none of them.
fn reject_url_arguments(call: &Incoming) -> Result<(), Box<Problem>> {
    match args::parameter(call)? {
        None => Ok(()),
        Some(_) => Err(malformed(
            "a watch has no 'args' parameter; set 'args' on each query in the request body",
        )),
    }
}

/// Forwards the request to the member that serves the watch.
async fn change_on_member(call: &Incoming, id: WatchId, bytes: Bytes) -> HandlerResult {
    let node = &call.node;
    if call.is_forwarded {
        return Err(Box::new(watch::gone()));
    }
    let Some(address) = node.group.consensus.client_address(id.member).await else {
        return Err(Box::new(watch::gone()));
    };
    let request = Outgoing::new(Method::PATCH, call.parts.uri.path(), bytes).forwarded();
    let origin = call.call().origin(&node.group.tokens, call.deadline);
    let sent = node.group.peers.send(&address, request, &origin).await;
    match sent {
        Ok(response) => Ok(passed_on(response)),
        Err(_) => Err(Box::new(
            errors::NOT_READY
                .titled("Member unreachable")
                .problem(format!(
                    "member {}, which serves this watch, is unreachable; retry or open a new \
                     watch",
                    id.member
                ))
                .unknown(),
        )),
    }
}

/// The revision through which the client is up to date.
fn last_event(call: &Incoming) -> Result<Revision, Box<Problem>> {
    let Some(text) = call.header(&http::HeaderName::from_static("last-event-id"))? else {
        return Ok(Revision(0));
    };
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let parsed = text.parse().ok().filter(|_| digits);
    parsed.map(Revision).ok_or_else(|| {
        let shown: String = text.chars().take(64).collect();
        malformed(format!(
            "invalid Last-Event-ID '{shown}'; expected a revision number"
        ))
    })
}

/// Validates the queries. If `placed`, a query without an id uses its position.
fn asks(
    call: &Incoming,
    caller: &Caller,
    queries: &[Query],
    placed: bool,
) -> Result<Vec<WatchedQuery>, Box<Problem>> {
    let ask = |(at, query): (usize, &Query)| {
        let id = match &query.id {
            Some(id) if (1..=ID_CHARS).contains(&id.len()) => id.clone(),
            Some(_) => {
                let why = format!("query {at}: the id must be 1 to {ID_CHARS} bytes long");
                return Err(malformed(why));
            }
            None if placed => at.to_string(),
            None => return Err(malformed(format!("query {at} in 'add' needs an id"))),
        };
        let args = query.args.as_ref().map_or("{}", |args| args.get());
        // An invalid name or arguments become that query's error, like any other failure, so the
        // watch's other queries continue.
        let args = canonical(args).unwrap_or_else(|_| args.to_owned());
        let caller = match call.identity.authorized() {
            Some(token) => {
                token.details.lock().add_call(&query.name, &args);
                match call.identity.named_token() {
                    Some(token) => token.query_caller(&query.name, &args)?,
                    None => caller.clone(),
                }
            }
            None => caller.clone(),
        };
        let has = query.etag.as_ref().filter(|tag| tag.len() <= ETAG_CHARS);
        Ok(WatchedQuery {
            id: id.into(),
            key: Key::new(&call.partition, &query.name, args).for_caller(caller),
            // An ETag in a foreign format means that the client lacks the result.
            has: has.and_then(|tag| tag.parse().ok()),
        })
    };
    queries.iter().enumerate().map(ask).collect()
}

/// 429: too many watches are being opened.
fn too_many(wait: Duration, request_id: &str) -> Response {
    let problem = errors::OVERLOADED
        .problem(format!(
            "too many watches are being opened on this node; retry in {:.1} s or use another node",
            wait.as_secs_f64()
        ))
        .retryable()
        .setting("FLOWER_LIMIT_WATCH_OPENS");
    let mut response = respond(problem, request_id);
    let seconds = wait.as_secs_f64().ceil().max(1.0);
    let headers = response.headers_mut();
    if let Ok(value) = HeaderValue::try_from(format!("{seconds}")) {
        headers.insert(standard::RETRY_AFTER, value);
    }
    response
}
