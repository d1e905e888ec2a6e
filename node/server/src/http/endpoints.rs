//! Serves `/v1/p/{partition}/http/{name}`. The node that receives a request wraps it in JSON and
//! routes it like an action, so all of its headers and its exact body reach any group.

use std::net::IpAddr;

use axum::{
    body::{Body, HttpBody},
    extract::{Request, State},
    response::Response,
};
use flower_api::wire::{Problem, code};
use http::{HeaderValue, Method, StatusCode, header, request::Parts};
use serde_json::json;

use super::{
    Front, actions,
    admin::internal,
    body::Bound,
    calls::{close_if_last, function_name},
    names,
    plaintext::Plaintext,
    problem::{malformed, respond, set_text},
};
use crate::{
    actions::fetch::{self, WireBody},
    net::otlp::{self, Span},
};

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The partition and the name in an endpoint's path.
fn route(path: &str) -> Option<(&str, &str)> {
    let rest = path.strip_prefix("/v1/p/")?;
    let (partition, rest) = rest.split_at(rest.bytes().position(|byte| byte == b'/')?);
    Some((partition, rest.strip_prefix("/http/")?.split('/').next()?))
}

pub(super) fn is_endpoint(path: &str) -> bool {
    route(path).is_some()
}

pub(super) async fn serve(front: Front, mut request: Request, peer: IpAddr) -> Response {
    request.extensions_mut().insert(peer);
    let (parts, body) = request.into_parts();
    let id = front.request_id(&parts);
    let mut span = None;
    let answer = call(&front, &parts, body, &id, &mut span).await;
    if let Some(span) = span {
        front.finish_span(span, &answer);
    }
    let mut response = answer.unwrap_or_else(|problem| respond(*problem, &id));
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
    let sandbox = HeaderValue::from_static("sandbox");
    headers
        .entry(header::CONTENT_SECURITY_POLICY)
        .or_insert(sandbox);
    close_if_last(&front, parts.version, response)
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
    front: &Front,
    parts: &Parts,
    body: Body,
    id: &str,
    span: &mut Option<Span>,
) -> Result<Response> {
    let (partition, name) = route(parts.uri.path()).unwrap_or_default();
    // The same for a missing partition, so that nobody can list the tenants with any name.
    let unknown = || {
        let detail = format!("no endpoint '{name:.64}' exists at this path");
        Box::new(Problem::new(
            404,
            code::UNKNOWN_FUNCTION,
            "Unknown function",
            detail,
        ))
    };
    function_name(name)
        .and(crate::partition::parse(partition))
        .map_err(|_| unknown())?;
    front.admit_anonymous(parts)?;
    *span = front.start_endpoint_span(parts, partition, name, id);
    let bound = Bound {
        what: "the request body",
        bytes: front.node()?.group.options.app.body_bytes as u64,
        setting: "FLOWER_LIMIT_ACTION_BODY",
    };
    let (bytes, permit) = front
        .0
        .bodies
        .read(&front.0.env, body, bound, front.deadline())
        .await?;
    let envelope = json!({
        "method": parts.method.as_str(),
        "url": url(front, parts)?,
        "headers": fetch::to_wire(&parts.headers),
        "body": WireBody::of(&bytes),
    });
    let request =
        http::Request::post(format!("/v1/p/{partition}/a/{name}")).header(names::REQUEST_ID, id);
    let mut request = request
        .body(Body::from(envelope.to_string()))
        .map_err(|_| unknown())?;
    drop((bytes, permit, envelope));
    front.sign_as_action(request.headers_mut());
    if let Some(span) = span {
        request
            .headers_mut()
            .extend(otlp::headers(Some(span.context), span.state.as_ref()));
    }
    let (head, body) = actions::action(State(front.clone()), request)
        .await
        .into_parts();
    let lost = || Box::new(internal("the response of the endpoint was lost").unknown());
    let body = axum::body::to_bytes(body, usize::MAX)
        .await
        .map_err(|_| lost())?;
    if head.status != StatusCode::OK {
        let problem: Box<Problem> = serde_json::from_slice(&body).map_err(|_| lost())?;
        return Err(if problem.status == 404 {
            unknown()
        } else {
            problem
        });
    }
    unwrap(&body, &parts.method).ok_or_else(lost)
}

fn url(front: &Front, parts: &Parts) -> Result<String> {
    let text = |name: &str| parts.headers.get(name)?.to_str().ok();
    let encrypted =
        front.0.env.net.tls().is_some() && parts.extensions.get::<Plaintext>().is_none();
    let scheme = if encrypted || text("x-forwarded-proto") == Some("https") {
        "https"
    } else {
        "http"
    };
    let host = parts.uri.authority().cloned();
    let host = host.or_else(|| text("host")?.parse().ok());
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let url = host.and_then(|host| reqwest::Url::parse(&format!("{scheme}://{host}{path}")).ok());
    url.map(String::from)
        .ok_or_else(|| malformed("the Host header is missing or invalid"))
}

fn unwrap(json: &[u8], method: &Method) -> Option<Response> {
    let fetch::Response {
        status,
        headers,
        body,
    } = serde_json::from_slice(json).ok()?;
    let mut response = Response::new(Body::from(
        body.map(WireBody::into_bytes).unwrap_or_default(),
    ));
    *response.status_mut() = StatusCode::from_u16(status)
        .ok()
        .filter(|status| !status.is_informational())?;
    // Only for `HEAD` may an endpoint state the length of a body that it does not produce.
    let stated = headers.iter().find(|(name, _)| name == "content-length");
    let length = stated.and_then(|(_, value)| value.parse::<u64>().ok());
    let length =
        length.filter(|_| method == Method::HEAD && response.status() != StatusCode::NO_CONTENT);
    *response.headers_mut() = fetch::from_wire(headers)?;
    if let Some(length) = length {
        response
            .headers_mut()
            .insert(header::CONTENT_LENGTH, length.into());
    }
    Some(response)
}
