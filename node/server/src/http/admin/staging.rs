//! Admin routes for deployments, rollbacks and canaries.

use crate::http::wire::query;
use flower_api::requests;
use flower_cluster::{
    DeployScope,
    deploy::canaries::{inspect_canaries, stop_canaries},
};
use http::Uri;

use super::call::Result;
use crate::http::{admin::Table, wire::problem::malformed};

pub(super) fn routes(table: &mut Table) {
    table.add(requests::Deploy, async |call, body| {
        let reach = reach(&call.parts.uri)?;
        let node = call.node()?;
        node.deployer.deploy(reach, body, call.deadline).await
    });
    table.add(requests::ListDeployments, async |call, ()| {
        call.node()?.deployer.deployments(call.deadline).await
    });
    table.add(requests::Stage, async |call, body| {
        call.node()?.deployer.stage(body, call.deadline).await
    });
    table.add(requests::Activate, async |call, body| {
        let reach = reach(&call.parts.uri)?;
        let node = call.node()?;
        node.deployer.activate(reach, body, call.deadline).await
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

/// Reads the query parameter `partial` of a deployment.
fn reach(uri: &Uri) -> Result<DeployScope> {
    let pairs = query::pairs(uri)?;
    let partial = pairs.iter().find(|(name, _)| name == "partial");
    match partial.map(|(_, value)| value.as_str()) {
        None | Some("false") => Ok(DeployScope::All),
        Some("true") => Ok(DeployScope::Partial),
        Some(_) => Err(malformed(
            "the query parameter 'partial' must be true or false",
        )),
    }
}
