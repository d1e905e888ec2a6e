//! The `fetch` of actions: redirects, limits and decoding, on top of the single requests that
//! [`External`] sends.

mod encoding;
mod integrity;

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use flower_api::wire::Problem;
use flower_engine::js::action::Failed;
use futures::TryStreamExt;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    broken,
    memory::Reservation,
    requests::{Context, Outcome},
};
use crate::{
    config::AppOptions,
    env::{External, ResponseBody},
    net::otlp::{self, SpanKind},
};
use integrity::Integrity;

const MAX_REDIRECTS: usize = 10;
/// Headers about one connection or its framing, which an application cannot set.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "content-length",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// A body as JavaScript exchanges it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum WireBody {
    Text(String),
    Base64(String),
}

impl WireBody {
    /// `None` for an empty body. Its JSON is at most twice as large as the bytes.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let is_plain = |text: &&str| {
            text.bytes()
                .all(|byte| byte >= b' ' || b"\t\n\r".contains(&byte))
        };
        Some(match str::from_utf8(bytes).ok().filter(is_plain) {
            Some("") => return None,
            Some(text) => Self::Text(text.to_owned()),
            None => Self::Base64(STANDARD.encode(bytes)),
        })
    }

    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Text(text) => text.into(),
            Self::Base64(text) => STANDARD.decode(text).unwrap_or_default().into(),
        }
    }
}

/// Headers as JavaScript exchanges them: each character stands for one byte.
pub(crate) type WireHeaders = Vec<(String, String)>;

pub(crate) fn to_wire(headers: &HeaderMap) -> WireHeaders {
    let text = |value: &HeaderValue| value.as_bytes().iter().copied().map(char::from).collect();
    headers
        .iter()
        .map(|(name, value)| (name.to_string(), text(value)))
        .collect()
}

/// `None` if a header is invalid or there are too many.
pub(crate) fn from_wire(wire: WireHeaders) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in wire
        .into_iter()
        .filter(|(name, _)| !HOP_BY_HOP.contains(&&**name))
    {
        let bytes = value
            .chars()
            .map(|c| u8::try_from(c).ok())
            .collect::<Option<Vec<_>>>()?;
        let (name, value) = (
            HeaderName::try_from(name).ok()?,
            HeaderValue::from_bytes(&bytes).ok()?,
        );
        headers.try_append(name, value).ok()?;
    }
    Some(headers)
}

/// The response of an endpoint.
#[derive(Deserialize)]
pub(crate) struct Response {
    pub status: u16,
    pub headers: WireHeaders,
    pub body: Option<WireBody>,
}

/// The failure to report for an endpoint's response, if its status is that of a server error.
pub(super) fn server_error(response: &str) -> Option<Problem> {
    #[derive(Deserialize)]
    struct Head {
        status: u16,
    }
    let Head { status } = serde_json::from_str(response).ok()?;
    let detail = || format!("the endpoint responded with status {status}");
    (status >= 500).then(|| {
        Problem::new(
            status,
            &format!("status-{status}"),
            "Server error",
            detail(),
        )
    })
}

#[derive(Deserialize)]
pub(super) struct Request {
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
    body: Bytes,
}

/// A response body that counts against the body limit and the memory of actions.
struct Buffer<'a> {
    context: &'a Context,
    bytes: Vec<u8>,
    memory: Vec<Reservation>,
}

impl<'a> Buffer<'a> {
    fn new(context: &'a Context) -> Self {
        Self {
            context,
            bytes: Vec::new(),
            memory: Vec::new(),
        }
    }

    fn push(
        &mut self,
        chunk: &[u8],
        reserved: Result<Reservation, Box<Problem>>,
    ) -> Result<(), String> {
        let fetcher = &self.context.actions.fetcher;
        if self.bytes.len() + chunk.len() > fetcher.body_bytes {
            return Err(fetcher.too_large("the response body"));
        }
        self.memory
            .push(reserved.map_err(|problem| problem.detail)?);
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }

    /// Decodes the body, and removes the headers that described its encoded form. An endpoint can
    /// then return the response as it is.
    fn decoded(mut self, headers: &mut HeaderMap) -> Result<Self, String> {
        if self.bytes.is_empty() {
            return Ok(self);
        }
        for coding in encoding::codings(headers)? {
            let mut decoded = Self::new(self.context);
            coding.decode(&self.bytes, |chunk| {
                decoded.push(chunk, self.context.memory.reserve_now(chunk.len()))
            })?;
            self = decoded;
            headers.remove(header::CONTENT_ENCODING);
            headers.remove(header::CONTENT_LENGTH);
        }
        Ok(self)
    }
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

    fn too_large(&self, what: &str) -> String {
        format!(
            "{what} exceeds {} bytes (FLOWER_LIMIT_ACTION_BODY)",
            self.body_bytes
        )
    }

    /// Passes on the JSON of an endpoint's response if it is within the limits.
    pub fn check_response(&self, name: &str, json: String) -> Result<String, Failed> {
        let response: Response = serde_json::from_str(&json)
            .map_err(|_| broken(name, "its response is invalid".into()))?;
        let head: usize = response
            .headers
            .iter()
            .map(|(name, value)| name.len() + value.len() + 4)
            .sum();
        if response
            .body
            .is_some_and(|body| body.into_bytes().len() > self.body_bytes)
        {
            return Err(broken(name, self.too_large("the body of its response")));
        }
        match head > 32 << 10 {
            true => Err(broken(
                name,
                "the headers of its response exceed 32 KiB".into(),
            )),
            false => Ok(json),
        }
    }

    async fn send(&self, outgoing: &Outgoing) -> Result<http::Response<ResponseBody>, String> {
        let url = &outgoing.url;
        if !matches!(url.scheme(), "http" | "https")
            || !url.username().is_empty()
            || url.password().is_some()
        {
            return Err("the URL must be http or https, without a user name or password".into());
        }
        let mut headers = outgoing.headers.clone();
        if matches!(outgoing.method, Method::POST | Method::PUT) && outgoing.body.is_empty() {
            // As the Fetch standard requires; some servers respond with 411 otherwise.
            headers.insert(header::CONTENT_LENGTH, HeaderValue::from(0));
        }
        if self.mock.is_some() {
            let original = HeaderValue::try_from(url.as_str()).map_err(|why| why.to_string())?;
            headers.insert("flower-fetch-url", original);
        }
        let target = self.mock.as_ref().unwrap_or(url).as_str().parse();
        let mut request = http::Request::new(outgoing.body.clone());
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
            let response = self.send(&request).await?;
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
        request.body.clear();
        request.headers.remove(header::CONTENT_TYPE);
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

pub(super) async fn fetch(context: &Context, request: Request) -> Outcome {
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
    let result = exchange(context, request, url, trace.collect()).await;
    if let Some((tracer, mut span)) = tracer.zip(span) {
        match &result {
            Ok(response) => span.set_status(response["status"].as_u64().unwrap_or_default() as u16),
            Err(_) => span.error = Some("fetch-failed".into()),
        }
        tracer.finish(span, group.now());
    }
    result.map_err(|why| json!({ "message": format!("fetch from {host} failed: {why}") }))
}

async fn exchange(
    context: &Context,
    wanted: Request,
    url: Url,
    trace: HeaderMap,
) -> Result<Value, String> {
    let fetcher = &context.actions.fetcher;
    let integrity = Integrity::parse(&wanted.integrity)?;
    let mut request = Outgoing {
        method: wanted.method.parse().map_err(|_| "the method is invalid")?,
        url: url.clone(),
        headers: from_wire(wanted.headers).ok_or("a header is invalid")?,
        body: wanted.body.map(WireBody::into_bytes).unwrap_or_default(),
    };
    if !request.headers.contains_key(otlp::TRACEPARENT) {
        request.headers.extend(trace);
    }
    if request.body.len() > fetcher.body_bytes {
        return Err(fetcher.too_large("the request body"));
    }
    let (response, last) = fetcher.follow(request, &wanted.redirect).await?;
    let (mut head, mut chunks) = response.into_parts();
    let mut body = Buffer::new(context);
    while let Some(chunk) = chunks.try_next().await? {
        body.push(&chunk, context.memory.reserve(chunk.len()).await)?;
    }
    let body = body.decoded(&mut head.headers)?;
    if let Some(integrity) = integrity {
        integrity.verify(&body.bytes)?;
    }
    context.memory.prepay(body.memory);
    Ok(json!({
        "status": head.status.as_u16(),
        "statusText": head.status.canonical_reason().unwrap_or_default(),
        "headers": to_wire(&head.headers),
        "url": last.as_str(),
        "redirected": last != url,
        "body": WireBody::of(&body.bytes),
    }))
}
