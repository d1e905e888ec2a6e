//! Serves endpoints. The node that receives a request wraps it in an [envelope](crate::http::wire::envelope) and
//! passes it on like an action, so all of its headers and its exact body reach any group.

use std::net::IpAddr;
use std::sync::Arc;

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    response::Response,
};
use flower_actions::{
    endpoint::{Reply, upload_too_large},
    wire::{self, WireBody, WireResponse},
};
use flower_api::{errors, wire::Problem};
use flower_cluster::{
    calls::{Call, Exchange, Passed, function_name, observe},
    files::media,
};
use flower_engine::partition::Partition;
use flower_group::users::tokens::Api;
use flower_runtime::net::otlp::Span;
use http::{HeaderValue, Method, StatusCode, Version, header, request::Parts};
use reqwest::Url;
use serde_json::json;

use super::{
    actions::EndpointRequest,
    calls::close_if_last,
    mounts::{self, Route},
};
use crate::http::{
    client::ClientPort,
    connection::{plaintext::Plaintext, unread::Streamed},
    wire::{
        body::{Bound, read_reserved},
        envelope::{self, BY_NAME, STREAMS, UPLOAD_BYTES, lost},
        names,
        problem::{malformed, respond, set_text},
    },
};

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The endpoint that serves a path, if any. A node without its data cannot tell, and is not ready.
pub(crate) fn route(port: &Arc<ClientPort>, path: &str) -> Option<Result<Route>> {
    if !mounts::is_mountable(path) {
        return Route::standard(path).map(Ok);
    }
    match port.access.rules(&Partition::default()) {
        Ok(rules) => Route::mounted(&rules?.endpoints, path).map(Ok),
        Err(problem) => (path != "/").then_some(Err(problem)),
    }
}

pub(crate) async fn serve(
    port: Arc<ClientPort>,
    route: Result<Route>,
    mut request: Request,
    peer: IpAddr,
) -> Response {
    request.extensions_mut().insert(peer);
    let (parts, body) = request.into_parts();
    let id = port.context.request_id(&parts);
    let mut span = None;
    let reply = match route {
        Ok(route) => call(&port, &route, &parts, body, &id, &mut span).await,
        Err(problem) => Err(problem),
    };
    if let Some(span) = span {
        port.finish_span(span, &reply);
    }
    let mut response = reply.unwrap_or_else(|problem| respond(*problem, &id));
    if parts.method == Method::HEAD {
        strip_body(&mut response);
    }
    let headers = response.headers_mut();
    set_text(headers, names::REQUEST_ID, &id);
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    // A page runs no script unless its endpoint sets a policy of its own.
    let media_type =
        crate::http::wire::problem::only(headers, &header::CONTENT_TYPE).unwrap_or_default();
    if !media_type.is_some_and(|value| value.to_str().is_ok_and(media::has_viewer)) {
        headers
            .entry(header::CONTENT_SECURITY_POLICY)
            .or_insert(HeaderValue::from_static("sandbox"));
    }
    close_if_last(&port, parts.version, response)
}

/// Turns a response into that of a `HEAD` request, which has the headers of a `GET`.
fn strip_body(response: &mut Response) {
    let length = std::mem::take(response.body_mut()).size_hint().exact();
    if let Some(length) = length.filter(|length| *length > 0) {
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, length.into());
    }
}

async fn call(
    port: &Arc<ClientPort>,
    route: &Route,
    parts: &Parts,
    body: Body,
    id: &Arc<str>,
    span: &mut Option<Span>,
) -> Result<Response> {
    // The same for a missing partition, so that nobody can list the tenants with any name.
    let unknown = || {
        let detail = format!(
            "no endpoint '{:.64}' exists at this path; one that declares a `path` is served only there",
            route.name
        );
        Box::new(errors::UNKNOWN_FUNCTION.problem(detail))
    };
    let partition = function_name(&route.name)
        .and(flower_group::partition::parse(&route.partition))
        .map_err(|_| unknown())?;
    port.access.admit_anonymous(parts)?;
    *span = port.start_endpoint_span(parts, route, id);
    let request = wrap(port, route, &partition, parts, body).await?;
    let call = Call {
        trace: span.as_ref().map(|span| span.context),
        trace_state: span.as_ref().and_then(|span| span.state.clone()),
        ..Call::of_action(&partition, id.clone(), port.context.deadline())
    };
    let reply = run(port, (&call, &route.name), request).await;
    match reply {
        Ok((response, rest)) => unwrap(response, rest, &parts.method).ok_or_else(lost),
        Err(problem) if problem.status == 404 => Err(unknown()),
        Err(problem) => Err(problem),
    }
}

/// Runs an endpoint in its partition's group. Returns its response, and the body if that is streamed.
async fn run(
    port: &ClientPort,
    (call, name): (&Call<'_>, &str),
    mut request: EndpointRequest,
) -> Result<(WireResponse, Body)> {
    let node = port.context.node()?;
    if !node.dispatcher.is_local(call)? {
        let mut passed = Passed {
            api: Api::Client,
            request: (call.request(Method::POST, ("a", name), request.envelope.clone()))
                .with_any(BY_NAME, request.is_by_name.then_some("true"))
                .with_any(STREAMS, request.streams.then_some("true"))
                .with_any(UPLOAD_BYTES, request.upload_bytes),
            exchange: Exchange::Action,
            upload: request.upload.take(),
        };
        let routed = Box::pin(node.dispatcher.pass_on(call, &mut passed, None)).await;
        match routed.result? {
            None => request.upload = passed.upload,
            Some(response) => return envelope::read_reply(response).await,
        }
    }
    let reply = async { port.start_endpoint(&node, (call, name), request)?.await };
    let Reply { json, body } = reply.await.inspect_err(|problem| {
        let path = call.request(Method::POST, ("a", name), "").path;
        observe::note_failure(&port.context.metrics, problem, &call.id, &path, false);
    })?;
    let response = serde_json::from_str(&json).map_err(|_| lost())?;
    Ok((response, body.map_or_else(Body::empty, Body::from_stream)))
}

/// The request with its envelope. That holds the body, unless the endpoint takes it as a stream.
async fn wrap(
    port: &Arc<ClientPort>,
    route: &Route,
    partition: &Partition,
    parts: &Parts,
    body: Body,
) -> Result<EndpointRequest> {
    let url = url(port, parts)?;
    let (mut upload, mut upload_bytes) = (None, None);
    let rules = match body.is_end_stream() {
        true => None,
        false => port.access.rules(partition)?,
    };
    let body = match rules.and_then(|rules| rules.endpoints.get(&route.name)?.max_body_bytes) {
        Some(limit) if body.size_hint().lower() > limit => return Err(upload_too_large(limit)),
        Some(_) => {
            (upload_bytes, upload) = (body.size_hint().exact(), Some(body));
            Some(WireBody::Stream(0))
        }
        None => {
            let bound = Bound {
                what: "the request body",
                bytes: port.context.node()?.group.settings.actions.body_bytes as u64,
                setting: "FLOWER_LIMIT_ACTION_BODY",
            };
            let env = &port.context.env;
            let read = read_reserved(env, Some(partition), body, bound, port.context.deadline());
            WireBody::of(&read.await?.0)
        }
    };
    let envelope = json!({
        "method": parts.method.as_str(),
        "url": url.as_str(),
        "baseUrl": format!("{}{}", url.origin().ascii_serialization(), route.base),
        "clientAddress": port.access.client_address(parts),
        "headers": wire::to_wire(&parts.headers),
        "body": body,
    });
    Ok(EndpointRequest {
        envelope: envelope.to_string(),
        upload,
        upload_bytes,
        is_by_name: !mounts::is_mountable(parts.uri.path()),
        // HTTP/1.0 ends a body by closing the connection, so a truncated one would look complete.
        streams: parts.version > Version::HTTP_10,
    })
}

fn url(port: &Arc<ClientPort>, parts: &Parts) -> Result<Url> {
    let text = |name: &str| parts.headers.get(name)?.to_str().ok();
    let encrypted =
        port.context.env.net.tls().is_some() && parts.extensions.get::<Plaintext>().is_none();
    let scheme = if encrypted || text("x-forwarded-proto") == Some("https") {
        "https"
    } else {
        "http"
    };
    let host = parts.uri.authority().cloned();
    let host = host.or_else(|| text("host")?.parse().ok());
    // That of `flower dev` is only one of the names and nodes at which a browser reaches it.
    let public = port
        .context
        .node()?
        .group
        .settings
        .actions
        .public_url
        .clone();
    let public = public
        .filter(|url| !(port.context.tokens.are_off() && url.host_str() == Some("127.0.0.1")));
    let origin = (public.map(|url| url.origin().ascii_serialization()))
        .or_else(|| Some(format!("{scheme}://{}", host?)));
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let url = origin.and_then(|origin| Url::parse(&format!("{origin}{path}")).ok());
    url.ok_or_else(|| malformed("the Host header is missing or invalid"))
}

/// `rest` is the body of a response that is streamed.
fn unwrap(wire: WireResponse, rest: Body, method: &Method) -> Option<Response> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::from_u16(wire.status)
        .ok()
        .filter(|status| !status.is_informational())?;
    // Only for `HEAD` may an endpoint state the length of a body that it does not produce.
    let stated = wire::stated_length(&wire.headers)
        .filter(|_| method == Method::HEAD && response.status() != StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    *headers = wire::from_wire(wire.headers)?;
    if let Some(length) = wire.length.or(stated) {
        headers.insert(header::CONTENT_LENGTH, length.into());
    }
    *response.body_mut() = match wire.body.map(WireBody::into_whole) {
        None => Body::empty(),
        Some(Some(bytes)) => Body::from(bytes),
        Some(None) => {
            response.extensions_mut().insert(Streamed);
            // Otherwise nginx holds events back until its buffer is full.
            let buffering = response.headers_mut().entry("x-accel-buffering");
            buffering.or_insert(HeaderValue::from_static("no"));
            rest
        }
    };
    Some(response)
}
