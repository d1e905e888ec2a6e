//! Reads StorageClasses, which decide whether a claim can be expanded or replaced.

use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, ResourceExt, api::ListParams};

use super::{PAGE_SIZE, observed::Observed};
use crate::{context::Ctx, controller::validate::ValidatedCluster};

const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

pub(crate) fn is_default(class: &StorageClass) -> bool {
    class
        .annotations()
        .get(DEFAULT_CLASS)
        .is_some_and(|value| value == "true")
}

/// `None` if no decision depends on them or they cannot be read. Nothing is replaced then.
pub(in crate::controller) async fn read(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<Vec<StorageClass>> {
    if !needed(cluster, observed) {
        return None;
    }
    let used = observed.claims.values().map(|claim| &claim.class);
    let names: Vec<&str> = used
        .chain([&cluster.storage_class])
        .filter_map(Option::as_deref)
        .collect();
    list(ctx, &names).await
}

/// The classes with these names, and the default ones. `None` if they cannot be read.
pub(in crate::controller) async fn list(ctx: &Ctx, names: &[&str]) -> Option<Vec<StorageClass>> {
    let classes: Api<StorageClass> = Api::all(ctx.client.clone());
    let mut params = ListParams::default().limit(PAGE_SIZE);
    let mut found = Vec::new();
    loop {
        let page = classes
            .list(&params)
            .await
            .inspect_err(|error| tracing::debug!(%error, "cannot list StorageClasses"))
            .ok()?;
        found.extend(
            page.items
                .into_iter()
                .filter(|class| is_default(class) || names.contains(&class.name_any().as_str())),
        );
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Some(found);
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
    let unbound = observed
        .claims
        .values()
        .any(|claim| claim.capacity.is_none());
    let faulty = observed.faulty_members().next().is_some();
    faulty || edited || differs || cramped || unbound || cluster.capacity.auto_grow.is_some()
}
