//! Admin routes for timers and queues.

use axum::{
    extract::{Request, State},
    response::Response,
};
use flower_api::jobs::Selection;
use flower_engine::jobs::Command;

use super::{
    Front,
    admin::{BODY, answer, led},
    body,
    partitions::tenant,
};

pub(super) async fn summaries(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    answer(front, request, BODY, |front, _, deadline| async move {
        tenant(&*front.node()?, &uri)?.job_summaries(deadline).await
    })
    .await
}

pub(super) async fn list(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    answer(front, request, BODY, |front, bytes, deadline| async move {
        tenant(&*front.node()?, &uri)?
            .list_jobs(body::json(&bytes)?, deadline)
            .await
    })
    .await
}

pub(super) async fn cancel(State(front): State<Front>, request: Request) -> Response {
    change(front, request, Command::Cancel).await
}

pub(super) async fn retry(State(front): State<Front>, request: Request) -> Response {
    change(front, request, Command::Retry).await
}

async fn change(front: Front, request: Request, command: fn(Selection) -> Command) -> Response {
    let uri = request.uri().clone();
    led(front, request, BODY, |node, bytes, deadline| async move {
        tenant(&node, &uri)?
            .change_jobs(command(body::json(&bytes)?), deadline)
            .await
    })
    .await
}
