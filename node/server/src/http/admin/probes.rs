//! A node's status. Health checks and metrics need no token.

use std::sync::Arc;

use axum::{body::Body, extract::State, response::Response};
use flower_api::{backup::BackupStatus, report::Report, requests};
use flower_cluster::coordinator::roster;
use http::{HeaderValue, StatusCode, header as standard};

use super::call::Result;
use crate::{
    http::{
        admin::AdminPort,
        admin::Table,
        context::Stage,
        health::Readiness,
        wire::problem::{internal, not_ready},
    },
    service::status::Scraped,
};

pub(super) fn routes(table: &mut Table) {
    table.public("/livez", livez);
    table.public("/readyz", readyz);
    table.public("/metrics", metrics);
    table.add(requests::GetIdentity, async |call, ()| {
        match &**call.port.context.stage.load() {
            Stage::Broken(identity) => Ok((**identity).clone()),
            Stage::Running(running) => Ok(running.group.identity()),
            Stage::Opening => Err(not_ready("this node is opening its data")),
        }
    });
    table.add(requests::GetReport, async |call, ()| {
        report(&call.port).await
    });
}

pub(super) async fn report(port: &Arc<AdminPort>) -> Result<Report> {
    let why = port.health.verdict().reason();
    // The operator needs this report to replace a member whose data is lost.
    if let Stage::Broken(identity) = &**port.context.stage.load() {
        return Ok(Report {
            backup: Some(BackupStatus::default()),
            tls: port.context.env.net.tls().map(|tls| tls.status()),
            ..Report::bare((**identity).clone(), why.unwrap_or_default())
        });
    }
    let report = port.context.node()?.status.report(why).await;
    report.map_err(|fatal| internal(fatal.to_string()).into())
}

/// A one-line plain text response.
fn text(status: StatusCode, line: impl Into<String>) -> Response {
    let mut response = Response::new(Body::from(line.into() + "\n"));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(standard::CONTENT_TYPE, kind);
    response
}

async fn livez(State(port): State<Arc<AdminPort>>) -> Response {
    match port.health.is_alive().await {
        Ok(()) => text(StatusCode::OK, "alive"),
        Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

async fn readyz(State(port): State<Arc<AdminPort>>) -> Response {
    match port.health.verdict() {
        Readiness::Ready => text(StatusCode::OK, "ready"),
        Readiness::NotReady(why) => text(StatusCode::SERVICE_UNAVAILABLE, why),
    }
}

async fn metrics(State(port): State<Arc<AdminPort>>) -> Response {
    let Some(node) = port.context.running() else {
        return text(
            StatusCode::SERVICE_UNAVAILABLE,
            "the node is still starting",
        );
    };
    match node.status.scrape(port.health.verdict().reason()).await {
        Err(fatal) => text(StatusCode::INTERNAL_SERVER_ERROR, fatal.to_string()),
        Ok(Scraped {
            report,
            mut observed,
            clocks,
        }) => {
            let tenants = match roster::tenants(&node.cluster, &mut observed.jobs).await {
                Ok(tenants) => tenants,
                Err(_) if report.damage().is_some() => Default::default(),
                Err(problem) => return text(StatusCode::INTERNAL_SERVER_ERROR, problem.detail),
            };
            let mapped = node.status.meter.mapped_bytes().unwrap_or(0);
            port.context.metrics.mapped_bytes.set(mapped as i64);
            node.status.observe_memory(&port.context.metrics);
            let mut response = text(StatusCode::OK, "");
            let exposition = port
                .context
                .metrics
                .exposition(&report, &observed, clocks, &tenants);
            let exposition = exposition + &flower_runtime::host::allocations::metric();
            *response.body_mut() = Body::from(exposition);
            let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(standard::CONTENT_TYPE, kind);
            response
        }
    }
}
