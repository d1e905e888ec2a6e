//! The client for requests to other nodes. It adds their credentials, deadline and trace, tells
//! requests that were never sent from those that may have run, and never retries.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::wire::Problem;
use flower_engine::{LogScope, fair::Account};
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header::AUTHORIZATION};
use http_body::Frame;
use http_body_util::{BodyExt, Full, Limited, StreamBody, combinators::UnsyncBoxBody};
use hyper_util::{
    client::legacy::{self, Client},
    rt::{TokioExecutor, TokioTimer},
};
use serde::de::DeserializeOwned;

use super::{
    dial::{BufferedResponse, Dialer},
    names, otlp,
    turns::Turns,
};
use crate::env::{Env, Mono};

/// The other node's deadline is this much earlier, so that its error arrives in time.
pub const MARGIN: Duration = Duration::from_millis(100);

/// The HTTP/2 ping interval and timeout, so that calls do not hang on a dead leader.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The leader reads bodies up to this size without queueing them behind large ones.
pub const SMALL_BYTES: u64 = 64 * 1024;

/// Concurrent small calls to one node, which is as many streams as it allows.
const SMALL_CALLS: usize = 256;
/// Concurrent large calls. Each may occupy a 16th of the connection's flow control window.
const LARGE_CALLS: usize = 8;

/// Why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// It was never sent.
    NotSent,
    /// It was sent and may have run.
    Broken,
}

impl From<legacy::Error> for NoAnswer {
    fn from(error: legacy::Error) -> Self {
        debug!(%error, "cannot send a request to another node");
        match error.is_connect() {
            true => Self::NotSent,
            false => Self::Broken,
        }
    }
}

/// On whose behalf a request is sent.
#[derive(Debug, Clone)]
pub struct Origin {
    /// The id of the client's request.
    pub request_id: Arc<str>,
    /// The credentials.
    pub authorization: Option<HeaderValue>,
    /// Whether it came from another member, and so is not forwarded again.
    pub forwarded: bool,
    /// When the response is no longer awaited.
    pub deadline: Mono,
}

/// A request for another node.
#[derive(Clone, Default)]
pub struct Outgoing {
    /// Its method.
    pub method: Method,
    /// Its path and query.
    pub path: String,
    /// Its headers, without those of its [`Origin`].
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
    /// Whose turn it takes.
    pub account: Account,
}

impl Outgoing {
    /// A request without headers.
    pub fn new(method: Method, path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        Self {
            method,
            path: path.into(),
            body: body.into(),
            ..Self::default()
        }
    }

    /// Adds a header, unless its value is invalid.
    #[must_use]
    pub fn with(mut self, name: HeaderName, value: impl TryInto<HeaderValue>) -> Self {
        if let Ok(value) = value.try_into() {
            self.headers.append(name, value);
        }
        self
    }

    /// Adds a header if there is a value.
    #[must_use]
    pub fn with_any(self, name: HeaderName, value: Option<impl TryInto<HeaderValue>>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// Keeps the member that receives it from forwarding it again.
    #[must_use]
    pub fn forwarded(self) -> Self {
        self.with(names::FORWARDED_BY, HeaderValue::from_static("1"))
    }
}

/// A body that is sent or received as it is produced.
pub type Streamed = UnsyncBoxBody<Bytes, io::Error>;

/// The connections to other nodes. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    env: Env,
    small: Client<Dialer, Full<Bytes>>,
    /// A separate pool for large bodies. The leader leaves them unread while they queue, which
    /// would block the other calls on their connection.
    large: Client<Dialer, Full<Bytes>>,
    /// One HTTP/1.1 connection for each request, so that a slow reader stalls no other.
    streams: Client<Dialer, Streamed>,
    small_turns: Turns,
    /// Limits concurrent large calls, so that those queued at the leader do not block the rest.
    large_turns: Turns,
    response_bytes: usize,
}

impl Peers {
    /// Creates a pool that accepts responses of up to `response_bytes`.
    pub fn new(env: &Env, response_bytes: usize) -> Self {
        let dialer = Dialer::new(env.net.clone(), env.clock.clone());
        let client = || {
            Client::builder(TokioExecutor::new())
                .http2_only(true)
                .timer(TokioTimer::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(Duration::from_secs(60))
                .http2_keep_alive_interval(KEEP_ALIVE)
                .http2_keep_alive_timeout(2 * KEEP_ALIVE)
                .http2_keep_alive_while_idle(true)
                .build(dialer.clone())
        };
        Self {
            env: env.clone(),
            small: client(),
            large: client(),
            streams: Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(dialer.clone()),
            small_turns: Turns::new(env.clock.clone(), SMALL_CALLS),
            large_turns: Turns::new(env.clock.clone(), LARGE_CALLS),
            response_bytes,
        }
    }

    /// Sends a request to the node at `address`.
    ///
    /// # Errors
    /// See [`NoAnswer`]; `Broken` when the deadline comes after it was sent.
    pub async fn send(
        &self,
        address: &str,
        request: Outgoing,
        origin: &Origin,
    ) -> Result<BufferedResponse, NoAnswer> {
        let (client, turns) = match request.body.len() as u64 <= SMALL_BYTES {
            true => (&self.small, &self.small_turns),
            false => (&self.large, &self.large_turns),
        };
        let turn = turns.take(address, request.account);
        let turn = self.env.until(origin.deadline, turn).await;
        let _turn = turn.ok_or(NoAnswer::NotSent)?;
        let request = self.build(address, request, origin)?.map(Full::new);
        let reply = async { self.collect(client.request(request).await?).await };
        let late = Err(NoAnswer::Broken);
        self.env.until(origin.deadline, reply).await.unwrap_or(late)
    }

    /// Like [`Self::send`], for a response of JSON or a problem. Any other is `Broken`.
    pub async fn ask<T: DeserializeOwned>(
        &self,
        address: &str,
        request: Outgoing,
        origin: &Origin,
    ) -> Result<Result<T, Box<Problem>>, NoAnswer> {
        let response = self.send(address, request, origin).await?;
        let decoded = match response.status.is_success() {
            true => serde_json::from_slice(&response.body).map(Ok),
            false => serde_json::from_slice(&response.body).map(Err),
        };
        decoded.map_err(|_| NoAnswer::Broken)
    }

    /// Sends a request on a connection of its own, and waits for the head of its response until
    /// `head_deadline`. `rest` follows the request's body.
    pub async fn open(
        &self,
        address: &str,
        request: Outgoing,
        rest: Option<stream::BoxStream<'static, io::Result<Bytes>>>,
        origin: &Origin,
        head_deadline: Mono,
    ) -> Result<Response<Streamed>, NoAnswer> {
        let request = self
            .build(address, request, origin)?
            .map(|first| match rest {
                None => Full::new(first).map_err(io::Error::other).boxed_unsync(),
                Some(rest) => {
                    let chunks = stream::iter([Ok(first)]).chain(rest);
                    StreamBody::new(chunks.map_ok(Frame::data)).boxed_unsync()
                }
            });
        let response = self.env.until(head_deadline, self.streams.request(request));
        let response = response.await.ok_or(NoAnswer::Broken)??;
        Ok(response.map(|body| body.map_err(io::Error::other).boxed_unsync()))
    }

    /// Reads the whole body of a response.
    pub async fn collect<B: http_body::Body<Error: std::error::Error + Send + Sync + 'static>>(
        &self,
        response: Response<B>,
    ) -> Result<BufferedResponse, NoAnswer> {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, self.response_bytes).collect().await;
        Ok(BufferedResponse {
            status: head.status,
            headers: head.headers,
            body: body.map_err(|_| NoAnswer::Broken)?.to_bytes(),
        })
    }

    fn build(
        &self,
        address: &str,
        request: Outgoing,
        origin: &Origin,
    ) -> Result<Request<Bytes>, NoAnswer> {
        let left = (origin.deadline - self.env.clock.mono()).saturating_sub(MARGIN);
        let mut request = request
            .with(names::REQUEST_ID, &*origin.request_id)
            .with(names::DEADLINE_MS, left.as_millis() as u64)
            .with_any(AUTHORIZATION, origin.authorization.clone());
        let scope = LogScope::current();
        (request.headers).extend(otlp::headers(scope.trace(), scope.trace_state()));
        let uri = format!("http://{address}{}", request.path).try_into();
        let mut built = Request::new(request.body);
        *built.uri_mut() = uri.map_err(|_| NoAnswer::NotSent)?;
        (*built.method_mut(), *built.headers_mut()) = (request.method, request.headers);
        Ok(built)
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, future::pending};

    use flower_store::SimDisk;
    use hyper::{body::Incoming, server::conn::http2, service::service_fn};
    use hyper_util::rt::TokioIo;
    use tokio::net::TcpListener;

    use super::*;

    /// A leader that has no memory for large bodies, and reads none.
    async fn full_leader() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let response = |request: Request<Incoming>| async {
            let (head, body) = request.into_parts();
            if head.uri.path() == "/large" {
                let _unread = body;
                pending::<()>().await;
            } else {
                body.collect().await.unwrap();
            }
            Ok::<_, Infallible>(Response::new(Full::<Bytes>::default()))
        };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let server = http2::Builder::new(TokioExecutor::new());
                let serving = server.serve_connection(TokioIo::new(stream), service_fn(response));
                tokio::spawn(async { serving.await.ok() });
            }
        });
        address
    }

    #[tokio::test]
    async fn small_calls_do_not_wait_behind_large_ones() {
        let env = Env::real(Arc::new(SimDisk::new(1))).unwrap();
        let (peers, leader) = (Peers::new(&env, 1024), full_leader().await);
        let origin = Origin {
            request_id: "test".into(),
            authorization: None,
            forwarded: false,
            deadline: env.clock.mono() + Duration::from_secs(120),
        };
        let call = |path: &str, bytes: usize| {
            let request = Outgoing::new(Method::POST, format!("/{path}"), vec![b' '; bytes]);
            let (peers, leader, origin) = (peers.clone(), leader.clone(), origin.clone());
            async move { peers.send(&leader, request, &origin).await }
        };
        let large: Vec<_> = (0..4)
            .map(|_| tokio::spawn(call("large", 1 << 20)))
            .collect();
        for _ in 0..20 {
            let response = call("small", 100).await.expect("an answer");
            assert!(response.status.is_success());
        }
        large.iter().for_each(tokio::task::JoinHandle::abort);
    }
}
