//! Admin routes for staged deployments and rollbacks.

use axum::{
    Router,
    extract::{Request, State},
    response::Response,
    routing::{get, post},
};
use flower_api::{staging::path, wire::Problem};
use http::Uri;

use super::{
    Front,
    admin::{BODY, bundle_bound, handle, handle_on_leader},
    body,
    problem::malformed,
};
use crate::cluster::DeployScope;

pub(super) fn routes() -> Router<Front> {
    Router::new()
        .route(path::DEPLOYMENTS, get(list))
        .route(path::STAGE, post(stage))
        .route(path::ACTIVATE, post(activate))
}

async fn list(State(front): State<Front>, request: Request) -> Response {
    handle(front, request, BODY, |front, _, deadline| async move {
        front.node()?.deployer.deployments(deadline).await
    })
    .await
}

async fn stage(State(front): State<Front>, request: Request) -> Response {
    let bound = bundle_bound(&front);
    handle_on_leader(front, request, bound, |node, bytes, deadline| async move {
        node.deployer.stage(body::json(&bytes)?, deadline).await
    })
    .await
}

async fn activate(State(front): State<Front>, request: Request) -> Response {
    let reach = reach(request.uri());
    handle_on_leader(front, request, BODY, |node, bytes, deadline| async move {
        node.deployer
            .activate(reach?, body::json(&bytes)?, deadline)
            .await
    })
    .await
}

/// Reads the query parameter `partial` of a deployment.
pub(super) fn reach(uri: &Uri) -> Result<DeployScope, Box<Problem>> {
    let mut parameters = uri.query().unwrap_or_default().split('&');
    match parameters.find(|parameter| parameter.split('=').next() == Some("partial")) {
        None | Some("partial=false") => Ok(DeployScope::All),
        Some("partial=true") => Ok(DeployScope::Partial),
        Some(_) => Err(malformed(
            "the query parameter 'partial' must be true or false",
        )),
    }
}
