//! Serves HTTP/1.1 or HTTP/2 on one connection, and ends it without failing a request.

use std::{
    convert::Infallible,
    future::{pending, ready},
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{body::Body, response::Response};
use flower_runtime::env::{ByteStream, Fut, Mono, tls::Accepted};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use http::{HeaderMap, HeaderValue, Request, Version, header};
use http_body_util::BodyExt;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio_util::sync::CancellationToken;

use super::{
    Handler, Serving,
    memory::ConnectionMemory,
    port::Port,
    release::Tie,
    timed_stream::TimedStream,
    watches::{self, Permit, Shared},
};
use crate::http::{
    connection::{
        admission::Refusal,
        connection_table::ConnectionSlot,
        head_timer::{HEADER_LIMIT, HeadTimer},
        plaintext::Plaintext,
        unread::{Reader, RequestKind, refused},
    },
    wire::names::{FORWARDED_BY, PROXIED_BY},
};

/// Concurrent streams per HTTP/2 connection.
const STREAMS: u32 = 256;
/// The size limit of an HTTP/1 request head.
const HEADER_BYTES: usize = 32 * 1024;
/// The HTTP/2 header list limit. A small field takes five times its accounted size, and all headers
/// are buffered before authentication.
const LIST_BYTES: u32 = 20 * 1024;
/// The HTTP/2 flow control windows of a stream and a connection. Streams that wait for body memory
/// keep their share of the connection's window, and must leave some for the others.
const STREAM_WINDOW: u32 = 64 * 1024;
const WINDOW: u32 = 16 * STREAM_WINDOW;
/// The HTTP/2 ping interval. A connection that is silent for twice as long is closed.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// How long requests and watches may continue on a plaintext connection that is no longer allowed.
const PLAINTEXT_DRAIN: Duration = Duration::from_secs(30);
/// How long a refusal waits for the rest of its request.
const DISCARD_LIMIT: Duration = Duration::from_secs(1);

/// The context for serving one connection.
pub(super) struct Connection {
    pub port: Arc<Port>,
    /// Its share of the connection limit, if a watch gives that back.
    pub permit: Option<Permit>,
    pub memory: Arc<ConnectionMemory>,
    pub from: SocketAddr,
    pub stall: Duration,
    pub idle_timeout: Duration,
    /// When its client is asked to reconnect.
    pub expiry: Option<Mono>,
    /// Common clients fail the requests that cross a GOAWAY, so it is optional.
    pub expires_http2: bool,
    /// The admin port has none.
    pub tie: Option<Tie>,
    pub handler: Handler,
    pub reader: Arc<Reader>,
    pub slot: Arc<ConnectionSlot>,
    pub closing: CancellationToken,
    pub usage: Usage,
}

/// What the requests of a connection have shown.
#[derive(Default)]
pub(super) struct Usage {
    is_http2: AtomicBool,
    /// Other nodes choose this one themselves, so their connections do not expire.
    is_from_node: AtomicBool,
    watches: Shared,
}

impl Connection {
    /// Serves the connection, after a TLS handshake if the node has TLS and the client starts one.
    pub fn accept(self: Arc<Self>, stream: Box<dyn ByteStream>) -> Serving {
        let Some(tls) = self.port.env.net.tls().cloned() else {
            return self.serve(stream, None);
        };
        Box::pin(async move {
            let accepted = self
                .closing
                .run_until_cancelled(tls.accept(stream, false))
                .await;
            match accepted.transpose()? {
                Some(Accepted::Encrypted(stream)) => self.serve(stream, None).await,
                Some(Accepted::Plaintext(stream)) => {
                    let plaintext = Plaintext::new(&tls, self.port.api, self.from);
                    self.serve(stream, Some(plaintext)).await
                }
                None => Ok(()),
            }
        })
    }

    fn serve(
        self: Arc<Self>,
        stream: Box<dyn ByteStream>,
        plaintext: Option<Plaintext>,
    ) -> Serving {
        let shared = self.usage.watches.clone();
        shared.coalesce(Box::pin(async move {
            let env = &self.port.env;
            let timer = HeadTimer::new(env, self.idle_timeout);
            let stream = TokioIo::new(TimedStream::new(env, stream, self.stall, timer.clone()));
            let this = self.clone();
            let marker = plaintext.clone();
            let service = service_fn(move |mut request: Request<Incoming>| {
                if let Some(marker) = &marker {
                    request.extensions_mut().insert(marker.clone());
                }
                this.clone().respond(request).map(Ok::<_, Infallible>)
            });
            let builder = builder(timer);
            let mut connection = pin!(builder.serve_connection(stream, service));
            // Each reason to drain yields whether to stop at once. Unlike `select!`, the set polls
            // them only after they have been woken.
            let mut reasons = FuturesUnordered::<Fut<'_, bool>>::new();
            reasons.push(Box::pin(self.retirement().map(|()| false)));
            if let Some(tie) = &self.tie {
                reasons.push(Box::pin(self.release(tie).map(|()| false)));
            }
            if let Some(plaintext) = &plaintext {
                let outdated = || plaintext.outdated(&self.usage.is_http2);
                reasons.push(Box::pin(outdated().map(|()| false)));
                let drained = outdated().then(|()| env.sleep(PLAINTEXT_DRAIN));
                reasons.push(Box::pin(drained.map(|()| true)));
            }
            loop {
                tokio::select! {
                    biased;
                    ended = &mut connection => return ended,
                    Some(stops) = reasons.next() => match stops {
                        true => return Ok(()),
                        false => connection.as_mut().graceful_shutdown(),
                    },
                }
            }
        }))
    }

    /// Resolves when the node closes, or an HTTP/2 connection expires. HTTP/1.1 can announce its end
    /// only in a response.
    async fn retirement(&self) {
        let expired = async {
            if let Some(expiry) = self.expiry.filter(|_| self.expires_http2) {
                self.port.env.clock.sleep_until(expiry).await;
                if self.usage.is_http2.load(Relaxed) && !self.usage.is_from_node.load(Relaxed) {
                    return;
                }
            }
            pending::<()>().await;
        };
        self.closing.run_until_cancelled(expired).await;
    }

    /// Resolves when a client should try another node.
    async fn release(&self, tie: &Tie) {
        tie.cut(&self.port.env, &self.usage.is_http2).await;
        if self.usage.is_from_node.load(Relaxed) {
            pending::<()>().await;
        }
    }

    fn respond(self: Arc<Self>, request: Request<Incoming>) -> impl Future<Output = Response> {
        let is_http2 = request.version() == Version::HTTP_2;
        if is_http2 && !self.usage.is_http2.swap(true, Relaxed) {
            let has = |name| request.headers().contains_key(name);
            self.usage
                .is_from_node
                .store(has(PROXIED_BY) || has(FORWARDED_BY), Relaxed);
        }
        let call = self.slot.call();
        let is_watch = request.uri().path().ends_with("/watch");
        if is_watch && is_http2 {
            self.usage.watches.add();
        }
        let kind = RequestKind::of(&request);
        let stream = is_http2.then(|| self.memory.add_stream()).transpose();
        let admitted = self.port.admission.admit(&request);
        let reply = match (&stream, &admitted) {
            (Err(problem), _) => ready(refused((**problem).clone(), &HeaderMap::new())).boxed(),
            (_, Err(Refusal)) => self.clone().refuse(request).boxed(),
            _ => (self.handler)(request.map(Body::new), self.from.ip()),
        };
        async move {
            let mut response = reply.await;
            drop(stream);
            if let Ok(Some(admitted)) = admitted {
                admitted.finish(&response);
            }
            if is_watch && !is_http2 {
                response = watches::exempt(response, self.permit.clone());
            }
            let mut response = self.reader.hold(response, &kind);
            let has_expired = |expiry| self.port.env.clock.mono() >= expiry;
            let ends = |tie: &Tie| tie.ends_with(&self.port.env, &response, is_http2);
            let is_released = self.tie.as_ref().is_some_and(ends);
            if !is_http2
                && (is_released
                    || self.port.reclaims_connection()
                    || self.expiry.is_some_and(has_expired))
            {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            call.until_taken(response)
        }
    }

    /// Discards the body first. Left unread, it would get the connection reset, and a proxy would
    /// report 502 instead of the refusal.
    async fn refuse(self: Arc<Self>, request: Request<Incoming>) -> Response {
        let (mut head, mut body) = request.into_parts();
        if !head.headers.contains_key(header::EXPECT) {
            let discard = async { while let Some(Ok(_)) = body.frame().await {} };
            self.port.env.within(DISCARD_LIMIT, discard).await;
        }
        head.extensions.insert(Refusal);
        (self.handler)(Request::from_parts(head, Body::new(body)), self.from.ip()).await
    }
}

fn builder(head_timer: HeadTimer) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(head_timer)
        .header_read_timeout(HEADER_LIMIT)
        .max_buf_size(HEADER_BYTES);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS)
        .max_header_list_size(LIST_BYTES)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(WINDOW)
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(2 * KEEP_ALIVE);
    builder
}
