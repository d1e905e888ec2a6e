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
use flower_api::{
    Revision,
    access::Caller,
    errors,
    wire::{Outcome, Problem, header},
};
use flower_engine::{LogScope, TraceContext, partition::Partition};
use flower_group::{
    metrics::{CallKind, CallOutcome},
    users::tokens::Api,
    write::route::Origin,
};
use flower_runtime::{
    env::Mono,
    net::{dial, otlp, permit::MemoryPermit},
};
use futures::StreamExt;
use http::{
    HeaderMap, HeaderName, HeaderValue, StatusCode, Version,
    header::{self as standard, CONNECTION},
    request::Parts,
};
use tracing::Span;

use super::reuse::ReuseCheck;
use crate::{
    http::{
        access::callers::Identity,
        client::ClientPort,
        connection::admission::Refusal,
        context::Stage,
        forward::proxy::{PROXIED_BY, Proxy, is_local},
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

/// The maximum length of a function name.
const NAME_CHARS: usize = 128;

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

/// The context of one client call.
pub(crate) struct Call {
    pub(crate) port: Arc<ClientPort>,
    /// Shared, which keeps the futures that hold a call small.
    pub(crate) parts: Arc<Parts>,
    pub(crate) partition: Partition,
    pub(crate) id: Arc<str>,
    pub(crate) identity: Identity,
    pub(crate) deadline: Mono,
    pub(crate) trace: Option<TraceContext>,
}

impl Call {
    fn is_local(&self) -> Result<bool, Box<Problem>> {
        match &**self.port.context.stage.load() {
            Stage::Running(running) => is_local(
                &self.port.health,
                running,
                &self.partition,
                &self.parts.headers,
            ),
            _ => self.node().map(|_| false),
        }
    }

    /// The response of another group, or `None` if the call must run here with `body`.
    async fn proxy(&mut self, body: &mut Body) -> Result<Option<Response>, Box<Problem>> {
        if let Some(credentials) = self.signed_credentials() {
            Arc::make_mut(&mut self.parts)
                .headers
                .insert(standard::AUTHORIZATION, credentials);
        }
        if let Some(trace) = self.trace {
            let headers = &mut Arc::make_mut(&mut self.parts).headers;
            headers.insert(otlp::TRACEPARENT, otlp::traceparent(trace));
        }
        let node = self.node()?;
        let (bytes, _permit) = self.body(std::mem::take(body)).await?;
        *body = Body::from(bytes.clone());
        let proxy = Proxy {
            node: &node,
            partition: &self.partition,
            api: Api::Client,
            parts: &self.parts,
            body: &bytes,
            id: &self.id,
            deadline: self.deadline,
        };
        if !self.parts.uri.path().split('/').skip(4).eq(["watch"]) {
            return proxy.run().await;
        }
        node.watches.proxied_used()?;
        let Some(response) = proxy.run().await? else {
            return Ok(None);
        };
        if response.status() != StatusCode::OK {
            return Ok(Some(response));
        }
        let ended = (node.watches).claim_proxied(&self.partition, &self.identity.caller())?;
        Ok(Some(response.map(|body| {
            Body::from_stream(body.into_data_stream().take_until(ended))
        })))
    }

    /// Routes an anonymous call to a named partition, like [`Self::proxy`]. If the call is not
    /// allowed, nothing in the response depends on whether the partition exists, or where.
    async fn route_anonymous(&mut self, body: &mut Body) -> Result<Option<Response>, Box<Problem>> {
        let denial = self.anonymous_denial(body).await?;
        let routed = match self.is_local() {
            Ok(false) => self.proxy(body).await,
            local => local.map(|_| None),
        };
        let Some(denial) = denial else {
            return routed;
        };
        // A partition in another group may run another version of the application.
        match routed {
            Ok(Some(response)) if response.status() != StatusCode::UNAUTHORIZED => {
                Ok(Some(response))
            }
            Err(problem) if problem.outcome == Outcome::Unknown => Err(problem),
            _ => Err(denial),
        }
    }

    /// The revision that a read must wait for, given the highest one that the client has seen.
    /// `flower dev` has no replica to lag behind, so a revision that it lacks comes from an
    /// earlier, discarded database and would never arrive.
    pub(crate) fn session_floor(&self, node: &Service, seen: Revision) -> Revision {
        if self.port.context.settings.dev && seen > node.group.consensus.view().revision() {
            return Revision(0);
        }
        seen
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

    /// The node's components, if it is in a group.
    pub(crate) fn node(&self) -> Result<Arc<Service>, Box<Problem>> {
        let node = self.port.context.node()?;
        node.group.takes_part()?;
        Ok(node)
    }

    /// Gives the application's log lines this request's id and path.
    pub(crate) fn log_scope(&self) -> LogScope {
        let (id, parts) = (self.id.clone(), self.parts.clone());
        let state = self.trace.and_then(|_| otlp::state(&parts.headers));
        LogScope::of_traced_request(id.clone(), self.trace, state, move || span(&id, &parts.uri))
    }

    /// The `Authorization` header for another node.
    pub(crate) fn signed_credentials(&self) -> Option<HeaderValue> {
        self.identity.forwarded(&self.port.access, &self.parts)
    }

    pub(crate) fn origin(&self) -> Origin {
        Origin {
            authorization: self.signed_credentials(),
            ..self.unsigned_origin()
        }
    }

    pub(crate) fn unsigned_origin(&self) -> Origin {
        Origin {
            request_id: String::from(&*self.id),
            authorization: None,
            forwarded: self.parts.headers.contains_key(names::FORWARDED_BY),
            deadline: self.deadline,
        }
    }

    pub(crate) async fn body(
        &self,
        body: Body,
    ) -> Result<(bytes::Bytes, MemoryPermit), Box<Problem>> {
        let context = &self.port.context;
        let bound = self.envelope_bound().unwrap_or_else(|| self.args_bound());
        // A batch or an action has reserved the memory for its calls. Waiting for more could deadlock.
        if let Some(permit) = self.parts.extensions.get::<MemoryPermit>() {
            let bytes = body::read(&context.env, body, bound, self.deadline).await?;
            return Ok((bytes, permit.clone()));
        }
        let partition = Some(&self.partition);
        let mut read = std::pin::pin!(body::read_reserved(
            &context.env,
            partition,
            body,
            bound,
            self.deadline
        ));
        if let std::task::Poll::Ready(read) = futures::poll!(&mut read) {
            return read;
        }
        let read = read.await?;
        // The partition may have been replaced while the body arrived.
        if let Some(check) = ReuseCheck::of(self) {
            check.run(&self.port)?;
        }
        Ok(read)
    }

    pub(crate) fn args_bound(&self) -> Bound {
        Bound {
            what: "the arguments",
            bytes: self.port.context.settings.limits.args_bytes,
            setting: "FLOWER_LIMIT_ARGS",
        }
    }
}

/// Validates a function name.
pub(crate) fn function_name(name: &str) -> Result<&str, Box<Problem>> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"_$.-".contains(&b);
    if (1..=NAME_CHARS).contains(&name.len()) && name.bytes().all(plain) {
        return Ok(name);
    }
    Err(Box::new(errors::UNKNOWN_FUNCTION.titled("No such function").problem(format!(
            "a function name must consist of 1 to {NAME_CHARS} letters, digits, '_', '$', '.' or \
             '-'"
        ))))
}

/// Runs a handler with the steps that all calls share: authentication, routing, logs and metrics.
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
    mut body: Body,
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
        let mut call = prepare(&port, identity, parts.clone(), &id)?;
        traced = call.start_span();
        let anonymous = !call.partition.is_root() && call.identity.caller() == Caller::Anonymous;
        let proxied = match anonymous {
            true => Box::pin(call.route_anonymous(&mut body)).await?,
            false if call.is_local()? => None,
            false => Box::pin(call.proxy(&mut body)).await?,
        };
        if let Some(response) = proxied {
            return Ok(response);
        }
        let mut reuse = ReuseCheck::of(&call);
        if let Some(check) = reuse.take_if(|_| !matches!(kind, Some(CallKind::Query))) {
            check.run(&port)?;
        }
        let reply = run.run(call, body).await;
        match reuse {
            Some(check) => check.after_query(&port, reply),
            None => reply,
        }
    };
    let reply = reply.await;
    if let Err(problem) = &reply
        && problem.status >= 500
    {
        let _scope = span(&id, &parts.uri).entered();
        warn!(
            code = problem.code,
            status = problem.status,
            detail = problem.detail
        );
    }
    count_overload(&port, &parts, &reply);
    if let Some(span) = traced {
        port.finish_span(*span, &reply);
    }
    let took = (port.context.env.clock.mono() - begun).as_secs_f64();
    if let Some(kind) = kind {
        let (metrics, outcome) = (&port.context.metrics, outcome(&reply));
        let headers = &parts.headers;
        if !headers.contains_key(names::FORWARDED_BY) && !headers.contains_key(PROXIED_BY) {
            metrics.client_calls.record(kind, outcome, took);
        }
    }
    reply.unwrap_or_else(|problem| respond(*problem, &id))
}

/// The span that adds a request id to log lines. It has the highest level, so no filter drops it.
fn span(id: &str, uri: &http::Uri) -> Span {
    tracing::error_span!(target: log_target!(), "call", request_id = id, path = uri.path())
}

/// A handler whose future can cross threads.
pub(crate) trait AsyncFnOnceSend: Send {
    fn run(self, call: Call, body: Body) -> impl Future<Output = HandlerResult> + Send;
}

impl<F, R> AsyncFnOnceSend for F
where
    F: FnOnce(Call, Body) -> R + Send,
    R: Future<Output = HandlerResult> + Send,
{
    fn run(self, call: Call, body: Body) -> impl Future<Output = HandlerResult> + Send {
        self(call, body)
    }
}

fn prepare(
    port: &Arc<ClientPort>,
    identity: Identity,
    parts: Arc<Parts>,
    id: &Arc<str>,
) -> Result<Call, Box<Problem>> {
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
    Ok(Call {
        port: port.clone(),
        parts,
        partition,
        id: id.clone(),
        identity,
        deadline,
        trace: None,
    })
}

/// The outcome `refused` does not tell overload from a caller's mistake.
fn count_overload(port: &Arc<ClientPort>, parts: &Parts, reply: &HandlerResult) {
    if let Err(problem) = reply
        && problem.code == flower_api::wire::code::OVERLOADED
        && !parts.headers.contains_key(names::FORWARDED_BY)
    {
        port.context.metrics.overloaded.inc();
    }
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

/// Converts the leader's response, keeping only this API's headers.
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
