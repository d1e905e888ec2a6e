//! Admin routes for backups, restores and the repairs around them.

use axum::{
    Router,
    extract::{Request, State},
    response::Response,
    routing::{get, post},
};
use flower_api::{backup::path, clock};

use super::{
    Front,
    admin::{BODY, handle, handle_on_leader},
    body,
};
use crate::{
    backup::{Mode, lineage, standby},
    group,
};

pub(super) fn routes() -> Router<Front> {
    let restore =
        |mode| post(move |front: State<Front>, request: Request| restore(front, request, mode));
    Router::new()
        .route(path::BACKUP, post(backup))
        .route(path::SCHEDULES, post(schedules))
        .route(path::PIN, post(pin))
        .route(path::RELEASE, post(release))
        .route(path::KEPT, get(kept))
        .route(path::RESTORE, restore(Mode::NewCluster))
        .route(path::REJOIN, restore(Mode::Rejoin))
        .route(path::FOLLOW, post(follow))
        .route(path::PROMOTE_STANDBY, restore(Mode::Promotion))
        .route(path::CANCEL_PROMOTION, post(cancel_promotion))
        .route(standby::INSPECT_PATH, post(inspect_follower))
        .route(path::ARCHIVES, post(archives))
        .route(clock::PATH, post(group_clock))
}

async fn backup(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, bytes, _| async move {
        Ok(node.backups.request(body::json(&bytes)?)?)
    })
    .await
}

async fn schedules(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, bytes, _| async move {
        node.backups.set_schedules(body::json(&bytes)?)?;
        Ok(node.group.done())
    })
    .await
}

async fn pin(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, bytes, _| async move {
        Ok(node.backups.pin(body::json(&bytes)?)?)
    })
    .await
}

async fn release(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, bytes, _| async move {
        Ok(node.backups.release(body::json(&bytes)?).await?)
    })
    .await
}

async fn kept(State(front): State<Front>, request: Request) -> Response {
    handle(front, request, BODY, |front, _, _| async move {
        Ok(front.node()?.backups.kept().await?)
    })
    .await
}

async fn restore(State(front): State<Front>, request: Request, mode: Mode) -> Response {
    handle(front, request, BODY, |front, bytes, _| async move {
        let node = front.node()?;
        Ok(node
            .backups
            .restore(&node.group, body::json(&bytes)?, mode)?)
    })
    .await
}

async fn follow(State(front): State<Front>, request: Request) -> Response {
    handle(front, request, BODY, |front, bytes, _| async move {
        let (node, call) = (front.node()?, body::json(&bytes)?);
        Ok(node.backups.follow(&node.group, &front.0.tokens, call)?)
    })
    .await
}

async fn inspect_follower(State(front): State<Front>, request: Request) -> Response {
    handle(front, request, BODY, |front, bytes, _| async move {
        let (node, question) = (front.node()?, body::json(&bytes)?);
        Ok(node.backups.inspect_follower(question).await?)
    })
    .await
}

async fn cancel_promotion(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, _, _| async move {
        node.backups.cancel_promotion().await?;
        Ok(node.group.done())
    })
    .await
}

async fn archives(State(front): State<Front>, request: Request) -> Response {
    handle(front, request, BODY, |front, bytes, _| async move {
        Ok(lineage::archives(&front.0.env, body::json(&bytes)?).await?)
    })
    .await
}

async fn group_clock(State(front): State<Front>, request: Request) -> Response {
    handle_on_leader(front, request, BODY, |node, bytes, deadline| async move {
        group::clock::status(&node.group, body::json(&bytes)?, deadline).await
    })
    .await
}
