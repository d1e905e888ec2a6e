//! Problem responses (RFC 9457), and the problems for invalid bodies, headers and paths.

use std::fmt::Display;

use axum::{body::Body, response::Response};
use flower_api::{
    errors,
    wire::{Problem, code, header},
};
use http::header::{AsHeaderName, IntoHeaderName};
use http::{HeaderValue, StatusCode, header as standard};

pub(crate) use flower_runtime::net::problem::{malformed, too_large};

/// Marks a response with the code `overloaded`.
#[derive(Clone, Copy)]
pub(crate) struct Overloaded;

/// Marks the response to a call that another group did not serve.
#[derive(Clone, Copy)]
pub(crate) struct GroupUnavailable;

/// The response for a problem.
pub(crate) fn respond(mut problem: Problem, request_id: &str) -> Response {
    request_id.clone_into(&mut problem.request_id);
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = serde_json::to_vec(&problem).unwrap_or_default();
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    if problem.code == code::OVERLOADED {
        response.extensions_mut().insert(Overloaded);
    } else if problem.code == flower_api::partitions::code::GROUP_UNAVAILABLE {
        response.extensions_mut().insert(GroupUnavailable);
    }
    let headers = response.headers_mut();
    headers.insert(
        standard::CONTENT_TYPE,
        HeaderValue::from_static("application/problem+json"),
    );
    if status == StatusCode::UNAUTHORIZED {
        let scheme = HeaderValue::from_static("Bearer");
        headers.insert(standard::WWW_AUTHENTICATE, scheme);
    }
    let busy = [
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::SERVICE_UNAVAILABLE,
    ];
    if problem.retryable && busy.contains(&status) {
        headers.insert(standard::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    set(headers, header::REQUEST_ID, request_id);
    if let Some(revision) = problem.revision {
        set(headers, header::REVISION, revision);
    }
    response
}

/// Sets a header, unless the value is invalid.
pub(crate) fn set(headers: &mut http::HeaderMap, name: impl IntoHeaderName, value: impl Display) {
    set_text(headers, name, &value.to_string());
}

/// Like [`set`], for a value that needs no formatting.
pub(crate) fn set_text(headers: &mut http::HeaderMap, name: impl IntoHeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Sets a header that changes often. HTTP/2 then keeps it out of its compression table,
/// where it would evict the headers that repeat.
pub(crate) fn set_unique(
    headers: &mut http::HeaderMap,
    name: impl IntoHeaderName,
    value: impl TryInto<HeaderValue>,
) {
    if let Ok(mut value) = value.try_into() {
        value.set_sensitive(true);
        headers.insert(name, value);
    }
}

/// The value of a header that must not be repeated.
pub(crate) fn only(
    headers: &http::HeaderMap,
    name: impl AsHeaderName + Display + Copy,
) -> Result<Option<&HeaderValue>, Box<Problem>> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    match values.next() {
        None => Ok(first),
        Some(_) => Err(malformed(format!(
            "header {name} appears more than once; send only one"
        ))),
    }
}

/// 404: an unknown path. Paths that start with `other` belong to the other port, and get the hint
/// `where_else`.
pub(crate) fn not_found(path: &str, other: &str, where_else: &str) -> Problem {
    let hint = match path.starts_with(other) {
        true => where_else,
        false => "API paths start with /v1",
    };
    let path: String = path.chars().take(128).collect();
    let detail = format!("no route for {path}; {hint}");
    errors::NOT_FOUND.problem(detail)
}

/// 405: an unsupported method.
pub(crate) fn method_not_allowed(method: &http::Method, path: &str) -> Problem {
    let path: String = path.chars().take(128).collect();
    errors::METHOD_NOT_ALLOWED.problem(format!("{path} does not support {method}"))
}

/// 503: the node is starting, or its data is lost.
pub(crate) fn not_ready(why: impl Into<String>) -> Box<Problem> {
    Box::new(errors::NOT_READY.problem(why).retryable())
}

pub(crate) fn internal(detail: impl Into<String>) -> Problem {
    errors::INTERNAL.problem(detail)
}
