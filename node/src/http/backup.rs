//! Admin routes for backups and restores.

use axum::{
    extract::{Request, State},
    response::Response,
};

use super::{
    Front,
    admin::{BODY, answer, led},
    body,
};

pub(super) async fn backup(State(front): State<Front>, request: Request) -> Response {
    led(front, request, BODY, |service, bytes, _| async move {
        Ok(service.backups.request(body::json(&bytes)?)?)
    })
    .await
}

pub(super) async fn restore(State(front): State<Front>, request: Request) -> Response {
    answer(front, request, BODY, |front, bytes, _| async move {
        Ok(front.service()?.restore(body::json(&bytes)?)?)
    })
    .await
}
