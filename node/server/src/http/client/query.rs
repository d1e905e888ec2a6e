//! The HTTP routes for queries. Responses have an ETag, and are 304 if the client's copy is
//! current.

use std::sync::Arc;
use std::time::Duration;

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    access::Caller,
    logs::Kind,
    wire::{Problem, ReadClass},
};
use flower_group::{
    metrics::CallKind,
    read::query::{Key, canonical, is_canonical, is_named},
    workers::{FinishedCall, Observer, Report},
};
use flower_runtime::net::scoped::scoped;
use http::{HeaderValue, StatusCode, header as standard};

use super::{
    args,
    calls::{Call, HandlerResult, json, serve},
};
use crate::http::{
    client::ClientPort,
    wire::{
        names,
        problem::{malformed, set, set_text, set_unique},
    },
};

const LOCAL: HeaderValue = HeaderValue::from_static("local");
const VARY: HeaderValue = HeaderValue::from_static("authorization, flower-read");
const CACHE_CONTROL: HeaderValue = HeaderValue::from_static("private, no-cache");

pub(crate) fn query(
    State(port): State<Arc<ClientPort>>,
    request: Request,
) -> impl Future<Output = Response> {
    serve(port, Some(CallKind::Query), request, run_query)
}

async fn run_query(call: Call, body: Body) -> HandlerResult {
    let name = call.function()?;
    let mut class = match call.header(&names::READ)? {
        Some(text) => text.parse::<ReadClass>().map_err(malformed)?,
        None => ReadClass::default(),
    };
    let (args, permit) = args::read(&call, body).await?;
    let args = canonical_args(args)?;
    let node = call.node()?;
    if let ReadClass::Session { min } = &mut class {
        *min = call.session_floor(&node, *min);
    }
    if !call.identity.is_on_admin_port() {
        node.group.admit_read(class, call.deadline).await?;
    }
    let caller = call.identity.query_caller(&name, &args)?;
    let count = |caller: &Caller| node.group.gate().call(call.partition.name(), caller);
    let counts_if_allowed = caller == Caller::Action && is_anonymous_file_access(&name, &args);
    if !counts_if_allowed {
        count(&caller)?;
    }
    let key = Key::new(&call.partition, &name, args).for_caller(caller);
    let observer = node.group.workers.observer();
    let reply = match node.group.reader.cached(&call.partition, &key, class) {
        Some(reply) => {
            observer.count(Kind::Query, &name, false, None, Duration::ZERO);
            if observer.has_readers() {
                log_hit(&call, &name, key.caller.clone(), observer);
            }
            reply
        }
        None => {
            let started = node.group.now();
            let query = node
                .group
                .reader
                .query_key(&key, &permit, class, call.deadline);
            let reply = scoped(call.log_scope(), Box::pin(query).as_mut()).await;
            let code = reply.as_ref().err().map(|problem| &*problem.code);
            observer.count(Kind::Query, &name, false, code, node.group.now() - started);
            let meters = node.group.workers.meters();
            reply.inspect_err(|problem| meters.failed(call.partition.name(), problem))?
        }
    };
    if counts_if_allowed && reply.result != "null" {
        count(&Caller::Action)?;
    }
    // A header that is not printable text matches no result.
    let named = call.parts.headers.get_all(standard::IF_NONE_MATCH).iter();
    let mut named = named.filter_map(|value| value.to_str().ok());
    let mut response = match named.any(|value| is_named(value, reply.etag)) {
        false => json(StatusCode::OK, reply.result),
        true => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        }
    };
    let headers = response.headers_mut();
    set_unique(headers, names::REQUEST_ID, &*call.id);
    set_unique(headers, names::REVISION, reply.revision.0);
    set_text(headers, names::DEPLOYMENT, &reply.deployment);
    match class {
        ReadClass::Local => drop(headers.insert(names::READ_SERVED, LOCAL)),
        class => set(headers, names::READ_SERVED, class),
    }
    set_unique(headers, standard::ETAG, &reply.etag.quoted()[..]);
    headers.insert(standard::VARY, VARY);
    headers.insert(standard::CACHE_CONTROL, CACHE_CONTROL);
    Ok(response)
}

fn canonical_args(args: String) -> Result<String, Box<Problem>> {
    match is_canonical(&args) {
        true => Ok(args),
        false => {
            canonical(&args).map_err(|why| malformed(format!("the arguments are wrong: {why}")))
        }
    }
}

/// Whether a query applies a file's rule to an anonymous caller. Anyone can cause that in any
/// partition, so a refusal must not use up the tenant's calls.
fn is_anonymous_file_access(name: &str, args: &str) -> bool {
    matches!(name, "__files.open" | "__files.check")
        && flower_api::plain::value(args).is_ok_and(|args| args["caller"] == "anonymous")
}

fn log_hit(call: &Call, function: &str, caller: Caller, observer: &Observer) {
    let ended = FinishedCall {
        kind: Kind::Query,
        partition: call.partition.name(),
        function,
        scope: &call.log_scope(),
        duration: Duration::ZERO,
        problem: None,
        cached: true,
    };
    observer.evaluated(
        &ended,
        Report {
            caller,
            ..Report::default()
        },
    );
}
