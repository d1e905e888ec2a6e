//! The steps that all calls share: request id, deadline, credentials, partition, logging and metrics.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use axum::{
    body::Body,
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use flower_api::wire::{Problem, header};
use flower_cluster::calls::{Call, Exchange, function_name, observe};
use flower_engine::{TraceContext, partition::Partition};
use flower_group::{
    metrics::{CallKind, CallOutcome},
    users::tokens::Api,
    write::retry::Patience,
};
use flower_runtime::{
    env::Mono,
    net::{dial, otlp, permit::MemoryPermit},
};
use http::{
    HeaderMap, HeaderName, HeaderValue, StatusCode, Version,
    header::{self as standard, CONNECTION},
    request::Parts,
};

use crate::{
    http::{
        access::callers::Identity,
        client::ClientPort,
        connection::admission::Refusal,
        forward,
        health::Readiness,
        wire::{
            body::{self, Bound},
            names,
            path::{decode, first_segment},
            problem::{malformed, only, respond},
        },
    },
    service::Service,
};

pub(crate) type HandlerResult = Result<Response, Box<Problem>>;

/// Adds `Connection: close` to HTTP/1.1 responses while the node is stopping, because closing an
/// idle connection would race with the client's next request. Does the same after rejecting an
/// oversized body, whose unread remainder makes the connection unusable. HTTP/2 uses GOAWAY and
/// stream resets instead. A node that is not ready also closes after a call that it could not serve,
/// so that a load balancer sends the retry elsewhere.
pub(crate) async fn last_response(
    State(port): State<Arc<ClientPort>>,
    request: Request,
    next: Next,
) -> Response {
    close_if_last(&port, request.version(), next.run(request).await)
}

pub(crate) fn close_if_last(
    port: &Arc<ClientPort>,
    version: Version,
    mut response: Response,
) -> Response {
    let old = version < Version::HTTP_2;
    let unread = response.status() == StatusCode::PAYLOAD_TOO_LARGE;
    let unserved = matches!(response.status().as_u16(), 503 | 504)
        && matches!(**port.health.verdict.load(), Readiness::NotReady(_));
    if old && (unread || unserved || port.health.leaving.load(Ordering::Relaxed)) {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
    }
    response
}

/// For load balancers that check the port that they serve. The admin port also gives the reason.
pub(crate) async fn readiness(State(port): State<Arc<ClientPort>>) -> (StatusCode, &'static str) {
    match port.health.verdict() {
        Readiness::Ready => (StatusCode::OK, "ready\n"),
        Readiness::NotReady(_) => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    }
}

/// An authenticated request to a partition.
pub(crate) struct Incoming {
    pub(crate) port: Arc<ClientPort>,
    pub(crate) node: Arc<Service>,
    /// Shared, which keeps the futures that hold a request small.
    pub(crate) parts: Arc<Parts>,
    pub(crate) partition: Partition,
    pub(crate) id: Arc<str>,
    pub(crate) identity: Identity,
    pub(crate) deadline: Mono,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) is_proxied: bool,
    pub(crate) is_forwarded: bool,
}

impl Incoming {
    /// The call that it stands for.
    pub(crate) fn call(&self) -> Call<'_> {
        let identity = &self.identity;
        Call {
            partition: &self.partition,
            id: self.id.clone(),
            caller: identity.caller(),
            subject: identity.subject(),
            proof: identity.proof(&self.parts),
            issued_ms: match identity.is_action() {
                true => self.number(&names::ISSUED_MS),
                false => identity.issued_ms(),
            },
            is_proxied: self.is_proxied,
            is_forwarded: self.is_forwarded,
            deadline: self.deadline,
            patience: Patience::None,
            trace: self.trace,
            trace_state: self.trace.and_then(|_| otlp::state(&self.parts.headers)),
            guard: None,
        }
    }

    /// The response of another group, or `None` if the request must run here with `body`. `denial`
    /// is the dispatcher's early one.
    pub(crate) async fn pass_on(
        &self,
        body: &mut Body,
        exchange: Exchange,
        denial: Option<Box<Problem>>,
    ) -> Result<Option<Response>, Box<Problem>> {
        let (dispatcher, call) = (&self.node.dispatcher, self.call());
        if denial.is_some() || !dispatcher.is_local(&call)? {
            let mut passed =
                forward::passed(Api::Client, &self.parts, self.peek(body).await?, exchange);
            let routed = Box::pin(dispatcher.pass_on(&call, &mut passed, denial)).await;
            if let Some(response) = forward::encode_passed(routed, &self.id)? {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// Reads the body, and leaves it for the handler.
    pub(crate) async fn peek(&self, body: &mut Body) -> Result<bytes::Bytes, Box<Problem>> {
        let (bytes, _permit) = self.body(std::mem::take(body)).await?;
        *body = Body::from(bytes.clone());
        Ok(bytes)
    }

    /// Fails if the caller's token was issued for an earlier partition of the same name. That may
    /// have been replaced while the body arrived, so this follows reading it.
    pub(crate) fn check_token(&self) -> Result<(), Box<Problem>> {
        let dispatcher = &self.node.dispatcher;
        (dispatcher.check_reuse(&self.partition, self.identity.issued_ms())).map(drop)
    }

    /// The number in a header that only nodes send.
    pub(crate) fn number(&self, name: &HeaderName) -> Option<u64> {
        self.parts.headers.get(name)?.to_str().ok()?.parse().ok()
    }

    /// The last segment of the path, percent-decoded.
    pub(crate) fn last_segment(&self) -> Result<String, Box<Problem>> {
        let path = self.parts.uri.path();
        let slash = path.bytes().rposition(|byte| byte == b'/');
        decode(&path[slash.map_or(0, |at| at + 1)..])
            .ok_or_else(|| malformed("the path is not percent-encoded UTF-8"))
    }

    pub(crate) fn function(&self) -> Result<String, Box<Problem>> {
        let name = self.last_segment()?;
        function_name(&name)?;
        Ok(name)
    }

    pub(crate) fn header(&self, name: &HeaderName) -> Result<Option<&str>, Box<Problem>> {
        only(&self.parts.headers, name)?
            .map(|value| {
                value
                    .to_str()
                    .map_err(|_| malformed(format!("header {name} is not printable ASCII")))
            })
            .transpose()
    }

    pub(crate) async fn body(
        &self,
        body: Body,
    ) -> Result<(bytes::Bytes, MemoryPermit), Box<Problem>> {
        let context = &self.port.context;
        let bound = self.envelope_bound().unwrap_or_else(|| self.args_bound());
        // A batch has reserved the memory for its calls. Waiting for more could deadlock.
        if let Some(permit) = self.parts.extensions.get::<MemoryPermit>() {
            let bytes = body::read(&context.env, body, bound, self.deadline).await?;
            return Ok((bytes, permit.clone()));
        }
        body::read_reserved(
            &context.env,
            Some(&self.partition),
            body,
            bound,
            self.deadline,
        )
        .await
    }

    pub(crate) fn args_bound(&self) -> Bound {
        Bound {
            what: "the arguments",
            bytes: self.port.context.settings.limits.args_bytes,
            setting: "FLOWER_LIMIT_ARGS",
        }
    }
}

/// Runs a handler with the steps that all calls share: authentication, logs and metrics.
pub(crate) fn serve(
    port: Arc<ClientPort>,
    kind: Option<CallKind>,
    request: Request,
    run: impl AsyncFnOnceSend,
) -> impl Future<Output = Response> + Send {
    let (parts, body) = request.into_parts();
    serve_parts(port, kind, Arc::new(parts), body, run)
}

async fn serve_parts(
    port: Arc<ClientPort>,
    kind: Option<CallKind>,
    parts: Arc<Parts>,
    body: Body,
    run: impl AsyncFnOnceSend,
) -> Response {
    let id = port.context.request_id(&parts);
    let begun = port.context.env.clock.mono();
    let mut traced = None;
    let reply = async {
        if let Some(&refusal) = parts.extensions.get::<Refusal>() {
            return Err(refusal.into());
        }
        let identity = port.access.identify(&parts).await?;
        let mut request = prepare(&port, identity, parts.clone(), &id)?;
        traced = request.start_span();
        run.run(request, body).await
    };
    let reply = reply.await;
    let (metrics, has) = (&port.context.metrics, |name| {
        parts.headers.contains_key(name)
    });
    if let Err(problem) = &reply {
        observe::note_failure(
            metrics,
            problem,
            &id,
            parts.uri.path(),
            has(names::FORWARDED_BY),
        );
    }
    if let Some(span) = traced {
        port.finish_span(*span, &reply);
    }
    if let Some(kind) = kind.filter(|_| !has(names::FORWARDED_BY) && !has(names::PROXIED_BY)) {
        let took = (port.context.env.clock.mono() - begun).as_secs_f64();
        metrics.client_calls.record(kind, outcome(&reply), took);
    }
    reply.unwrap_or_else(|problem| respond(*problem, &id))
}

/// A handler whose future can cross threads.
pub(crate) trait AsyncFnOnceSend: Send {
    fn run(self, request: Incoming, body: Body) -> impl Future<Output = HandlerResult> + Send;
}

impl<F, R> AsyncFnOnceSend for F
where
    F: FnOnce(Incoming, Body) -> R + Send,
    R: Future<Output = HandlerResult> + Send,
{
    fn run(self, request: Incoming, body: Body) -> impl Future<Output = HandlerResult> + Send {
        self(request, body)
    }
}

fn prepare(
    port: &Arc<ClientPort>,
    identity: Identity,
    parts: Arc<Parts>,
    id: &Arc<str>,
) -> Result<Incoming, Box<Problem>> {
    let segments = parts
        .uri
        .path()
        .strip_prefix("/v1/p/")
        .and_then(first_segment);
    let partition = flower_group::partition::parse(segments.unwrap_or_default().0)?;
    identity.check_partition(&port.access, &partition)?;
    let mut deadline = port.context.deadline();
    let left = parts.headers.get(names::DEADLINE_MS);
    if let Some(left) = left
        .and_then(|v| v.to_str().ok())
        .and_then(|v| v.parse().ok())
    {
        deadline = deadline.min(port.context.env.clock.mono() + Duration::from_millis(left));
    }
    let node = port.context.node()?;
    node.group.takes_part()?;
    Ok(Incoming {
        is_proxied: forward::admit_proxied(&port.health, &node, &parts.headers)?,
        is_forwarded: parts.headers.contains_key(names::FORWARDED_BY),
        port: port.clone(),
        node,
        parts,
        partition,
        id: id.clone(),
        identity,
        deadline,
        trace: None,
    })
}

fn outcome(reply: &HandlerResult) -> CallOutcome {
    match reply {
        Err(problem) => CallOutcome::of_problem(problem),
        Ok(response)
            if response
                .headers()
                .get(names::REPLAYED)
                .is_some_and(|v| v == "true") =>
        {
            CallOutcome::Replayed
        }
        Ok(response) => match (
            response.status(),
            response.extensions().get::<CallOutcome>(),
        ) {
            (_, Some(proxied)) => *proxied,
            (status, _) if status.is_success() => CallOutcome::Ok,
            (StatusCode::NOT_MODIFIED, _) => CallOutcome::Ok,
            // A declared fault, which has a receipt.
            (status, _) if status.is_client_error() => CallOutcome::Fault,
            _ => CallOutcome::Failed,
        },
    }
}

pub(crate) fn json(status: StatusCode, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    *response.headers_mut() = HeaderMap::with_capacity(12);
    let kind = HeaderValue::from_static("application/json");
    response.headers_mut().insert(standard::CONTENT_TYPE, kind);
    response
}

/// Converts another member's response, keeping only this API's headers.
pub(crate) fn passed_on(reply: dial::BufferedResponse) -> Response {
    let mut response = Response::new(Body::from(reply.body));
    *response.status_mut() = reply.status;
    let ours = |name: &str| {
        name.starts_with("flower-")
            || ["content-type", "retry-after", header::IDEMPOTENCY_KEY].contains(&name)
    };
    let headers: &mut HeaderMap = response.headers_mut();
    for (name, value) in &reply.headers {
        if ours(name.as_str()) {
            headers.insert(name.clone(), value.clone());
        }
    }
    response
}
