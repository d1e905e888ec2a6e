//! Serves endpoints. The node that receives a request wraps it in an [envelope](crate::http::wire::envelope) and
//! routes it like an action, so all of its headers and its exact body reach any group.

use std::net::IpAddr;
use std::sync::Arc;

use axum::{
    body::{Body, HttpBody},
    extract::{Request, State},
    response::Response,
};
use flower_actions::{
    endpoint::upload_too_large,
    wire::{self, WireBody, WireResponse},
};
use flower_api::{errors, wire::Problem};
use flower_cluster::files::media;
use flower_engine::partition::Partition;
use flower_runtime::net::otlp::{self, Span};
use http::{HeaderValue, Method, StatusCode, Version, header, request::Parts};
use reqwest::Url;
use serde_json::json;

use super::{
    actions,
    calls::{close_if_last, function_name},
    mounts::{self, Route},
};
use crate::http::{
    client::ClientPort,
    connection::{plaintext::Plaintext, unread::Streamed},
    wire::{
        body::{Bound, read_reserved},
        envelope::{self, BY_NAME, STREAMS, UPLOAD_BYTES, Upload, lost},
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
    id: &str,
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
    let mut request = wrap(port, route, &partition, parts, body).await?;
    let path = format!("/v1/p/{partition}/a/{}", route.name);
    *request.uri_mut() = path.parse().map_err(|_| unknown())?;
    let headers = request.headers_mut();
    set_text(headers, names::REQUEST_ID, id);
    port.access.sign_as_action(headers, None);
    if !mounts::is_mountable(parts.uri.path()) {
        headers.insert(BY_NAME, HeaderValue::from_static("true"));
    }
    // HTTP/1.0 ends a body by closing the connection, so a truncated one would look complete.
    if parts.version > Version::HTTP_10 {
        headers.insert(STREAMS, HeaderValue::from_static("true"));
    }
    if let Some(span) = span {
        headers.extend(otlp::headers(Some(span.context), span.state.as_ref()));
    }
    let (head, body) = actions::action(State(port.clone()), request)
        .await
        .into_parts();
    let reply = match head.status {
        StatusCode::OK => envelope::read_reply(body).await,
        _ => {
            let body = axum::body::to_bytes(body, usize::MAX).await;
            Err(serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_else(|_| lost()))
        }
    };
    match reply {
        Ok((response, rest)) => unwrap(response, rest, &parts.method).ok_or_else(lost),
        Err(problem) if problem.status == 404 => Err(unknown()),
        Err(problem) => Err(problem),
    }
}

/// The request with its envelope. That holds the body, unless the endpoint takes it as a stream.
async fn wrap(
    port: &Arc<ClientPort>,
    route: &Route,
    partition: &Partition,
    parts: &Parts,
    body: Body,
) -> Result<Request> {
    let url = url(port, parts)?;
    let mut request = Request::default();
    *request.method_mut() = Method::POST;
    let rules = match body.is_end_stream() {
        true => None,
        false => port.access.rules(partition)?,
    };
    let body = match rules.and_then(|rules| rules.endpoints.get(&route.name)?.max_body_bytes) {
        Some(limit) if body.size_hint().lower() > limit => return Err(upload_too_large(limit)),
        Some(_) => {
            if let Some(length) = body.size_hint().exact() {
                request.headers_mut().insert(UPLOAD_BYTES, length.into());
            }
            request.extensions_mut().insert(Upload::new(body));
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
    *request.body_mut() = Body::from(envelope.to_string());
    Ok(request)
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
