//! Forwards calls to the leader's client port over pooled HTTP/2 connections. Distinguishes calls
//! that were never sent from those that may have run, and never retries.

use std::time::Duration;

use bytes::Bytes;
use flower_engine::fair::Account;
use http::Request;
use http_body::Body as _;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::{
    client::legacy::Client,
    rt::{TokioExecutor, TokioTimer},
};

use super::{
    dial::{BufferedResponse, Dialer},
    turns::Turns,
};

use crate::env::{Env, Mono};

/// The HTTP/2 ping interval and timeout, so that calls do not hang on a dead leader.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// The leader reads bodies up to this size without queueing them behind large ones.
pub const SMALL_BYTES: u64 = 64 * 1024;

/// Concurrent small calls to one node, which is as many streams as it allows.
const SMALL_CALLS: usize = 256;
/// Concurrent large calls. Each may occupy a 16th of the connection's flow control window.
const LARGE_CALLS: usize = 8;

/// Why a forwarded call has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAnswer {
    /// The call was never sent.
    NotSent,
    /// The call was sent and may have run.
    Broken,
}

/// The pool of connections. Cheap to clone.
#[derive(Clone)]
pub struct Forwarder {
    env: Env,
    small: Client<Dialer, Full<Bytes>>,
    /// A separate pool for large bodies. The leader leaves them unread while they queue, which
    /// would block the other calls on their connection.
    large: Client<Dialer, Full<Bytes>>,
    small_turns: Turns,
    /// Limits concurrent large calls, so that those queued at the leader do not block the rest.
    large_turns: Turns,
    response_bytes: usize,
}

impl Forwarder {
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
            small_turns: Turns::new(env.clock.clone(), SMALL_CALLS),
            large_turns: Turns::new(env.clock.clone(), LARGE_CALLS),
            response_bytes,
        }
    }

    /// Sends one request, whose URI names the leader. Requests take turns by the [`Account`] among
    /// their extensions.
    ///
    /// # Errors
    /// See [`NoAnswer`]; `Broken` when the deadline comes after it was sent.
    pub async fn send(
        &self,
        request: Request<Full<Bytes>>,
        deadline: Mono,
    ) -> Result<BufferedResponse, NoAnswer> {
        let bytes = request.body().size_hint().lower();
        let (client, turns) = match bytes <= SMALL_BYTES {
            true => (&self.small, &self.small_turns),
            false => (&self.large, &self.large_turns),
        };
        let account: Account = request.extensions().get().copied().unwrap_or_default();
        let node = request.uri().authority().map_or("", |node| node.as_str());
        let turn = self.env.until(deadline, turns.take(node, account)).await;
        let _turn = turn.ok_or(NoAnswer::NotSent)?;
        let reply = async {
            let response = client.request(request).await.map_err(|error| {
                debug!(%error, "cannot forward a request");
                if error.is_connect() {
                    NoAnswer::NotSent
                } else {
                    NoAnswer::Broken
                }
            })?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, self.response_bytes);
            let body = body.collect().await.map_err(|_| NoAnswer::Broken)?;
            Ok(BufferedResponse {
                status: head.status,
                headers: head.headers,
                body: body.to_bytes(),
            })
        };
        let late = Err(NoAnswer::Broken);
        self.env.until(deadline, reply).await.unwrap_or(late)
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, future::pending, sync::Arc};

    use flower_store::SimDisk;
    use http::Response;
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
        let (forwarder, leader) = (Forwarder::new(&env, 1024), full_leader().await);
        let deadline = env.clock.mono() + Duration::from_secs(120);
        let call = |path: &str, bytes: usize| {
            let body = Full::new(Bytes::from(vec![b' '; bytes]));
            let uri = format!("http://{leader}/{path}");
            let request = Request::post(uri).body(body).unwrap();
            let forwarder = forwarder.clone();
            async move { forwarder.send(request, deadline).await }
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
