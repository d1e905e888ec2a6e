//! The `fetch` of actions. The egress policy applies to the resolved address of every connection,
//! including those of redirects.

use std::{error::Error, io, net::IpAddr, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use flower_api::{egress::Policy, wire::Problem};
use flower_engine::js::action::Failed;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use parking_lot::Mutex;
use reqwest::{Client, Url, dns};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    broken,
    requests::{Context, Outcome},
};
use crate::{
    config::AppOptions,
    net::otlp::{self, SpanKind},
};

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
    headers: WireHeaders,
    body: Option<WireBody>,
}

/// Resolves names to the addresses that the policy allows.
struct Resolver(Policy);

impl dns::Resolve for Resolver {
    fn resolve(&self, name: dns::Name) -> dns::Resolving {
        let policy = self.0.clone();
        Box::pin(async move {
            let name = name.as_str();
            let found = tokio::net::lookup_host((name, 0)).await?;
            let allowed = Vec::from_iter(found.filter(|to| policy.allows(Some(name), to.ip())));
            match allowed.is_empty() {
                true => Err(io::Error::other(refusal(name)).into()),
                false => Ok(Box::new(allowed.into_iter()) as dns::Addrs),
            }
        })
    }
}

fn refusal(host: &str) -> String {
    format!(
        "{host} is a private, loopback or link-local destination; to allow it, add it to \
         spec.app.egress.allow or FLOWER_EGRESS_ALLOW"
    )
}

pub(super) struct Fetcher {
    policy: Policy,
    mock: Option<Url>,
    body_bytes: usize,
    /// For `http` and for `https`, each created on first use.
    clients: Mutex<[Option<Client>; 2]>,
}

impl Fetcher {
    pub fn new(options: &AppOptions) -> Self {
        Self {
            policy: options.egress.clone(),
            mock: options.fetch_mock.clone(),
            body_bytes: options.body_bytes,
            clients: Mutex::default(),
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

    fn client(&self, url: &Url) -> Result<Client, String> {
        let literal = url
            .host_str()
            .map(|host| host.trim_matches(['[', ']']).parse::<IpAddr>());
        if let Some(Ok(address)) = literal
            && !self.policy.allows(None, address)
        {
            return Err(refusal(&address.to_string()));
        }
        let known = &mut self.clients.lock()[usize::from(url.scheme() == "https")];
        if let Some(client) = known {
            return Ok(client.clone());
        }
        let builder = otlp::client_for(url)
            .redirect(reqwest::redirect::Policy::none())
            .dns_resolver(Arc::new(Resolver(self.policy.clone())))
            .pool_max_idle_per_host(16);
        Ok(known.insert(builder.build().map_err(cause)?).clone())
    }

    async fn send(&self, mut request: reqwest::Request) -> Result<reqwest::Response, String> {
        let url = request.url().clone();
        if !matches!(url.scheme(), "http" | "https")
            || !url.username().is_empty()
            || url.password().is_some()
        {
            return Err("the URL must be http or https, without a user name or password".into());
        }
        let body = request.body().and_then(reqwest::Body::as_bytes);
        if matches!(*request.method(), Method::POST | Method::PUT)
            && body.is_none_or(<[u8]>::is_empty)
        {
            // As the Fetch standard requires; some servers respond with 411 otherwise.
            request
                .headers_mut()
                .insert(header::CONTENT_LENGTH, HeaderValue::from(0));
        }
        if let Some(mock) = &self.mock {
            let original = HeaderValue::try_from(url.as_str()).map_err(|why| why.to_string())?;
            request.headers_mut().insert("flower-fetch-url", original);
            *request.url_mut() = mock.clone();
        }
        let sent = self.client(request.url())?.execute(request);
        let response = sent.await.map_err(cause)?;
        match response.headers().contains_key("flower-fetch-error") && self.mock.is_some() {
            true => Err(response.text().await.map_err(cause)?),
            false => Ok(response),
        }
    }

    /// Sends a request and follows its redirects. Returns the last response and its URL.
    async fn follow(
        &self,
        mut request: reqwest::Request,
        mode: &str,
    ) -> Result<(reqwest::Response, Url), String> {
        for _ in 0..=MAX_REDIRECTS {
            let response = self
                .send(request.try_clone().ok_or("the body cannot be sent")?)
                .await?;
            let location = response.headers().get(header::LOCATION);
            let redirects =
                matches!(response.status().as_u16(), 301..=303 | 307 | 308) && mode != "manual";
            let Some(location) = location.filter(|_| redirects) else {
                return Ok((response, request.url().clone()));
            };
            if mode == "error" {
                return Err("the response is a redirect".into());
            }
            let next = request
                .url()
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
fn redirect(request: &mut reqwest::Request, status: StatusCode, to: Url) {
    let becomes_get = match status.as_u16() {
        303 => request.method() != Method::HEAD,
        301 | 302 => request.method() == Method::POST,
        _ => false,
    };
    if becomes_get {
        (*request.method_mut(), *request.body_mut()) = (Method::GET, None);
        request.headers_mut().remove(header::CONTENT_TYPE);
    }
    if to.origin() != request.url().origin() {
        for name in [
            header::AUTHORIZATION,
            header::COOKIE,
            header::PROXY_AUTHORIZATION,
        ] {
            request.headers_mut().remove(name);
        }
    }
    *request.url_mut() = to;
}

/// The innermost reason for a failure. The outer ones include the URL, which may hold a credential.
fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let chain = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    chain.last().map(ToString::to_string).unwrap_or_default()
}

pub(super) async fn fetch(context: &Context, request: Request) -> Outcome {
    let group = &context.actions.node.group;
    let url = Url::parse(&request.url).map_err(|why| json!({ "message": why.to_string() }))?;
    let host = context
        .redactor
        .apply(url.host_str().unwrap_or_default())
        .into_owned();
    let tracer = group.workers.observer().tracer();
    let span = tracer.zip(context.call.scope.trace());
    let span = span.map(|(tracer, parent)| tracer.child(parent, format!("fetch {host}")));
    let traceparent = span.as_ref().map(|span| otlp::traceparent(span.context));
    let result = exchange(context, request, url, traceparent).await;
    if let Some((tracer, mut span)) = tracer.zip(span) {
        span.kind = SpanKind::Client;
        span.attributes
            .push(("server.address", host.clone().into()));
        match &result {
            Ok(response) => span
                .attributes
                .push(("http.response.status_code", response["status"].clone())),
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
    traceparent: Option<HeaderValue>,
) -> Result<Value, String> {
    let fetcher = &context.actions.fetcher;
    let method = wanted.method.parse().map_err(|_| "the method is invalid")?;
    let mut request = reqwest::Request::new(method, url.clone());
    *request.headers_mut() = from_wire(wanted.headers).ok_or("a header is invalid")?;
    // Responses are not decompressed.
    request.headers_mut().remove(header::ACCEPT_ENCODING);
    if let Some(traceparent) = traceparent {
        request
            .headers_mut()
            .entry(otlp::TRACEPARENT)
            .or_insert(traceparent);
    }
    let body = wanted.body.map(WireBody::into_bytes);
    if body
        .as_ref()
        .is_some_and(|body| body.len() > fetcher.body_bytes)
    {
        return Err(fetcher.too_large("the request body"));
    }
    *request.body_mut() = body.map(Into::into);
    let (mut response, last) = fetcher.follow(request, &wanted.redirect).await?;
    let (mut body, mut memory) = (Vec::new(), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        if body.len() + chunk.len() > fetcher.body_bytes {
            return Err(fetcher.too_large("the response body"));
        }
        memory.push(
            context
                .actions
                .reserve(chunk.len())
                .map_err(|problem| problem.detail)?,
        );
        body.extend_from_slice(&chunk);
    }
    Ok(json!({
        "status": response.status().as_u16(),
        "statusText": response.status().canonical_reason().unwrap_or_default(),
        "headers": to_wire(response.headers()),
        "url": last.as_str(),
        "redirected": last != url,
        "body": WireBody::of(&body),
    }))
}
