//! CORS support. A setting lists the allowed origins. Without it no headers are added, so browsers
//! block cross-origin access.

use std::future::ready;

use axum::{body::Body, extract::Request, response::Response};
use flower_runtime::{config::CorsOrigins, env::Fut};
use futures::FutureExt;
use http::{HeaderValue, Method, StatusCode, header};

const METHODS: &str = "GET, POST, PATCH";
const HEADERS: &str = "authorization, content-type, idempotency-key, if-none-match, \
                       if-range, range, last-event-id, flower-read, \
                       flower-request-id, traceparent, tracestate";
const EXPOSED: &str = "etag, retry-after, idempotency-key, flower-revision, flower-group, flower-deployment, \
                       flower-read-served, flower-request-id, flower-replayed, flower-result, \
                       flower-receipt-expires, accept-ranges, content-disposition, content-range";
/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE: &str = "600";

/// Responds to preflight requests, and adds CORS headers to the responses of `serve` to all others.
pub(crate) fn apply(
    origins: &CorsOrigins,
    request: Request,
    serve: impl FnOnce(Request) -> Fut<'static, Response>,
) -> Fut<'static, Response> {
    if origins.is_none() {
        return serve(request);
    }
    let headers = request.headers();
    let origin = headers.get(header::ORIGIN).cloned();
    let allowed = origin.filter(|o| o.to_str().is_ok_and(|o| origins.allows(o)));
    let is_preflight = request.method() == Method::OPTIONS
        && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let response = match allowed.is_some() && is_preflight {
        true => Box::pin(ready(preflight())),
        false => serve(request),
    };
    Box::pin(response.map(|response| with_headers(response, allowed)))
}

fn preflight() -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    for (name, value) in [
        (header::ACCESS_CONTROL_ALLOW_METHODS, METHODS),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS),
        (header::ACCESS_CONTROL_MAX_AGE, MAX_AGE),
    ] {
        (response.headers_mut()).insert(name, HeaderValue::from_static(value));
    }
    response
}

fn with_headers(mut response: Response, allowed: Option<HeaderValue>) -> Response {
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    if let Some(origin) = allowed {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let exposed = const { HeaderValue::from_static(EXPOSED) };
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
    response
}
