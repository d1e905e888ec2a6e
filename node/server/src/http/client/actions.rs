//! The HTTP route for actions, and the gateway through which they call queries and mutations.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_actions::{
    Actions, Gateway, Invocation,
    endpoint::{Reply, Transport},
};
use flower_api::{access::Caller, actions::Action, errors, wire::Problem};
use flower_engine::partition::Partition;
use flower_group::users::User;
use flower_runtime::{env::Fut, net::permit::MemoryPermit};
use futures::{FutureExt, StreamExt};
use http::StatusCode;

use super::{
    args,
    calls::{Call, HandlerResult, json, serve},
    mutation, query,
};
use crate::{
    http::{
        client::ClientPort,
        connection::unread::Streamed,
        wire::{
            body::{self, Bound},
            envelope::{self, BY_NAME, ENVELOPE_BYTES, STREAMS, UPLOAD_BYTES, Upload},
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

async fn run_action(call: Call, body: Body) -> HandlerResult {
    let (name, endpoint) = (call.function()?, call.is_endpoint());
    let envelope_bytes = call.endpoint_header(&ENVELOPE_BYTES);
    let ((input, permit), upload) = match envelope_bytes {
        Some(bytes) => {
            let (input, upload) = call.read_envelope(body, bytes).await?;
            ((input, Default::default()), Some(upload))
        }
        None => {
            let upload = call.parts.extensions.get().and_then(Upload::take);
            (args::read(&call, body).await?, upload)
        }
    };
    let node = call.node()?;
    let caller = if endpoint {
        call.check_endpoint(&name)?;
        Caller::Anonymous
    } else {
        call.identity.caller()
    };
    node.group.gate().call(call.partition.name(), &caller)?;
    let actions = call.port.actions();
    let actions = actions.ok_or_else(|| not_ready("this node is stopping; use another node"))?;
    // Actions have their own memory budget, and must not hold up other calls while they wait.
    drop(permit);
    let invocation = Invocation {
        partition: call.partition.clone(),
        name,
        endpoint,
        caller,
        is_confined: call
            .identity
            .authorized()
            .is_some_and(|token| token.grant.is_confined()),
        user: call.identity.user().cloned(),
        subject: call.identity.subject().to_owned(),
        input,
        job: None,
        scope: call.log_scope(),
    };
    let stall_timeout = Duration::from_millis(call.port.context.settings.watches.stall_ms);
    let transport = Transport {
        upload: upload.map(|body| envelope::source(body, call.endpoint_header(&UPLOAD_BYTES))),
        stall_timeout: call
            .parts
            .headers
            .contains_key(STREAMS)
            .then_some(stall_timeout),
    };
    let reply = actions.call(invocation, transport)?;
    let body = match envelope_bytes {
        Some(_) => Body::from_stream(reply.map(envelope::write_reply).flatten_stream().boxed()),
        None => match reply.await? {
            Reply { json, body: None } => Body::from(json),
            streamed => Body::from_stream(envelope::write_reply(Ok(streamed))),
        },
    };
    let mut response = json(StatusCode::OK, body);
    response.extensions_mut().insert(Streamed);
    set_unique(response.headers_mut(), names::REQUEST_ID, &*call.id);
    Ok(response)
}

impl Call {
    /// Whether this is the request for an endpoint, which the node that received it has wrapped in
    /// JSON. Actions themselves never use this route.
    fn is_endpoint(&self) -> bool {
        self.identity.is_action() && kind_of_call(self.parts.uri.path()) == Some("a")
    }

    /// Anyone can ask for any name, so an unknown one must not use up the tenant's calls. An endpoint
    /// with a path of its own is unknown elsewhere.
    fn check_endpoint(&self, name: &str) -> Result<(), Box<Problem>> {
        let rules = self.port.access.rules(&self.partition)?;
        let is_by_name = self.parts.headers.contains_key(BY_NAME);
        let serves = |endpoint: &Action| !(is_by_name && endpoint.path.is_some());
        if rules.is_none_or(|rules| rules.endpoints.get(name).is_some_and(serves)) {
            return Ok(());
        }
        let detail = format!("the application has no endpoint '{name}'");
        Err(errors::UNKNOWN_FUNCTION.problem(detail).into())
    }

    /// The number in a header of such a request.
    fn endpoint_header(&self, name: &http::HeaderName) -> Option<u64> {
        let value = self
            .parts
            .headers
            .get(name)
            .filter(|_| self.is_endpoint())?;
        value.to_str().ok()?.parse().ok()
    }

    /// Splits such a request into its envelope and its streamed body.
    async fn read_envelope(
        &self,
        mut body: Body,
        bytes: u64,
    ) -> Result<(String, Body), Box<Problem>> {
        let bytes = bytes.min(HEAD_BYTES) as usize;
        let read = envelope::read_request(&mut body, bytes);
        let envelope = self
            .port
            .context
            .env
            .until(self.deadline, read)
            .await
            .flatten();
        let envelope = envelope.ok_or_else(|| malformed("the request is incomplete"))?;
        Ok((body::arguments(&envelope)?, body))
    }

    /// The size limit of such a request.
    pub(crate) fn envelope_bound(&self) -> Option<Bound> {
        let node = self.is_endpoint().then(|| self.port.context.running())??;
        Some(Bound {
            what: "the request",
            bytes: 2 * node.group.settings.actions.body_bytes as u64 + HEAD_BYTES,
            setting: "FLOWER_LIMIT_ACTION_BODY",
        })
    }
}

pub(super) fn start(client: &Arc<ClientPort>, node: &Service) {
    let node = flower_actions::Node {
        group: node.group.clone(),
        cluster: node.cluster.clone(),
        capacity: node.capacity.clone(),
        files: node.files.clone(),
    };
    let gateway = Box::new(ActionGateway(client.clone()));
    let actions = Actions::start(node, gateway, &client.context.metrics);
    client.actions.get_or_init(|| Arc::downgrade(&actions));
    let tasks = client.context.env.tasks.clone();
    client.context.env.tasks.spawn_brief("actions", async move {
        tasks.stopping().await;
        drop(actions);
    });
}

/// Serves the calls that the application itself makes.
pub(super) struct ActionGateway(pub Arc<ClientPort>);

impl Gateway for ActionGateway {
    fn call(&self, mut request: Request) -> Fut<'static, Response> {
        let caller = request.extensions_mut().remove::<Caller>();
        self.0
            .access
            .sign_as_action(request.headers_mut(), caller.as_ref());
        // The action has reserved the memory of its calls, and must not wait for itself.
        request.extensions_mut().insert(MemoryPermit::default());
        let port = State(self.0.clone());
        match kind_of_call(request.uri().path()) {
            Some("q") => Box::pin(query::query(port, request)),
            Some("m") => Box::pin(mutation::mutation(port, request)),
            _ => Box::pin(mutation::receipt(port, request)),
        }
    }

    fn grants(&self, claims: &str, partition: &Partition) -> bool {
        self.0.access.claims_grant(claims, partition)
    }

    fn user(
        &self,
        header: String,
        partition: Option<Partition>,
    ) -> Fut<'static, Result<Option<Arc<User>>, Box<Problem>>> {
        let access = self.0.access.clone();
        Box::pin(async move { access.user_of(header.as_bytes(), partition.as_ref()).await })
    }
}
