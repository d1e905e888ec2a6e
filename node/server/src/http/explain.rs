//! The read-only routes under `POST /v1/admin/explain/`.

use axum::{
    extract::{Request, State},
    response::Response,
};

use super::{
    Front,
    admin::{BODY, handle},
    body::{self, Bound},
    partitions::tenant,
};

pub(super) async fn cell(State(front): State<Front>, request: Request) -> Response {
    let uri = request.uri().clone();
    handle(front, request, BODY, |front, bytes, deadline| async move {
        let ask = body::json(&bytes)?;
        tenant(&*front.node()?, &uri)?
            .explain_cell(ask, deadline)
            .await
    })
    .await
}

pub(super) async fn query(State(front): State<Front>, request: Request) -> Response {
    let bound = Bound {
        what: "the request body",
        bytes: front.0.settings.limits.args_bytes + BODY.bytes,
        setting: "FLOWER_LIMIT_ARGS",
    };
    let uri = request.uri().clone();
    handle(front, request, bound, |front, bytes, deadline| async move {
        let ask = body::json(&bytes)?;
        tenant(&*front.node()?, &uri)?
            .explain_query(ask, deadline)
            .await
    })
    .await
}
