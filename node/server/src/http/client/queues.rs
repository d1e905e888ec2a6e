//! The route that the workers of all partitions poll.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    response::Response,
};
use flower_api::{
    access::{Caller, forbidden},
    wire::Problem,
};
use flower_cluster::{calls::function_name, coordinator::roster};

use super::calls::json;
use crate::http::{client::ClientPort, wire::problem::respond};

pub(crate) async fn due(State(port): State<Arc<ClientPort>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let listed = async {
        if port.access.identify(&parts).await?.caller() != Caller::Service {
            return Err(Box::new(forbidden(
                "listing partitions needs the client token",
            )));
        }
        let name = function_name(parts.uri.path().split('/').nth(3).unwrap_or_default())?;
        let (partitions, silent) =
            roster::due(&port.context.node()?.cluster, name, port.context.deadline()).await?;
        Ok::<_, Box<Problem>>(
            serde_json::json!({ "partitions": partitions, "unavailableGroups": silent }),
        )
    };
    match listed.await {
        Ok(list) => json(http::StatusCode::OK, list.to_string()),
        Err(problem) => respond(*problem, &port.context.request_id(&parts)),
    }
}
