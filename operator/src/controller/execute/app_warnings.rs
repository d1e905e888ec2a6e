//! Publishes the warnings of a deployment, such as the partitions that a migration leaves behind.

use flower_api::{
    admin::{AdminError, Deployed},
    partitions::WARNING,
};

use crate::{conditions::Reason, context::Ctx, crd::FlowerCluster};

/// A deployment that is still rolling out has its warnings in the error's data.
pub(in crate::controller) async fn publish(
    ctx: &Ctx,
    object: &FlowerCluster,
    result: &Result<Deployed, AdminError>,
) {
    let deployed = match result {
        Ok(deployed) => Some(deployed.clone()),
        Err(AdminError::Refused(problem)) => {
            let data = problem.data.clone();
            data.and_then(|data| serde_json::from_value(data).ok())
        }
        Err(_) => None,
    };
    for change in deployed.iter().flat_map(|deployed| &deployed.changes) {
        if let Some(warning) = change.strip_prefix(WARNING) {
            ctx.events.warning(object, Reason::Deployed, warning).await;
        }
    }
}
