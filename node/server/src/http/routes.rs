//! The routes of both ports.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    middleware,
    response::Response,
    routing,
};
use flower_api::request::{
    Allowed::{AllRoles, Clients},
    Logged::IfDenied,
    Route, post,
};
use flower_group::users::{dev, tokens::Api};
use flower_runtime::env::Fut;
use futures::FutureExt;
use http::{Method, request::Parts};
use tower::ServiceExt;

use super::{
    access::{callers, cors, pages, policy::Policy, visitors},
    admin::{self, AdminPort},
    client::{
        ClientPort,
        actions::action,
        batch,
        calls::{self, close_if_last},
        endpoints,
        files::{self, FileOperation},
        mutation::{mutation, receipt},
        query::query,
        queues::due,
        watch,
    },
    connection::{plaintext::Plaintext, server::Handler},
    context::Context,
    table::Table,
    wire::{
        body,
        path::kind_of_call,
        problem::{malformed, method_not_allowed, not_found, respond},
    },
};

/// The routes of the client API. The application defines their bodies and responses.
fn client_routes(table: &mut Table<Arc<ClientPort>>) {
    let get = |path, allowed| Route::new("GET", path, allowed);
    let file = |step| move |State(port), request: Request| files::serve(port, request, step);
    table.public("/", calls::readiness);
    table.public("/readyz", calls::readiness);
    table.route(get("/v1/p/{partition}/q/{name}", AllRoles), query);
    table.route(post("/v1/p/{partition}/q/{name}", AllRoles), query);
    table.route(post("/v1/p/{partition}/m/{name}", Clients), mutation);
    table.route(post("/v1/p/{partition}/a/{name}", Clients), action);
    // Each call of a batch is logged as a mutation.
    let batch = post("/v1/p/{partition}/mutations", Clients).logged(IfDenied);
    table.route(batch, batch::mutations);
    table.route(get("/v1/p/{partition}/receipts/{key}", Clients), receipt);
    table.route(post("/v1/p/{partition}/watch", AllRoles), watch::open);
    let change = Route::new("PATCH", "/v1/p/{partition}/watch/{id}", AllRoles);
    table.route(change, watch::change);
    let upload = post("/v1/p/{partition}/files/{kind}", Clients);
    table.route(upload, file(FileOperation::Upload));
    let download = get("/v1/p/{partition}/files/{kind}/{id}", AllRoles);
    table.route(download, file(FileOperation::Download));
    // A link works without a token, so a reader's downloads would go unrecorded.
    let link = post("/v1/p/{partition}/files/{kind}/{id}/link", Clients);
    table.route(link, file(FileOperation::Link));
    table.route(get("/v1/queues/{name}/due", Clients).logged(IfDenied), due);
}

/// The policy of both ports. The test of roles calls each route that is logged here.
pub(super) fn policy() -> Policy {
    let (_, client) = Table::build(client_routes);
    let (_, admin) = Table::build(admin::routes);
    let routes = [client.0, admin.0].concat();
    for (path, route) in &routes {
        debug!(method = route.method, path, allowed = ?route.allowed, logged = ?route.logged, "route");
    }
    Policy(routes)
}

/// The routes of one API, without middleware.
fn router(api: Api, admin: &Arc<AdminPort>) -> Router {
    let context = &admin.client.context;
    let (router, other, hint) = match api {
        Api::Client => {
            let (mut router, _) = Table::build(client_routes);
            if context.tokens.are_off() {
                router = router.route(visitors::TOKEN_PATH, routing::post(dev_token));
            }
            let hint = "this is the client port; use the admin port (7702 by default)";
            (router.with_state(admin.client.clone()), "/v1/admin/", hint)
        }
        Api::Admin => {
            let (router, _) = Table::build(admin::routes);
            let hint = "this is the admin port; use the client port (7700 by default)";
            (router.with_state(admin.clone()), "/v1/p/", hint)
        }
    };
    let unknown = move |State(context): State<Arc<Context>>, parts: Parts| async move {
        let problem = not_found(parts.uri.path(), other, hint);
        respond(problem, &context.request_id(&parts))
    };
    router
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .with_state(context.clone())
}

fn client_router(admin: &Arc<AdminPort>) -> Router {
    let leaving = middleware::from_fn_with_state(admin.client.clone(), calls::last_response);
    router(Api::Client, admin).layer(leaving)
}

/// Serves the requests of the port of `api`, which listens on `bound`.
pub(super) fn handler(admin: &Arc<AdminPort>, api: Api, bound: SocketAddr) -> Handler {
    let client = admin.client.clone();
    let (router, admin_calls) = match api {
        Api::Client => (client_router(admin), None),
        Api::Admin => (router(api, admin), Some(router(Api::Client, admin))),
    };
    // Without tokens, the Host and Origin headers keep foreign web pages out.
    let gate = client.context.tokens.are_off().then(|| pages::Gate {
        api,
        origins: client.context.settings.cors.clone(),
        loopback: bound.ip().to_canonical().is_loopback(),
    });
    Arc::new(move |mut request, peer| {
        let ClientPort {
            context, access, ..
        } = &*client;
        let plaintext = request.extensions().get::<Plaintext>();
        if let Some(problem) = plaintext.and_then(|p| p.refusal(request.uri().path())) {
            let id = context.request_id(&request.into_parts().0);
            return Box::pin(std::future::ready(respond(problem, &id)));
        }
        // Never on the admin port, which is the console's origin.
        let endpoint = match api {
            Api::Client => endpoints::route(&client, request.uri().path()),
            Api::Admin => None,
        };
        if let Some(gate) = &gate
            && let Err(problem) = (gate.check(&request))
                .and_then(|()| visitors::restrict(&mut request, api, endpoint.is_some()))
        {
            let id = context.request_id(&request.into_parts().0);
            return Box::pin(std::future::ready(respond(*problem, &id)));
        }
        let serve = |request| match api {
            Api::Client => cors::apply(&context.settings.cors, request, |request| {
                dispatch(&client, &router, request)
            }),
            Api::Admin => route(&router, request),
        };
        match &admin_calls {
            Some(routes) if callers::rewrite_admin_call(&mut request) => {
                let serve = |request| route(routes, request);
                access.guard(Api::Client, request, peer, serve)
            }
            Some(_) => access.guard(api, request, peer, serve),
            None if let Some(endpoint) = endpoint => {
                Box::pin(endpoints::serve(client.clone(), endpoint, request, peer))
            }
            None => {
                let header = request.headers().get(http::header::AUTHORIZATION);
                let header = header.map_or(&[][..], http::HeaderValue::as_bytes);
                if access.needs_guard(header) {
                    return access.guard(api, request, peer, serve);
                }
                // Only anonymous callers are limited by address. Others skip the allocation.
                if access.is_anonymous(header) {
                    request.extensions_mut().insert(peer);
                }
                serve(request)
            }
        }
    })
}

/// Routes a request on the client port. Queries and mutations go straight to their handlers: the
/// router costs as much as a cache hit.
fn dispatch(port: &Arc<ClientPort>, router: &Router, request: Request) -> Fut<'static, Response> {
    let (state, version) = (State(port.clone()), request.version());
    let port = port.clone();
    let finish = move |response| close_if_last(&port, version, response);
    match (kind_of_call(request.uri().path()), request.method()) {
        (Some("q"), &Method::GET | &Method::POST) => Box::pin(query(state, request).map(finish)),
        (Some("m"), &Method::POST) => Box::pin(mutation(state, request).map(finish)),
        _ => route(router, request),
    }
}

fn route(router: &Router, request: Request) -> Fut<'static, Response> {
    Box::pin(router.clone().oneshot(request).map(|Ok(response)| response))
}

async fn wrong_method(State(context): State<Arc<Context>>, parts: Parts) -> Response {
    let problem = method_not_allowed(&parts.method, parts.uri.path());
    respond(problem, &context.request_id(&parts))
}

/// Issues a test token. Only a node without authentication has this route.
async fn dev_token(State(port): State<Arc<ClientPort>>, parts: Parts, body: Body) -> Response {
    let env = &port.context.env;
    let claims = body::read(env, body, body::BODY, port.context.deadline()).await;
    let response = claims.and_then(|claims| {
        let token = dev::issue(body::json(&claims)?, env.clock.wall_ms()).map_err(malformed)?;
        Ok(admin::json(&serde_json::json!({ "token": token })))
    });
    admin::finish(response, &port.context.request_id(&parts))
}
