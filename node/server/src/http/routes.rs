//! The routes of both ports.

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    middleware,
    response::Response,
    routing,
};
use flower_api::internal::request::{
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
    Frontend,
    access::{cors, policy::Policy},
    admin,
    client::{
        actions::action,
        batch,
        calls::{self, close_if_last},
        files::{self, FileOperation},
        mutation::{mutation, receipt},
        query::query,
        queues::due,
        watch,
    },
    table::Table,
    wire::{
        body,
        path::kind_of_call,
        problem::{malformed, method_not_allowed, not_found, respond},
    },
};

/// The routes of the client API. The application defines their bodies and responses.
fn client_routes(table: &mut Table) {
    let get = |path, allowed| Route::new("GET", path, allowed);
    let file =
        |step| move |State(frontend), request: Request| files::serve(frontend, request, step);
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

fn table(api: Api) -> (Router<Frontend>, Policy) {
    let mut table = Table::default();
    match api {
        Api::Client => client_routes(&mut table),
        Api::Admin => admin::routes(&mut table),
    }
    table.finish()
}

/// The policy of both ports. The test of roles calls each route that is logged here.
pub(super) fn policy() -> Policy {
    let routes = [Api::Client, Api::Admin].map(|api| table(api).1.0).concat();
    for (path, route) in &routes {
        debug!(method = route.method, path, allowed = ?route.allowed, logged = ?route.logged, "route");
    }
    Policy(routes)
}

/// The routes of one API, without middleware.
pub(super) fn router(api: Api, frontend: Frontend) -> Router {
    let (mut router, _) = table(api);
    if api == Api::Client && frontend.0.tokens.are_off() {
        router = router.route("/v1/dev/token", routing::post(dev_token));
    }
    let (other, hint) = match api {
        Api::Client => (
            "/v1/admin/",
            "this is the client port; use the admin port (7702 by default)",
        ),
        Api::Admin => (
            "/v1/p/",
            "this is the admin port; use the client port (7700 by default)",
        ),
    };
    let unknown = move |State(frontend): State<Frontend>, parts: Parts| async move {
        let problem = not_found(parts.uri.path(), other, hint);
        respond(problem, &frontend.request_id(&parts))
    };
    router
        .fallback(unknown)
        .method_not_allowed_fallback(wrong_method)
        .with_state(frontend)
}

pub(super) fn client_port(frontend: Frontend) -> Router {
    let origins = frontend.0.settings.cors.clone();
    let leaving = middleware::from_fn_with_state(frontend.clone(), calls::last_response);
    let routes = router(Api::Client, frontend).layer(leaving);
    match origins.is_none() {
        true => routes,
        false => routes.layer(middleware::from_fn(move |request, next| {
            cors::apply(origins.clone(), request, next)
        })),
    }
}

/// Routes a request. On a port without middleware, given as `plain`, queries and mutations go
/// straight to their handlers: the router costs as much as a cache hit.
pub(super) fn dispatch(
    plain: Option<&Frontend>,
    router: &Router,
    request: Request,
) -> Fut<'static, Response> {
    let route = kind_of_call(request.uri().path());
    let version = request.version();
    match (plain.cloned(), route, request.method()) {
        (Some(frontend), Some("q"), &Method::GET | &Method::POST) => {
            let response = query(State(frontend.clone()), request);
            Box::pin(response.map(move |response| close_if_last(&frontend, version, response)))
        }
        (Some(frontend), Some("m"), &Method::POST) => {
            let response = mutation(State(frontend.clone()), request);
            Box::pin(response.map(move |response| close_if_last(&frontend, version, response)))
        }
        _ => Box::pin(router.clone().oneshot(request).map(|Ok(response)| response)),
    }
}

async fn wrong_method(State(frontend): State<Frontend>, parts: Parts) -> Response {
    let problem = method_not_allowed(&parts.method, parts.uri.path());
    respond(problem, &frontend.request_id(&parts))
}

/// Issues a test token. Only a node without authentication has this route.
async fn dev_token(State(frontend): State<Frontend>, parts: Parts, body: Body) -> Response {
    let env = &frontend.0.env;
    let claims = body::read(env, body, body::BODY, frontend.deadline()).await;
    let response = claims.and_then(|claims| {
        let token = dev::issue(body::json(&claims)?, env.clock.wall_ms()).map_err(malformed)?;
        Ok(admin::json(&serde_json::json!({ "token": token })))
    });
    admin::finish(response, &frontend.request_id(&parts))
}
