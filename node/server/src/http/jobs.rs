//! Admin routes for timers and queues, and the route that workers of all partitions poll.

use axum::{
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    access::{Caller, forbidden},
    jobs::Selection,
    wire::Problem,
};
use flower_engine::jobs::Command;

use super::{
    Front,
    admin::{BODY, handle, handle_on_leader},
    body,
    calls::{function_name, json},
    partitions::tenant,
    problem::respond,
};

pub(super) async fn summaries(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    handle(front, request, BODY, |front, _, deadline| async move {
        tenant(&*front.node()?, &uri)?.job_summaries(deadline).await
    })
    .await
}

pub(super) async fn list(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    handle(front, request, BODY, |front, bytes, deadline| async move {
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
    handle_on_leader(front, request, BODY, |node, bytes, deadline| async move {
        tenant(&node, &uri)?
            .change_jobs(command(body::json(&bytes)?), deadline)
            .await
    })
    .await
}

/// `GET /v1/queues/{name}/due` on the client port.
pub(super) async fn due(State(front): State<Front>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let listed = async {
        if front.identify(&parts).await?.caller() != Caller::Service {
            return Err(Box::new(forbidden(
                "listing partitions needs the client token",
            )));
        }
        let name = function_name(parts.uri.path().split('/').nth(3).unwrap_or_default())?;
        let (partitions, silent) = front.node()?.cluster.due(name, front.deadline()).await?;
        Ok::<_, Box<Problem>>(
            serde_json::json!({ "partitions": partitions, "unavailableGroups": silent }),
        )
    };
    match listed.await {
        Ok(list) => json(http::StatusCode::OK, list.to_string()),
        Err(problem) => respond(*problem, &front.request_id(&parts)),
    }
}
