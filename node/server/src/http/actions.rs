//! The HTTP route for actions, and the gateway through which they call queries and mutations.

use std::sync::{Arc, Weak};

use axum::{
    body::Body,
    extract::{Request, State},
    response::Response,
};
use flower_api::{access::Caller, wire::Problem};
use flower_engine::partition::Partition;
use http::StatusCode;

use super::{
    Front, args,
    body::Bound,
    calls::{Call, HandlerResult, json, kind_of_call, serve},
    mutation, names,
    problem::{not_ready, set_unique},
    query,
};
use crate::{
    actions::{Actions, Gateway, Invocation},
    env::Fut,
    service::Components,
};

pub(super) async fn action(State(front): State<Front>, request: Request) -> Response {
    serve(front, None, request, run_action).await
}

async fn run_action(call: Call, body: Body) -> HandlerResult {
    let (name, endpoint) = (call.function()?, call.is_endpoint());
    let (input, permit) = args::read(&call, body).await?;
    let node = call.node()?;
    let caller = if endpoint {
        Caller::Anonymous
    } else {
        call.identity.caller()
    };
    node.group.gate().call(call.partition.name(), &caller)?;
    let actions = call.front.0.actions.get().and_then(Weak::upgrade);
    let actions = actions.ok_or_else(|| not_ready("this node is stopping; use another node"))?;
    // Actions have their own memory budget, and must not hold up other calls while they wait.
    drop(permit);
    let invocation = Invocation {
        partition: call.partition.clone(),
        name,
        endpoint,
        caller,
        subject: call.identity.subject().to_owned(),
        input,
        job: None,
        scope: call.log_scope(),
    };
    let mut response = json(StatusCode::OK, actions.call(invocation).await?);
    set_unique(response.headers_mut(), names::REQUEST_ID, &*call.id);
    Ok(response)
}

impl Call {
    /// Whether this is the request for an endpoint, which the node that received it has wrapped in
    /// JSON. Actions themselves never use this route.
    fn is_endpoint(&self) -> bool {
        self.identity.is_action() && kind_of_call(self.parts.uri.path()) == Some("a")
    }

    /// The size limit of such a request.
    pub(super) fn envelope_bound(&self) -> Option<Bound> {
        let node = self.is_endpoint().then(|| self.front.running())??;
        Some(Bound {
            what: "the request",
            bytes: 2 * node.group.options.app.body_bytes as u64 + (256 << 10),
            setting: "FLOWER_LIMIT_ACTION_BODY",
        })
    }
}

impl Front {
    pub(super) fn start_actions(&self, node: &Arc<Components>) {
        let actions = Actions::start(node, Box::new(self.clone()), &self.0.metrics);
        self.0.actions.get_or_init(|| Arc::downgrade(&actions));
        let tasks = self.0.env.tasks.clone();
        self.0.env.tasks.spawn_brief("actions", async move {
            tasks.stopping().await;
            drop(actions);
        });
    }
}

impl Gateway for Front {
    fn call(&self, mut request: Request) -> Fut<'static, Response> {
        self.sign_as_action(request.headers_mut());
        let front = State(self.clone());
        match kind_of_call(request.uri().path()) {
            Some("q") => Box::pin(query::query(front, request)),
            Some("m") => Box::pin(mutation::mutation(front, request)),
            _ => Box::pin(mutation::receipt(front, request)),
        }
    }

    fn user(
        &self,
        header: String,
        partition: Option<Partition>,
    ) -> Fut<'static, Result<Option<Arc<str>>, Box<Problem>>> {
        let front = self.clone();
        Box::pin(async move { front.claims(header.as_bytes(), partition.as_ref()).await })
    }
}
