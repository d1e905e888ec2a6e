//! The `fetch` of actions: redirects, limits and decoding, on top of the single requests that
//! [`External`] sends.

mod integrity;

use std::sync::Arc;

use bytes::Bytes;
use flower_runtime::{
    config::AppOptions,
    env::{External, RequestBody, ResponseBody},
    net::otlp::{self, SpanKind},
};
use futures::{StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    requests::{Context, HostResult},
    streams::{self, Coding, Source},
    wire::{WireBody, WireHeaders, from_wire, stated_length, to_wire},
};
use integrity::Integrity;

const MAX_REDIRECTS: usize = 10;
/// A body that states at most this length is received with its head, which frees its connection.
const SMALL_BYTES: u64 = 64 << 10;
/// While an action has this many unread bodies, each of which holds a connection, further ones are
/// received with their heads too.
const MAX_UNREAD: usize = 32;

#[derive(Deserialize)]
pub(super) struct FetchRequest {
    method: String,
    url: String,
    redirect: String,
    integrity: String,
    headers: WireHeaders,
    body: Option<WireBody>,
}

/// The request to send next.
struct Outgoing {
    method: Method,
    url: Url,
    headers: HeaderMap,
    /// `None` once a stream has been sent.
    body: Option<RequestBody>,
}

pub(super) struct Fetcher {
    external: Arc<dyn External>,
    mock: Option<Url>,
    body_bytes: usize,
}

impl Fetcher {
    pub fn new(options: &AppOptions, external: Arc<dyn External>) -> Self {
        Self {
            external,
            mock: options.fetch_mock.clone(),
            body_bytes: options.body_bytes,
        }
    }

    /// Fails if a body is too large to be held whole.
    pub fn check_size(&self, what: &str, bytes: usize) -> Result<(), String> {
        match bytes > self.body_bytes {
            true => Err(format!(
                "{what} exceeds {} bytes (FLOWER_LIMIT_ACTION_BODY); stream it",
                self.body_bytes
            )),
            false => Ok(()),
        }
    }

    async fn send(&self, outgoing: &mut Outgoing) -> Result<http::Response<ResponseBody>, String> {
        let url = &outgoing.url;
        if !matches!(url.scheme(), "http" | "https")
            || !url.username().is_empty()
            || url.password().is_some()
        {
            return Err("the URL must be http or https, without a user name or password".into());
        }
        let mut headers = outgoing.headers.clone();
        let body = match &outgoing.body {
            Some(RequestBody::Whole(bytes)) => {
                if matches!(outgoing.method, Method::POST | Method::PUT) && bytes.is_empty() {
                    // As the Fetch standard requires; some servers respond with 411 otherwise.
                    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(0));
                }
                RequestBody::Whole(bytes.clone())
            }
            _ => (outgoing.body.take()).ok_or("a redirect cannot repeat a streamed body")?,
        };
        if self.mock.is_some() {
            let original = HeaderValue::try_from(url.as_str()).map_err(|why| why.to_string())?;
            headers.insert("flower-fetch-url", original);
        }
        let target = self.mock.as_ref().unwrap_or(url).as_str().parse();
        let mut request = http::Request::new(body);
        *request.uri_mut() = target.map_err(|why| format!("the URL is invalid: {why}"))?;
        *request.method_mut() = outgoing.method.clone();
        *request.headers_mut() = headers;
        let response = self.external.send(request).await?;
        if response.headers().contains_key("flower-fetch-error") && self.mock.is_some() {
            let chunks: Vec<Bytes> = response.into_body().try_collect().await?;
            return Err(String::from_utf8_lossy(&chunks.concat()).into_owned());
        }
        Ok(response)
    }

    /// Sends a request and follows its redirects. Returns the last response and its URL.
    async fn follow(
        &self,
        mut request: Outgoing,
        mode: &str,
    ) -> Result<(http::Response<ResponseBody>, Url), String> {
        for _ in 0..=MAX_REDIRECTS {
            let response = self.send(&mut request).await?;
            let location = response.headers().get(header::LOCATION);
            let redirects =
                matches!(response.status().as_u16(), 301..=303 | 307 | 308) && mode != "manual";
            let Some(location) = location.filter(|_| redirects) else {
                return Ok((response, request.url));
            };
            if mode == "error" {
                return Err("the response is a redirect".into());
            }
            let next = request
                .url
                .join(&String::from_utf8_lossy(location.as_bytes()));
            redirect(
                &mut request,
                response.status(),
                next.map_err(|_| "a redirect has an invalid location")?,
            );
        }
        Err(format!("there were more than {MAX_REDIRECTS} redirects"))
    }
}

/// Turns a request into the one that follows a redirect, as the Fetch standard does.
fn redirect(request: &mut Outgoing, status: StatusCode, to: Url) {
    let becomes_get = match status.as_u16() {
        303 => request.method != Method::HEAD,
        301 | 302 => request.method == Method::POST,
        _ => false,
    };
    if becomes_get {
        request.method = Method::GET;
        request.body = Some(RequestBody::Whole(Bytes::new()));
        for name in ["encoding", "language", "length", "location", "type"] {
            request.headers.remove(format!("content-{name}"));
        }
    }
    if to.origin() != request.url.origin() {
        for name in [
            header::AUTHORIZATION,
            header::COOKIE,
            header::PROXY_AUTHORIZATION,
        ] {
            request.headers.remove(name);
        }
    }
    request.url = to;
}

pub(super) async fn fetch(context: &Context, request: FetchRequest) -> HostResult {
    let group = &context.actions.node.group;
    let url = Url::parse(&request.url).map_err(|why| json!({ "message": why.to_string() }))?;
    let host = context
        .redactor
        .apply(url.host_str().unwrap_or_default())
        .into_owned();
    let tracer = group.workers.observer().tracer();
    let scope = &context.call.scope;
    let mut span = tracer.and_then(|tracer| tracer.within(scope, format!("fetch {host}")));
    if let Some(span) = &mut span {
        span.kind = SpanKind::Client;
        span.set_method(&request.method);
        span.attributes
            .push(("server.address", host.clone().into()));
        let port = url.port_or_known_default();
        span.attributes
            .extend(port.map(|port| ("server.port", port.into())));
    }
    let trace = otlp::headers(span.as_ref().map(|span| span.context), scope.trace_state());
    let failure = format!("fetch from {host} failed");
    let result = exchange(context, request, url, trace.collect(), &failure).await;
    if let Some((tracer, mut span)) = tracer.zip(span) {
        match &result {
            Ok(response) => span.set_status(response["status"].as_u64().unwrap_or_default() as u16),
            Err(_) => span.error = Some("fetch-failed".into()),
        }
        tracer.finish(span, group.now());
    }
    result.map_err(|why| json!({ "message": format!("{failure}: {why}") }))
}

fn outgoing(context: &Context, wanted: FetchRequest, url: Url) -> Result<Outgoing, String> {
    let stated = stated_length(&wanted.headers);
    let mut headers = from_wire(wanted.headers).ok_or("a header is invalid")?;
    let body = match wanted.body {
        Some(WireBody::Stream(_) | WireBody::Pipe(_)) => {
            let mut source = context.streams.take(wanted.body)?;
            if let Some(length) = source.length.or(stated) {
                headers.insert(header::CONTENT_LENGTH, length.into());
                source = source.with_length(length);
            }
            RequestBody::Stream(source.chunks)
        }
        whole => {
            let bytes = whole.and_then(WireBody::into_whole).unwrap_or_default();
            (context.actions.fetcher).check_size("the request body", bytes.len())?;
            RequestBody::Whole(bytes)
        }
    };
    Ok(Outgoing {
        method: wanted.method.parse().map_err(|_| "the method is invalid")?,
        url,
        headers,
        body: Some(body),
    })
}

/// `failure` starts the message of an error that the body has later.
async fn exchange(
    context: &Context,
    wanted: FetchRequest,
    url: Url,
    trace: HeaderMap,
    failure: &str,
) -> Result<Value, String> {
    let (integrity, mode) = (
        Integrity::parse(&wanted.integrity)?,
        wanted.redirect.clone(),
    );
    let mut request = outgoing(context, wanted, url.clone())?;
    if !request.headers.contains_key(otlp::TRACEPARENT) {
        request.headers.extend(trace);
    }
    let is_head = request.method == Method::HEAD;
    let (response, last) = context.actions.fetcher.follow(request, &mode).await?;
    let (mut head, chunks) = response.into_parts();
    let length = match is_head || matches!(head.status.as_u16(), 204 | 205 | 304) {
        true => Some(0),
        false => stated_length(&to_wire(&head.headers)),
    };
    let mut source = Source { chunks, length };
    if length != Some(0) {
        for coding in Coding::of_headers(&head.headers)? {
            source = streams::decode(source, coding, context.memory.clone());
            // Without the headers of the encoded form, an endpoint can return the response as it is.
            head.headers.remove(header::CONTENT_ENCODING);
            head.headers.remove(header::CONTENT_LENGTH);
        }
    }
    let is_small = source.length.is_some_and(|length| length <= SMALL_BYTES);
    let body = if is_small || integrity.is_some() || context.streams.unread() >= MAX_UNREAD {
        let bytes = streams::collect(context, source).await?;
        integrity.map_or(Ok(()), |integrity| integrity.verify(&bytes))?;
        WireBody::of(&bytes)
    } else {
        let failure = failure.to_owned();
        source.chunks = (source
            .chunks
            .map_err(move |why| format!("{failure}: {why}")))
        .boxed();
        Some(context.streams.add(source))
    };
    Ok(json!({
        "status": head.status.as_u16(),
        "statusText": head.status.canonical_reason().unwrap_or_default(),
        "headers": to_wire(&head.headers),
        "url": last.as_str(),
        "redirected": last != url,
        "body": body,
    }))
}
