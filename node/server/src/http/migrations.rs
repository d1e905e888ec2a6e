//! Admin routes for migrations.

use axum::{
    extract::{Request, State},
    response::Response,
};

use super::{
    Front,
    admin::{BODY, bundle_bound, handle},
    body,
    partitions::tenant,
};

pub(super) async fn status(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    handle(front, request, BODY, |front, _, deadline| async move {
        tenant(&*front.node()?, &uri)?.migrations(deadline).await
    })
    .await
}

pub(super) async fn gaps(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    handle(front, request, BODY, |front, _, deadline| async move {
        tenant(&*front.node()?, &uri)?
            .migration_gaps(deadline)
            .await
    })
    .await
}

pub(super) async fn dry_run(State(front): State<Front>, request: Request) -> Response {
    let (uri, bound) = (request.uri().clone(), bundle_bound(&front));
    handle(front, request, bound, |front, bytes, deadline| async move {
        tenant(&*front.node()?, &uri)?
            .dry_run(body::json(&bytes)?, deadline)
            .await
    })
    .await
}
