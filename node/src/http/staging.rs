//! Admin routes for staged deployments and rollbacks.

use axum::{
    Router,
    extract::{Request, State},
    response::Response,
    routing::{get, post},
};
use flower_api::staging::path;

use super::{
    Front,
    admin::{BODY, answer, bundle_bound, led},
    body,
};

pub(super) fn routes() -> Router<Front> {
    Router::new()
        .route(path::DEPLOYMENTS, get(list))
        .route(path::STAGE, post(stage))
        .route(path::ACTIVATE, post(activate))
}

async fn list(State(front): State<Front>, request: Request) -> Response {
    answer(front, request, BODY, |front, _, deadline| async move {
        front.service()?.deployments(deadline).await
    })
    .await
}

async fn stage(State(front): State<Front>, request: Request) -> Response {
    let bound = bundle_bound(&front);
    led(front, request, bound, |service, bytes, deadline| async move { service.stage(body::json(&bytes)?, deadline).await }).await
}

async fn activate(State(front): State<Front>, request: Request) -> Response {
    led(front, request, BODY, |service, bytes, deadline| async move { service.activate(body::json(&bytes)?, deadline).await }).await
}
