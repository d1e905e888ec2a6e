//! Proxies a request to the group that serves its partition. It crosses groups at most once.

use std::{sync::atomic::Ordering, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use flower_api::{
    GroupId,
    access::Caller,
    actions::MAX_TIMEOUT_MS,
    partitions::{GROUP_HEADER, code},
    wire::{self, Problem, header},
};
use flower_cluster::groups::{Contact, unavailable};
use flower_engine::{fair::Account, partition::Partition};
use flower_group::{
    metrics::CallOutcome,
    users::tokens::Api,
    write::route::{mark_response_uncertain, mark_uncertain},
};
use flower_runtime::{
    env::{Env, Mono},
    net::{dial::BufferedResponse, forward::NoAnswer, otlp},
};
use futures::{Stream, StreamExt};
use http::{HeaderMap, HeaderName, Request, StatusCode, header as standard, request::Parts};
use http_body_util::{BodyExt, Full, Limited};

use crate::{
    http::{
        health::{Health, Readiness},
        wire::{
            envelope::{self, BY_NAME, STREAMS, UPLOAD_BYTES, Upload},
            names,
            path::kind_of_call,
            problem::{not_ready, set},
        },
    },
    service::Service,
};

pub(crate) use names::PROXIED_BY;

/// Marks the response to a proxied mutation that a follower has passed on to its leader.
const VIA_FOLLOWER: HeaderName = HeaderName::from_static("flower-via-follower");

/// The request headers that are passed on.
const REQUEST_HEADERS: [HeaderName; 14] = [
    BY_NAME,
    STREAMS,
    UPLOAD_BYTES,
    standard::AUTHORIZATION,
    standard::CONTENT_TYPE,
    standard::IF_NONE_MATCH,
    HeaderName::from_static("last-event-id"),
    names::IDEMPOTENCY_KEY,
    names::ISSUED_MS,
    names::KEY_MINTED,
    names::LEASED_AT,
    names::READ,
    otlp::TRACEPARENT,
    otlp::TRACESTATE,
];

const PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(250);
/// The other node's deadline is this much earlier, so that its error arrives in time.
const MARGIN: Duration = Duration::from_millis(100);
/// A watch sends a keepalive at least every 15 seconds.
const SILENCE: Duration = Duration::from_secs(16);
const PROBLEM_BYTES: usize = 1 << 20;

type Result<T> = std::result::Result<T, Box<Problem>>;

/// Whether this node handles the request itself.
pub(crate) fn is_local(
    health: &Health,
    node: &Service,
    partition: &Partition,
    headers: &HeaderMap,
) -> Result<bool> {
    let serves = node.cluster.serves(partition)?;
    let Some(cluster) = headers.get(PROXIED_BY) else {
        // A follower has already routed the request, and its handler checks ownership again.
        return Ok(serves || (headers.contains_key(names::FORWARDED_BY) && !partition.is_root()));
    };
    if node
        .group
        .consensus
        .me()
        .cluster()
        .is_none_or(|ours| ours.0 != *cluster)
    {
        return Err(not_ready(
            "a group address leads to a node of another cluster; register the groups again",
        ));
    }
    node.cluster.check_registered()?;
    match &**health.verdict.load() {
        // The Service would not have chosen this node either.
        Readiness::NotReady(why) => Err(not_ready(format!("the node is not ready: {why}"))),
        Readiness::Ready if serves => Ok(true),
        Readiness::Ready => Err(partition.moving()),
    }
}

/// Tells the node that has proxied a mutation that another node would save it a hop.
pub(crate) fn mark_via_follower(request: &HeaderMap, response: &mut Response) {
    if request.contains_key(PROXIED_BY) {
        set(response.headers_mut(), VIA_FOLLOWER, true);
    }
}

/// An authenticated request for a partition that this group does not serve.
pub(crate) struct Proxy<'a> {
    pub node: &'a Service,
    pub partition: &'a Partition,
    pub api: Api,
    pub parts: &'a Parts,
    pub body: &'a Bytes,
    pub id: &'a str,
    pub deadline: Mono,
}

/// The history of a request's attempts.
#[derive(Default)]
struct Attempts {
    /// Whether one of them may have had an effect.
    uncertain: bool,
    /// Nodes in a row that refused the connection.
    refused: usize,
}

enum Attempt {
    Done(Response),
    Retry(Box<Problem>),
}

impl Proxy<'_> {
    /// The other group's response, or `None` if this group serves the partition after all.
    /// Waits out a move, and tries the group's other nodes if one is down.
    pub async fn run(self) -> Result<Option<Response>> {
        let Self {
            node,
            partition,
            deadline,
            ..
        } = self;
        let (mut attempts, mut pause) = (Attempts::default(), Duration::ZERO);
        let problem = loop {
            let attempt = match node.cluster.locate(partition, deadline).await {
                Ok(group) if group != node.group.id() => self.attempt(group, &mut attempts).await,
                Ok(_) if !node.cluster.serves(partition)? => Ok(Attempt::Retry(partition.moving())),
                // The local handler would not know of the earlier attempt.
                Ok(_) if attempts.uncertain => Err(partition.moving()),
                Ok(_) => return Ok(None),
                Err(problem) if problem.code == code::MOVING => Ok(Attempt::Retry(problem)),
                Err(problem) => Err(problem),
            };
            match attempt {
                Ok(Attempt::Done(response)) => return Ok(Some(response)),
                Ok(Attempt::Retry(_)) if node.group.now() + pause + MARGIN < deadline => {
                    node.group.env.sleep(pause).await;
                    pause = (pause * 3 / 2).clamp(PAUSE, MAX_PAUSE);
                }
                Ok(Attempt::Retry(problem)) | Err(problem) => break problem,
            }
        };
        Err(mark_uncertain(problem, attempts.uncertain))
    }

    async fn attempt(&self, group: GroupId, attempts: &mut Attempts) -> Result<Attempt> {
        let groups = &self.node.cluster.groups;
        let writes = self.parts.headers.contains_key(names::IDEMPOTENCY_KEY);
        let contact = groups.contact_for(group, &groups.addresses()?, writes)?;
        let path = self.parts.uri.path();
        let streams = match self.api {
            Api::Client => path.split('/').skip(4).eq(["watch"]) || self.is_action(),
            Api::Admin => path.ends_with("/export"),
        };
        let request = self.request(&contact);
        let sent = match streams {
            false => {
                groups
                    .forwarder
                    .send(request.map(Full::new), self.deadline)
                    .await
            }
            true => match Box::pin(self.open(request)).await? {
                Ok(response) => return Ok(self.done(group, response)),
                Err(sent) => sent,
            },
        };
        if self.is_action() && matches!(sent, Err(NoAnswer::Broken)) {
            // An action has no receipt, so it must not be sent again.
            let mut lost = unavailable(group, "the connection broke while the action was running");
            (lost.retryable, lost.outcome) = (false, wire::Outcome::Unknown);
            groups.avoid(&contact);
            return Err(lost);
        }
        let problem = match &sent {
            Ok(reply) if reply.status.as_u16() < 400 => None,
            Ok(reply) => serde_json::from_slice::<Box<Problem>>(&reply.body).ok(),
            Err(_) => Some(unavailable(group, "none of its nodes responds")),
        };
        let changes = writes || (self.api == Api::Admin && !self.parts.method.is_safe());
        attempts.uncertain |= changes && matches!(sent, Err(NoAnswer::Broken));
        attempts.refused = if matches!(sent, Err(NoAnswer::NotSent)) {
            attempts.refused + 1
        } else {
            0
        };
        if let Some(problem) = problem.filter(|problem| self.may_pass(problem)) {
            groups.avoid(&contact);
            let moved = [code::MOVING, wire::code::UNKNOWN_PARTITION].contains(&&*problem.code);
            // A partition may also have left a group before that went down.
            let down = [wire::code::NO_QUORUM, wire::code::NOT_READY].contains(&&*problem.code);
            if moved || down || attempts.refused >= contact.nodes {
                groups.set_route(self.partition, None);
            }
            if attempts.refused > contact.nodes {
                return Err(problem);
            }
            if moved || sent.is_err() || problem.code == wire::code::NOT_READY {
                attempts.uncertain |= problem.outcome == wire::Outcome::Unknown;
                return Ok(Attempt::Retry(problem));
            }
        }
        let mut reply = sent.map_err(|_| self.partition.moving())?;
        if reply.headers.remove(VIA_FOLLOWER).is_some() {
            groups.seek_leader(&contact);
        }
        if attempts.uncertain {
            reply =
                mark_response_uncertain(reply, self.parts.headers.contains_key(names::KEY_MINTED));
        }
        Ok(self.done(group, unbuffered(reply)))
    }

    /// `_` never moves, so there `unknown-partition` is about a name in the request.
    fn may_pass(&self, problem: &Problem) -> bool {
        problem.retryable
            || problem.code == wire::code::UNKNOWN_PARTITION && !self.partition.is_root()
    }

    /// An action may wait for long, so it gets a connection of its own.
    fn is_action(&self) -> bool {
        kind_of_call(self.parts.uri.path()) == Some("a")
    }

    fn request(&self, contact: &Contact) -> Request<Bytes> {
        let address = match self.api {
            Api::Client => &contact.address.client,
            Api::Admin => &contact.address.admin,
        };
        let path = self
            .parts
            .uri
            .path_and_query()
            .map_or("/", |path| path.as_str());
        let left = (self.deadline - self.node.group.now()).saturating_sub(MARGIN);
        let cluster = self.node.group.consensus.me().cluster().map(|id| id.0);
        let mut request = Request::builder()
            .method(&self.parts.method)
            .extension(Account::new(self.partition.name(), &Caller::Service))
            .uri(format!("http://{address}{path}"))
            .header(header::REQUEST_ID, self.id)
            .header(names::DEADLINE_MS, left.as_millis() as u64)
            .header(PROXIED_BY, cluster.unwrap_or_default());
        for name in REQUEST_HEADERS {
            for value in self.parts.headers.get_all(&name) {
                request = request.header(&name, value);
            }
        }
        request.body(self.body.clone()).unwrap_or_default()
    }

    /// Opens a streaming response. Any other outcome is returned like that of a plain request.
    async fn open(&self, request: Request<Bytes>) -> Result<std::result::Result<Response, Sent>> {
        let (groups, watches) = (&self.node.cluster.groups, &self.node.watches);
        let env = &self.node.group.env;
        let running = if self.is_action() { MAX_TIMEOUT_MS } else { 0 };
        let deadline = self.deadline + Duration::from_millis(running);
        let (request, upload) = match self.parts.extensions.get::<Upload>() {
            Some(upload) => {
                let (request, sender) = envelope::with_upload(request);
                (request, Some((upload, sender)))
            }
            None => (request.map(Body::from), None),
        };
        // A watch claims its slot once it is open, and the other group limits the rest.
        let (head, body) = match env.until(deadline, groups.streams.request(request)).await {
            Some(Ok(response)) => response.into_parts(),
            Some(Err(error)) if error.is_connect() => return Ok(Err(Err(NoAnswer::NotSent))),
            _ => return Ok(Err(Err(NoAnswer::Broken))),
        };
        if head.status != StatusCode::OK {
            let body = env
                .until(deadline, Limited::new(body, PROBLEM_BYTES).collect())
                .await;
            let body = body.and_then(|body| body.ok()).ok_or(NoAnswer::Broken);
            return Ok(Err(body.map(|body| BufferedResponse {
                status: head.status,
                headers: head.headers,
                body: body.to_bytes(),
            })));
        }
        if let Some((upload, sender)) = upload
            && let Some(body) = upload.take()
        {
            drop(sender.send(body));
        }
        let (watches, endless) = (watches.clone(), !self.is_action());
        let stream = match endless && self.api == Api::Client {
            true => until_silent(env.clone(), body.into_data_stream()).boxed(),
            false => body.into_data_stream().boxed(),
        };
        let closing = async move {
            match endless {
                true => watches.closing().await,
                false => std::future::pending().await,
            }
        };
        let mut response = Response::new(Body::from_stream(stream.take_until(closing)));
        *response.headers_mut() = head.headers;
        Ok(Ok(response))
    }

    fn done(&self, group: GroupId, mut response: Response) -> Attempt {
        self.node
            .cluster
            .groups
            .proxied
            .fetch_add(1, Ordering::Relaxed);
        let headers = response.headers_mut();
        for name in [
            standard::CONNECTION,
            standard::TRANSFER_ENCODING,
            standard::CONTENT_LENGTH,
        ] {
            headers.remove(name);
        }
        set(headers, GROUP_HEADER, group);
        Attempt::Done(response)
    }
}

/// Ends a watch once the node that serves it has fallen silent, so that its client reconnects.
fn until_silent<S: Stream + Unpin>(env: Env, stream: S) -> impl Stream<Item = S::Item> {
    futures::stream::unfold((env, stream), async |(env, mut stream)| {
        let item = env.within(SILENCE, stream.next()).await??;
        Some((item, (env, stream)))
    })
}

/// Converts the other group's response. That of an error carries its outcome, for the metrics.
fn unbuffered(reply: BufferedResponse) -> Response {
    let mut response = Response::new(Body::from(reply.body.clone()));
    if reply.status.as_u16() >= 400
        && let Ok(problem) = serde_json::from_slice::<Problem>(&reply.body)
    {
        let outcome = CallOutcome::of_problem(&problem);
        response.extensions_mut().insert(outcome);
    }
    (*response.status_mut(), *response.headers_mut()) = (reply.status, reply.headers);
    response
}

type Sent = std::result::Result<BufferedResponse, NoAnswer>;
