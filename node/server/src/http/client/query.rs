//! The HTTP routes for queries. Responses have an ETag, and are 304 if the client's copy is
//! current.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::wire::ReadClass;
use flower_cluster::calls::{Queried, Query};
use flower_group::metrics::CallKind;
use http::{HeaderValue, StatusCode, header as standard};

use super::{
    args,
    calls::{HandlerResult, Incoming, json, serve},
};
use crate::http::{
    client::ClientPort,
    forward,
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

async fn run_query(request: Incoming, body: Body) -> HandlerResult {
    let name = request.function()?;
    let class = match request.header(&names::READ)? {
        Some(text) => text.parse::<ReadClass>().map_err(malformed)?,
        None => ReadClass::default(),
    };
    let (args, permit) = args::read(&request, body).await?;
    let mut query = Query::new(&name, &args, class)?;
    drop(args);
    query.permit = permit;
    let known = request.parts.headers.get_all(standard::IF_NONE_MATCH);
    query.known.extend(known.iter().cloned());
    let mut call = request.call();
    if let Some(token) = request.identity.named_token() {
        call.caller = token.query_caller(&name, query.args())?;
    }
    let routed = request.node.dispatcher.query(&call, &mut query).await;
    forward::encode(routed, &request.id, |queried| encode(queried, &request.id))
}

fn encode(queried: Queried, id: &str) -> Response {
    let mut response = match queried.result {
        Some(result) => json(StatusCode::OK, result),
        None => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        }
    };
    let headers = response.headers_mut();
    set_unique(headers, names::REQUEST_ID, id);
    set_unique(headers, names::REVISION, queried.revision.0);
    set_text(headers, names::DEPLOYMENT, &queried.deployment);
    match queried.class {
        ReadClass::Local => drop(headers.insert(names::READ_SERVED, LOCAL)),
        class => set(headers, names::READ_SERVED, class),
    }
    if let Some(deleted_ms) = queried.predecessor_ms {
        headers.insert(names::PREDECESSOR_MS, deleted_ms.into());
    }
    set_unique(headers, standard::ETAG, &queried.etag.quoted()[..]);
    headers.insert(standard::VARY, VARY);
    headers.insert(standard::CACHE_CONTROL, CACHE_CONTROL);
    response
}
