//! The steps that all admin requests share: reading the body, reaching the right group and its
//! leader, and logging.

use std::{any::TypeId, sync::Arc, time::Duration};

use axum::{body::Body, extract::State, response::Response};
use bytes::Bytes;
use flower_api::{
    access::{Caller, unauthenticated},
    backup::path::FOLLOW,
    errors,
    export::PAGE_BYTES,
    limits::{MIB, RECORD_BYTES},
    partitions::path::SCOPE,
    request::{Allowed, Payload, Request, Route, Scope},
    wire::Problem,
};
use flower_cluster::calls::{Call, Exchange, Proof};
use flower_engine::partition::Partition;
use flower_group::{group::Tenant, partition, users::tokens::Api};
use flower_runtime::net::peers::{Origin, Outgoing};
use flower_runtime::{
    config::ServeSettings,
    env::{Fut, Mono},
    memory::Owner,
};
use futures::{FutureExt, TryFutureExt};
use http::{Method, StatusCode, header::AUTHORIZATION, request::Parts};
use serde::Serialize;
use serde_json::value::RawValue;

use super::summary::Summary;
use crate::{
    http::{
        access::guard::Authorized,
        admin::AdminPort,
        admin::Table,
        client::calls,
        forward,
        wire::{
            body::{self, BODY, Bound},
            names,
            problem::{respond, set_text},
        },
    },
    service::Service,
};

/// A large request is in memory as text, parsed, as a patch and as a log entry.
const BODY_COPIES: u64 = 4;
/// The factor by which JSON escaping may enlarge a bundle.
const ESCAPED: u64 = 2;
/// The time limit of an admin call. It covers a leadership transfer and its waits.
const LIMIT: Duration = Duration::from_secs(30);

pub(super) type Result<T> = std::result::Result<T, Box<Problem>>;

/// The context of one admin request.
#[derive(Clone)]
pub(super) struct AdminCall {
    pub port: Arc<AdminPort>,
    pub parts: Arc<Parts>,
    pub token: Arc<Authorized>,
    pub body: Bytes,
    pub deadline: Mono,
    id: Arc<str>,
}

impl AdminCall {
    pub fn node(&self) -> Result<Arc<Service>> {
        self.port.context.node()
    }

    /// The partition in the path, if it names one.
    pub fn scope(&self) -> Result<Option<Partition>> {
        let rest = self.parts.uri.path().strip_prefix(SCOPE);
        let name = rest.and_then(|rest| rest.split('/').next());
        name.map(partition::parse).transpose()
    }

    pub fn tenant<'a>(&self, node: &'a Arc<Service>) -> Result<Tenant<'a>> {
        Ok(Tenant::new(&node.group, self.scope()?.unwrap_or_default()))
    }

    /// The parts of the request that are forwarded to another node.
    pub fn origin(&self) -> Origin {
        Origin {
            request_id: self.id.clone(),
            authorization: self.parts.headers.get(AUTHORIZATION).cloned(),
            forwarded: self.parts.headers.contains_key(names::FORWARDED_BY),
            deadline: self.deadline,
        }
    }

    pub fn decode<R: Request>(&self) -> Result<R::Body> {
        let first_line = || self.body.split(|byte| *byte == b'\n').next();
        match R::ROUTE.payload {
            _ if TypeId::of::<R::Body>() == TypeId::of::<()>() => body::json(b"null"),
            Payload::Lines => body::json(first_line().unwrap_or_default()),
            _ => body::json(&self.body),
        }
    }

    /// The response of another group, unless this one serves the request's partition.
    async fn proxy(&self) -> Result<Option<Response>> {
        let node = &*self.node()?;
        let partition = &self.scope()?.unwrap_or_default();
        let headers = &self.parts.headers;
        let call = Call {
            caller: Caller::Admin,
            proof: Proof::Header(headers.get(AUTHORIZATION)),
            is_proxied: forward::admit_proxied(&self.port.health, node, headers)?,
            is_forwarded: headers.contains_key(names::FORWARDED_BY),
            ..Call::of_action(partition, self.id.clone(), self.deadline)
        };
        if node.dispatcher.belongs_here(&call)? {
            return Ok(None);
        }
        let exchange = match self.parts.method.is_safe() {
            _ if self.parts.uri.path().ends_with("/export") => Exchange::Stream,
            true => Exchange::Read,
            false => Exchange::Change,
        };
        let mut passed = forward::passed(Api::Admin, &self.parts, self.body.clone(), exchange);
        let routed = node.dispatcher.pass_on(&call, &mut passed, None).await;
        Ok(
            forward::encode_passed(routed, &self.id)?.map(|response| match exchange {
                Exchange::Stream => forward::until_closing(&node.watches, response),
                _ => response,
            }),
        )
    }

    /// Sends a request to another node's admin port, with the caller's own credentials.
    pub async fn ask(
        &self,
        address: &str,
        (method, path): (Method, &str),
        body: Bytes,
        deadline: Mono,
    ) -> Result<serde_json::Value> {
        let (node, request) = (self.node()?, Outgoing::new(method, path, body));
        let origin = Origin {
            deadline,
            ..self.origin()
        };
        let response = node.group.peers.ask(address, request, &origin).await;
        response.unwrap_or_else(|_| {
            let detail = format!("{address} does not respond; check that the node is running");
            Err(Box::new(errors::TIMEOUT.problem(detail).retryable()))
        })
    }

    /// The leader's response, unless this node leads.
    async fn forward(&self) -> Result<Option<Box<RawValue>>> {
        let router = &self.node()?.group.router;
        let path = self
            .parts
            .uri
            .path_and_query()
            .map_or("/", |all| all.as_str());
        let above = self.port.context.settings.admin_above_peer;
        let origin = self.origin();
        let response = router.admin_there(path, &self.body, &origin, above);
        response.await.transpose()
    }
}

/// It is boxed so that the common steps are compiled once.
type Handler = Box<dyn Fn(AdminCall) -> Fut<'static, Result<Response>> + Send + Sync>;

impl Table {
    /// Adds an admin request.
    pub(super) fn add<R: Request, F>(
        &mut self,
        _: R,
        handler: impl Fn(AdminCall, R::Body) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<R::Response>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |call| match call.decode::<R>() {
            Ok(body) => handler(call, body).map_ok(|value| json(&value)).boxed(),
            Err(problem) => Box::pin(std::future::ready(Err(problem))),
        });
        self.add_raw(R::ROUTE, Summary::of::<R>(), handler);
    }

    /// Adds an admin request whose body or response is not JSON.
    pub(super) fn add_raw(&mut self, route: Route, summary: Summary, handler: Handler) {
        let service = Arc::new(Connection {
            route,
            summary,
            handler,
        });
        let serve = move |State(port): State<Arc<AdminPort>>, parts: Parts, body: Body| async move {
            let id = port.context.request_id(&parts);
            finish(service.serve(port, parts, body, &id).await, &id)
        };
        self.route(route, serve);
    }
}

/// Serves the requests of one route.
struct Connection {
    route: Route,
    summary: Summary,
    handler: Handler,
}

impl Connection {
    async fn serve(
        &self,
        port: Arc<AdminPort>,
        parts: Parts,
        body: Body,
        id: &Arc<str>,
    ) -> Result<Response> {
        let token = Authorized::of(&parts.extensions)
            .ok_or_else(|| unauthenticated("this route accepts no admin token"))?;
        let env = &port.context.env;
        let deadline = env.clock.mono() + LIMIT;
        let bound = bound(self.route.payload, &port.context.settings);
        let length = body::max_length(&body, &bound)?;
        let bytes = BODY_COPIES * length;
        // Only an import can be refused for lack of memory.
        let _memory = match self.route.payload {
            _ if length <= BODY.bytes => None,
            Payload::Lines => Some(env.reserve_memory(Owner::Imports, None, bytes).await?),
            _ => Some(env.claim_memory(Owner::Administration, bytes).await),
        };
        let call = AdminCall {
            body: body::read(env, body, bound, deadline).await?,
            port,
            parts: Arc::new(parts),
            token,
            deadline,
            id: id.clone(),
        };
        self.summary
            .record(&self.route, &call, Box::pin(self.run(&call)))
            .await
    }

    async fn run(&self, call: &AdminCall) -> Result<Response> {
        if self.route.scope != Scope::Local
            && let Some(response) = call.proxy().await?
        {
            return Ok(response);
        }
        let result = async {
            if self.route.needs_leader
                && let Some(response) = call.forward().await?
            {
                return Ok(json(&response));
            }
            (self.handler)(call.clone()).await
        };
        let result = result.await;
        let path = call.parts.uri.path();
        let is_routine = matches!(self.route.allowed, Allowed::Nodes) || path == FOLLOW;
        match &result {
            Ok(_) if is_routine || self.route.method == "GET" => {}
            Ok(_) => info!(request_id = %call.id, call = path, "done"),
            // Groups retry their requests and log the final failure themselves.
            Err(problem) if is_routine && problem.retryable => {}
            Err(problem) => {
                let Problem { code, detail, .. } = &**problem;
                warn!(request_id = %call.id, call = path, code, detail, "refused");
            }
        }
        result
    }
}

fn bound(payload: Payload, settings: &ServeSettings) -> Bound {
    const BUNDLE: &str = "FLOWER_LIMIT_BUNDLE";
    let args = settings.limits.args_bytes;
    let bundle = ESCAPED * settings.bundle_bytes;
    // A page exceeds its size by at most one line, and the bundle comes with its manifest.
    let import = bundle.max(PAGE_BYTES as u64 + ESCAPED * RECORD_BYTES) + MIB;
    let (what, bytes, setting) = match payload {
        Payload::Small => return BODY,
        Payload::Addresses => (BODY.what, MIB, ""),
        Payload::Arguments => (BODY.what, args + BODY.bytes, "FLOWER_LIMIT_ARGS"),
        Payload::Bundle => ("the deployment request", bundle + BODY.bytes, BUNDLE),
        Payload::Lines => ("an import request", import + BODY.bytes, BUNDLE),
        Payload::Largest => (BODY.what, bundle + 8 * MIB, BUNDLE),
    };
    Bound {
        what,
        bytes,
        setting,
    }
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    let body = serde_json::to_vec(value).unwrap_or_default();
    calls::json(StatusCode::OK, body)
}

/// The response for a handler's result, with the request's id.
pub(crate) fn finish(result: Result<Response>, id: &str) -> Response {
    let mut response = result.unwrap_or_else(|problem| respond(*problem, id));
    set_text(response.headers_mut(), names::REQUEST_ID, id);
    response
}
