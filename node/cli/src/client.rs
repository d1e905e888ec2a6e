//! The CLI's HTTP client. Its errors say whether the request may have reached the node. It never
//! retries, because only the caller knows which requests are safe to repeat.

pub mod sse;
mod tls;

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use reqwest::{Body, Client, RequestBuilder, Url};

pub use flower_runtime::net::dial::BufferedResponse;
pub use tls::{Connector, TlsArgs};

/// The response size limit.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// Why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoAnswer {
    /// The request was not sent, so it had no effect.
    #[error("{url} cannot be reached: {why}")]
    NotSent {
        /// The API's base URL.
        url: String,
        /// The cause.
        why: String,
    },
    /// The response was lost, so the request may have had an effect.
    #[error("{url} did not respond: {why}")]
    Lost {
        /// The API's base URL.
        url: String,
        /// The cause.
        why: String,
    },
}

/// An invalid base URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid node URL '{url}': {why}")]
pub struct BadUrl {
    url: String,
    why: String,
}

/// One API of a node, or of the Service in front of it.
#[derive(Debug, Clone)]
pub struct Api {
    base: String,
    token: Option<HeaderValue>,
    client: Client,
}

impl Api {
    /// The API at `url` (`http[s]://host:port`), called with `token`.
    ///
    /// # Errors
    /// `BadUrl` for anything but a scheme, a host and a port.
    pub fn new(url: &str, token: Option<&str>, connector: &Connector) -> Result<Self, BadUrl> {
        const EXPECTED: &str = "expected http://host:port or https://host:port";
        let bad = |why: &str| BadUrl {
            url: url.to_owned(),
            why: why.to_owned(),
        };
        let parsed: Url = url.parse().map_err(|_| bad(EXPECTED))?;
        let is_http = matches!(parsed.scheme(), "http" | "https");
        if !is_http || parsed.path() != "/" || parsed.query().is_some() {
            return Err(bad(EXPECTED));
        }
        let token = token.map(|token| HeaderValue::try_from(format!("Bearer {token}")));
        let mut token = token
            .transpose()
            .map_err(|_| bad("the token contains invalid characters"))?;
        if let Some(token) = &mut token {
            token.set_sensitive(true);
        }
        let client = connector
            .client(&parsed)
            .map_err(|why| bad(&why.to_string()))?;
        Ok(Self {
            base: url.trim_end_matches('/').to_owned(),
            token,
            client,
        })
    }

    /// The base URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Opens an event stream. An error response is buffered.
    ///
    /// # Errors
    /// `NoAnswer` if there is no response within `limit`.
    pub async fn stream(
        &self,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
        limit: Duration,
    ) -> Result<Result<Stream, BufferedResponse>, NoAnswer> {
        let opened = self.open(Method::POST, path, headers, body, limit).await?;
        Ok(opened.map(Stream::new))
    }

    /// Sends one request and streams its response. An error response is buffered.
    ///
    /// # Errors
    /// `NoAnswer` if there is no response within `limit`.
    pub async fn open(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
        limit: Duration,
    ) -> Result<Result<Chunks, BufferedResponse>, NoAnswer> {
        let request = self.request(method, path, headers, body);
        let exchange = async {
            let response = self.respond(request).await?;
            let (head, body) = response.into_parts();
            if head.status == StatusCode::OK {
                return Ok(Ok(Chunks::new(body, &self.base)));
            }
            self.whole(head, body).await.map(Err)
        };
        let in_time = tokio::time::timeout(limit, exchange).await;
        in_time.unwrap_or_else(|_| Err(self.lost(format!("no response within {limit:?}"))))
    }

    /// Sends one request and buffers its response.
    ///
    /// # Errors
    /// `NoAnswer`, which says whether the request may have had an effect.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
        limit: Duration,
    ) -> Result<BufferedResponse, NoAnswer> {
        let request = self.request(method, path, headers, body);
        let exchange = async {
            let (head, body) = self.respond(request).await?.into_parts();
            self.whole(head, body).await
        };
        let seconds = limit.as_secs_f32();
        let in_time = tokio::time::timeout(limit, exchange).await;
        in_time.unwrap_or_else(|_| Err(self.lost(format!("no response within {seconds} s"))))
    }

    fn lost(&self, why: String) -> NoAnswer {
        let url = self.base.clone();
        NoAnswer::Lost { url, why }
    }

    /// Buffers a response.
    async fn whole(
        &self,
        head: http::response::Parts,
        body: Body,
    ) -> Result<BufferedResponse, NoAnswer> {
        let read = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        Ok(BufferedResponse {
            status: head.status,
            headers: head.headers,
            body: read.map_err(|e| self.lost(causes(&*e)))?.to_bytes(),
        })
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
    ) -> RequestBuilder {
        let mut request = self.client.request(method, format!("{}{path}", self.base));
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token);
        }
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        request.body(body)
    }

    async fn respond(&self, request: RequestBuilder) -> Result<http::Response<Body>, NoAnswer> {
        let url = self.base.clone();
        request.send().await.map(Into::into).map_err(|e| {
            let e = e.without_url();
            if e.is_connect() || e.is_builder() {
                let why = not_connected(&e);
                NoAnswer::NotSent { url, why }
            } else {
                let why = causes(&e);
                NoAnswer::Lost { url, why }
            }
        })
    }
}

/// A streaming response body.
pub struct Chunks {
    body: Body,
    url: String,
}

impl Chunks {
    /// Wraps a response body from the API at `url`.
    pub fn new(body: Body, url: &str) -> Self {
        let url = url.to_owned();
        Self { body, url }
    }

    /// The next chunk, or `None` at the end.
    ///
    /// # Errors
    /// If the response is truncated.
    pub async fn next(&mut self) -> Result<Option<Bytes>, NoAnswer> {
        while let Some(frame) = self.body.frame().await {
            let frame = frame.map_err(|e| NoAnswer::Lost {
                url: self.url.clone(),
                why: causes(&e),
            })?;
            if let Ok(bytes) = frame.into_data() {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }
}

/// An open event stream.
pub struct Stream {
    chunks: Chunks,
    reader: sse::Reader,
    read: VecDeque<sse::Event>,
}

impl Stream {
    /// Parses a response body as an event stream.
    pub fn new(chunks: Chunks) -> Self {
        Self {
            chunks,
            reader: sse::Reader::default(),
            read: VecDeque::new(),
        }
    }

    /// The next event, or `None` once the stream has ended for any reason.
    pub async fn next(&mut self) -> Option<sse::Event> {
        loop {
            if let Some(event) = self.read.pop_front() {
                return Some(event);
            }
            let bytes = self.chunks.next().await.ok()??;
            self.read.extend(self.reader.take(&bytes));
        }
    }
}

/// Formats an error with its sources, because the outer errors say little.
fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let message = cause.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        next = cause.source();
    }
    text
}

/// The prefix of `why` when the host name does not resolve.
pub(crate) const UNRESOLVED: &str = "the name cannot be resolved";

fn not_connected(error: &(dyn std::error::Error + 'static)) -> String {
    let chain = || std::iter::successors(Some(error), |e| e.source());
    // Match the connector's message, because the underlying I/O error has no specific kind.
    if chain().any(|e| e.to_string() == "dns error") {
        return format!("{UNRESOLVED}: {}", root(error));
    }
    let io = chain().find_map(|e| e.downcast_ref::<std::io::Error>());
    io.map_or_else(|| root(error), flower_runtime::env::tls::explained)
}

/// The root cause. For a failed connection, the outer errors only repeat it.
fn root(error: &dyn std::error::Error) -> String {
    let mut deepest = error;
    while let Some(cause) = deepest.source() {
        deepest = cause;
    }
    deepest.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_a_base_url() {
        for good in [
            "http://127.0.0.1:7700",
            "http://db.ns.svc:7700/",
            "http://[::1]:7700",
            "https://h:1",
        ] {
            assert!(
                Api::new(good, None, &Connector::default()).is_ok(),
                "{good}"
            );
        }
        for bad in [
            "",
            "127.0.0.1:7700",
            "http://h:1/v1",
            "http://h/?x",
            "ftp://h",
        ] {
            assert!(Api::new(bad, None, &Connector::default()).is_err(), "{bad}");
        }
        assert!(Api::new("http://h:1", Some("a\nb"), &Connector::default()).is_err());
    }

    #[tokio::test]
    async fn reports_an_unresolvable_host_name() {
        let api = Api::new("http://no-such-host.invalid:1", None, &Connector::default()).unwrap();
        let limit = Duration::from_secs(30);
        let sent = api.send(Method::GET, "/", &[], Bytes::new(), limit).await;
        let Err(NoAnswer::NotSent { why, .. }) = sent else {
            panic!("{sent:?}")
        };
        assert!(why.starts_with(UNRESOLVED), "{why}");
    }

    #[tokio::test]
    async fn distinguishes_unsent_requests_from_lost_responses() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = Api::new(&url, None, &Connector::default()).unwrap();
        let cut = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            stream.readable().await.unwrap();
        });
        let send = || {
            api.send(
                Method::POST,
                "/",
                &[],
                Bytes::from("1"),
                Duration::from_secs(120),
            )
        };
        assert!(matches!(send().await, Err(NoAnswer::Lost { .. })));
        cut.await.unwrap();
        assert!(matches!(send().await, Err(NoAnswer::NotSent { .. })));
    }
}
