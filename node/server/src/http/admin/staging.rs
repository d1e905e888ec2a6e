//! Admin routes for deployments, rollbacks and canaries.

use crate::http::wire::query;
use flower_api::{requests, staging::Accepted};
use flower_cluster::deploy::canaries::{inspect_canaries, stop_canaries};
use http::Uri;

use super::call::Result;
use crate::http::{admin::Table, wire::problem::malformed};

pub(super) fn routes(table: &mut Table) {
    table.add(requests::Deploy, async |call, body| {
        let accepted = accepted(&call.parts.uri)?;
        let node = call.node()?;
        node.deployer.deploy(accepted, body, call.deadline).await
    });
    table.add(requests::ListDeployments, async |call, ()| {
        call.node()?.deployer.deployments(call.deadline).await
    });
    table.add(requests::Stage, async |call, body| {
        call.node()?.deployer.stage(body, call.deadline).await
    });
    table.add(requests::Activate, async |call, body| {
        let accepted = accepted(&call.parts.uri)?;
        let node = call.node()?;
        node.deployer.activate(accepted, body, call.deadline).await
    });
    table.add(requests::CountExpired, async |call, body| {
        let node = call.node()?;
        node.deployer.count_expired(body, call.deadline).await
    });
    table.add(requests::PredictGrowth, async |call, body| {
        let node = call.node()?;
        node.deployer.predict_growth(body, call.deadline).await
    });
    table.add(requests::StartCanaries, async |call, body| {
        let node = call.node()?;
        node.deployer.start_canaries(body, call.deadline).await
    });
    table.add(requests::InspectCanaries, async |call, body| {
        let node = call.node()?;
        inspect_canaries(&node.cluster, &body.partitions, call.deadline).await
    });
    table.add(requests::StopCanaries, async |call, ()| {
        let node = call.node()?;
        stop_canaries(&node.cluster, call.deadline).await
    });
}

/// Reads the query parameters of a deployment.
fn accepted(uri: &Uri) -> Result<Accepted> {
    let pairs = query::pairs(uri)?;
    let flag = |wanted: &str| {
        let found = pairs.iter().find(|(name, _)| name == wanted);
        let value = found.map_or(Ok(false), |(_, value)| value.parse());
        value.map_err(|_| {
            malformed(format!(
                "the query parameter '{wanted}' must be true or false"
            ))
        })
    };
    Ok(Accepted {
        partial: flag("partial")?,
        accept_expiry: flag("acceptExpiry")?,
        accept_unmigrated: flag("acceptUnmigrated")?,
    })
}
