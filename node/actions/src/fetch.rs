//! The rules and the client for the HTTP requests of actions.

use std::sync::Arc;

use bytes::Bytes;
use flower_runtime::{
    config::ActionSettings,
    env::{External, RequestBody, ResponseBody},
};
use futures::TryStreamExt;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use reqwest::Url;

/// The request to send next.
pub(crate) struct Outgoing {
    pub(crate) method: Method,
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
    /// `None` once a stream has been sent.
    pub(crate) body: Option<RequestBody>,
}

pub(crate) struct Fetcher {
    external: Arc<dyn External>,
    mock: Option<Url>,
    body_bytes: usize,
}

impl Fetcher {
    pub fn new(options: &ActionSettings, external: Arc<dyn External>) -> Self {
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
    pub(crate) async fn follow(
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
pub(crate) fn redirect(request: &mut Outgoing, status: StatusCode, to: Url) {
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

pub(crate) const MAX_REDIRECTS: usize = 10;
