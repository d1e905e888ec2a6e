//! Admin routes for timers and queues.

use axum::{
    extract::{Request, State},
    response::Response,
};
use flower_api::{jobs::Selection, wire::ReadClass};
use flower_engine::jobs::Command;

use super::{
    Front,
    admin::{BODY, answer, led},
    body,
};

pub(super) async fn summaries(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    answer(front, request, BODY, |front, _, deadline| async move {
        let service = front.service_for(&uri)?;
        service.job_summaries(&*service.partition_view(ReadClass::Fresh, deadline).await?.0)
    })
    .await
}

pub(super) async fn list(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    answer(front, request, BODY, |front, bytes, deadline| async move {
        front
            .service_for(&uri)?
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
    led(
        front,
        request,
        BODY,
        |service, bytes, deadline| async move {
            service
                .change_jobs(command(body::json(&bytes)?), deadline)
                .await
        },
    )
    .await
}
