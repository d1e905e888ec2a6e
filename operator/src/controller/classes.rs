//! Reads StorageClasses, which decide whether a claim can be expanded or replaced.

use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, api::ListParams};

use super::{observe::observed::Observed, validate::ValidatedCluster};
use crate::context::Ctx;

/// `None` if no decision depends on them or they cannot be read. Nothing is replaced then.
pub(super) async fn read(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<Vec<StorageClass>> {
    if !needed(cluster, observed) {
        return None;
    }
    let classes: Api<StorageClass> = Api::all(ctx.client.clone());
    match classes.list(&ListParams::default()).await {
        Ok(list) => Some(list.items),
        Err(error) => {
            tracing::debug!(%error, "cannot list StorageClasses");
            None
        }
    }
}

fn needed(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let (size, class) = (cluster.capacity.volume_bytes, &cluster.storage_class);
    let edited = observed
        .claim_template()
        .is_some_and(|(_, old)| old != *class);
    let differs = observed
        .claims
        .values()
        .any(|claim| claim.requested != Some(size) || (class.is_some() && claim.class != *class));
    let cramped = observed.reports().any(|(_, report)| {
        report
            .capacity
            .as_ref()
            .is_some_and(|one| report.disk.free_bytes < one.compaction_needs_bytes)
    });
    edited || differs || cramped
}
