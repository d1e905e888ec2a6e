//! CORS support. A setting lists the allowed origins. Without it no headers are added, so browsers
//! block cross-origin access.

use axum::{body::Body, extract::Request, middleware::Next, response::Response};
use flower_runtime::config::CorsOrigins;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

const METHODS: &str = "GET, POST, PATCH";
const HEADERS: &str = "authorization, content-type, idempotency-key, if-none-match, \
                       if-range, range, last-event-id, flower-read, \
                       flower-request-id, traceparent, tracestate";
const EXPOSED: &str = "etag, retry-after, idempotency-key, flower-revision, flower-group, flower-deployment, \
                       flower-read-served, flower-request-id, flower-replayed, flower-result, \
                       flower-receipt-expires, accept-ranges, content-disposition, content-range";
/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE: &str = "600";

/// Responds to preflight requests, and adds CORS headers to all other responses.
pub(crate) async fn apply(origins: CorsOrigins, request: Request, next: Next) -> Response {
    let origin = request.headers().get(header::ORIGIN).cloned();
    let allowed = origin.filter(|o| o.to_str().is_ok_and(|o| origins.allows(o)));
    let asks = request
        .headers()
        .contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    let preflight = request.method() == Method::OPTIONS && asks;
    let mut response = match (&allowed, preflight) {
        (Some(_), true) => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NO_CONTENT;
            let headers = response.headers_mut();
            let set = |headers: &mut HeaderMap, name, value| {
                headers.insert(name, HeaderValue::from_static(value));
            };
            set(headers, header::ACCESS_CONTROL_ALLOW_METHODS, METHODS);
            set(headers, header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
            set(headers, header::ACCESS_CONTROL_MAX_AGE, MAX_AGE);
            response
        }
        _ => next.run(request).await,
    };
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    if let Some(origin) = allowed {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let exposed = HeaderValue::from_static(EXPOSED);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    }
    response
}
