//! The HTTP route for actions.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_actions::{
    Actions, Invocation, Users,
    endpoint::{Reply, Transport},
};
use flower_api::{access::Caller, actions::Action, errors, wire::Problem};
use flower_cluster::calls::{Call, Exchange, parse_arguments, rules::UserRequest};
use flower_engine::partition::Partition;
use flower_group::users::User;
use flower_runtime::env::Fut;
use futures::{FutureExt, StreamExt};
use http::StatusCode;

use super::{
    args,
    calls::{HandlerResult, Incoming, json, serve},
};
use crate::{
    http::{
        access::Access,
        client::ClientPort,
        connection::unread::Streamed,
        wire::{
            body::Bound,
            envelope::{self, BY_NAME, STREAMS, UPLOAD_BYTES},
            names,
            path::kind_of_call,
            problem::{malformed, not_ready, set_unique},
        },
    },
    service::Service,
};

/// The size limit of an envelope without its body.
const HEAD_BYTES: u64 = 256 << 10;

pub(crate) async fn action(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    serve(port, None, request, run_action).await
}

/// A request to an endpoint.
pub(super) struct EndpointRequest {
    /// JSON.
    pub envelope: String,
    /// Its body, if the endpoint takes that as a stream.
    pub upload: Option<Body>,
    pub upload_bytes: Option<u64>,
    /// Whether it has not come to a mounted path.
    pub is_by_name: bool,
    /// Whether its response may be streamed.
    pub streams: bool,
}

type Started = Result<Fut<'static, Result<Reply, Box<Problem>>>, Box<Problem>>;

impl ClientPort {
    /// Starts an endpoint in this group.
    pub(super) fn start_endpoint(
        &self,
        node: &Service,
        (call, name): (&Call<'_>, &str),
        request: EndpointRequest,
    ) -> Started {
        // Anyone can ask for any name, so an unknown one must not use up the tenant's calls. An
        // endpoint with a path of its own is unknown elsewhere.
        let rules = node.dispatcher.rules(call.partition)?;
        let serves = |endpoint: &Action| !(request.is_by_name && endpoint.path.is_some());
        if rules.is_some_and(|rules| !rules.endpoints.get(name).is_some_and(serves)) {
            let detail = format!("the application has no endpoint '{name}'");
            return Err(errors::UNKNOWN_FUNCTION.problem(detail).into());
        }
        let stall_timeout = Duration::from_millis(self.context.settings.watches.stall_ms);
        let transport = Transport {
            upload: (request.upload).map(|body| envelope::source(body, request.upload_bytes)),
            stall_timeout: request.streams.then_some(stall_timeout),
        };
        let invocation = Invocation {
            endpoint: true,
            caller: Caller::Anonymous,
            ..invocation(call, name, request.envelope)
        };
        self.start_action(node, invocation, transport)
    }

    fn start_action(
        &self,
        node: &Service,
        invocation: Invocation,
        transport: Transport,
    ) -> Started {
        (node.group.gate()).call(invocation.partition.name(), &invocation.caller)?;
        let actions = self.actions();
        let actions =
            actions.ok_or_else(|| not_ready("this node is stopping; use another node"))?;
        actions.call(invocation, transport)
    }
}

fn invocation(call: &Call<'_>, name: &str, input: String) -> Invocation {
    Invocation {
        partition: call.partition.clone(),
        name: name.to_owned(),
        endpoint: false,
        caller: call.caller.clone(),
        is_confined: false,
        user: None,
        subject: call.subject.to_owned(),
        input,
        job: None,
        scope: call.log_scope("a", name),
    }
}

async fn run_action(request: Incoming, mut body: Body) -> HandlerResult {
    let (name, node, call) = (request.function()?, &request.node, request.call());
    let denial = node
        .dispatcher
        .early_denial(&call, &UserRequest::Function(&name))?;
    if let Some(response) = request.pass_on(&mut body, Exchange::Action, denial).await? {
        return Ok(response);
    }
    let envelope_bytes = request
        .number(&names::ENVELOPE_BYTES)
        .filter(|_| request.is_endpoint());
    // Actions have their own memory budget, so the permit of the arguments is dropped.
    let (input, upload) = match envelope_bytes {
        Some(bytes) => (request.read_envelope(&mut body, bytes).await?, Some(body)),
        None => (args::read(&request, body).await?.0, None),
    };
    request.check_token()?;
    let reply = if request.is_endpoint() {
        let endpoint = EndpointRequest {
            envelope: input,
            upload,
            upload_bytes: request.number(&UPLOAD_BYTES),
            is_by_name: request.parts.headers.contains_key(BY_NAME),
            streams: request.parts.headers.contains_key(STREAMS),
        };
        request
            .port
            .start_endpoint(node, (&call, &name), endpoint)?
    } else {
        let token = request.identity.authorized();
        let invocation = Invocation {
            is_confined: token.is_some_and(|token| token.grant.is_confined()),
            user: request.identity.user().cloned(),
            ..invocation(&call, &name, input)
        };
        request
            .port
            .start_action(node, invocation, Transport::default())?
    };
    let body = match envelope_bytes {
        Some(_) => Body::from_stream(reply.map(envelope::write_reply).flatten_stream().boxed()),
        None => match reply.await? {
            Reply { json, body: None } => Body::from(json),
            streamed => Body::from_stream(envelope::write_reply(Ok(streamed))),
        },
    };
    let mut response = json(StatusCode::OK, body);
    response.extensions_mut().insert(Streamed);
    set_unique(response.headers_mut(), names::REQUEST_ID, &*request.id);
    Ok(response)
}

impl Incoming {
    /// Whether this is the request for an endpoint, which a node of another group has wrapped in
    /// JSON. Actions themselves never use this route.
    fn is_endpoint(&self) -> bool {
        self.identity.is_action() && kind_of_call(self.parts.uri.path()) == Some("a")
    }

    /// Reads the envelope of such a request, and leaves its streamed body.
    async fn read_envelope(&self, body: &mut Body, bytes: u64) -> Result<String, Box<Problem>> {
        let bytes = bytes.min(HEAD_BYTES) as usize;
        let read = envelope::read_request(body, bytes);
        let envelope = self
            .port
            .context
            .env
            .until(self.deadline, read)
            .await
            .flatten();
        let envelope = envelope.ok_or_else(|| malformed("the request is incomplete"))?;
        parse_arguments(&envelope).map(str::to_owned)
    }

    /// The size limit of such a request.
    pub(crate) fn envelope_bound(&self) -> Option<Bound> {
        self.is_endpoint().then(|| Bound {
            what: "the request",
            bytes: 2 * self.node.group.settings.actions.body_bytes as u64 + HEAD_BYTES,
            setting: "FLOWER_LIMIT_ACTION_BODY",
        })
    }
}

pub(super) fn start(client: &Arc<ClientPort>, node: &Service) {
    let node = flower_actions::Node {
        group: node.group.clone(),
        cluster: node.cluster.clone(),
        dispatcher: node.dispatcher.clone(),
        capacity: node.capacity.clone(),
        files: node.files.clone(),
    };
    let users = Box::new(Verifier(client.access.clone()));
    let actions = Actions::start(node, users, &client.context.metrics);
    client.actions.get_or_init(|| Arc::downgrade(&actions));
    let tasks = client.context.env.tasks.clone();
    client.context.env.tasks.spawn_brief("actions", async move {
        tasks.stopping().await;
        drop(actions);
    });
}

struct Verifier(Arc<Access>);

impl Users for Verifier {
    fn grants(&self, claims: &str, partition: &Partition) -> bool {
        self.0.claims_grant(claims, partition)
    }

    fn user(
        &self,
        header: String,
        partition: Option<Partition>,
    ) -> Fut<'static, Result<Option<Arc<User>>, Box<Problem>>> {
        let access = self.0.clone();
        Box::pin(async move { access.user_of(header.as_bytes(), partition.as_ref()).await })
    }
}
