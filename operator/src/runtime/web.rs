//! The operator's health and metrics endpoints. A standby is ready; the Lease holder is ready while
//! the API server responds.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use axum::{Router, extract::State, http::StatusCode, routing::get};
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::context::Ctx;
pub use crate::health::Health;

/// Maximum concurrent connections. A new one evicts the oldest, so a flood can neither exhaust
/// memory nor block the probes.
const CONNECTIONS: usize = 64;
/// Timeout for a connection, which serves one request.
const CONNECTION_LIMIT: Duration = Duration::from_secs(5);
/// Maximum size of a request head.
const HEAD_BYTES: usize = 16 << 10;
/// Pause when no connection can be accepted, as without a free file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves `/healthz`, `/readyz` and `/metrics` until cancelled.
pub async fn serve(
    listener: TcpListener,
    ctx: Arc<Ctx>,
    health: Arc<Health>,
    stop: CancellationToken,
) {
    let app: Router = Router::new()
        .route("/healthz", get(|| async { "ok" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .with_state((ctx, health));
    let mut open = VecDeque::with_capacity(CONNECTIONS);
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                if open.len() == CONNECTIONS {
                    drop(open.pop_front());
                }
                let connection = tokio::spawn(respond(stream, app.clone()));
                open.push_back(AbortOnDropHandle::new(connection));
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Serves a connection's single request.
async fn respond(stream: TcpStream, app: Router) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(app));
    if let Ok(Err(error)) = tokio::time::timeout(CONNECTION_LIMIT, connection).await {
        tracing::debug!(%error, "a connection closed with an error");
    }
}

async fn readyz(State((_, health)): State<(Arc<Ctx>, Arc<Health>)>) -> (StatusCode, String) {
    match health.not_ready() {
        None => (StatusCode::OK, "ok".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

async fn metrics(
    State((ctx, _)): State<(Arc<Ctx>, Arc<Health>)>,
) -> ([(&'static str, &'static str); 1], String) {
    let kind = [("content-type", "text/plain; version=0.0.4; charset=utf-8")];
    (kind, ctx.metrics.text())
}
