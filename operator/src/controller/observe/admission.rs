//! Asks the API server, with a dry run, whether it would admit a pod of the wanted template.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Resource, api::PostParams};
use serde_json::{Value, json};

use super::{observed::Observed, quota};
use crate::{
    context::Ctx,
    controller::{build::statefulset, validate::ValidatedCluster},
    error::Error,
    names::{CLAIM_TEMPLATE, Ordinal},
};

/// The admission error for a new pod at `ordinal`, assuming that the current one is gone.
pub(in crate::controller) async fn rejection(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    ordinal: Ordinal,
) -> Result<Option<String>, Error> {
    rejection_of(
        ctx,
        cluster,
        observed,
        ordinal,
        statefulset::template(cluster),
    )
    .await
}

/// Like [`rejection`], for any template.
pub(super) async fn rejection_of(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    ordinal: Ordinal,
    template: Value,
) -> Result<Option<String>, Error> {
    let status = match dry_run(ctx, cluster, &pod(cluster, observed, ordinal, template)?).await {
        Ok(_) => return Ok(None),
        Err(kube::Error::Api(status)) => status,
        Err(error) => return Err(Error::kube("checking admission of", "a pod")(error)),
    };
    // An operator without the permission learns nothing about admission and must not stall.
    if status.message.contains("cannot create resource") {
        tracing::warn!(error = status.message, "skipping the pod admission check");
        return Ok(None);
    }
    let current = observed
        .pod_objects
        .get(&ordinal)
        .and_then(|pod| pod.spec.as_ref());
    // Quota is the last admission step, and the name is checked after it.
    let admitted = status.is_already_exists()
        || current.is_some_and(|pod| quota::fits_without(&status.message, pod));
    Ok((!admitted).then(|| status.message.clone()))
}

/// Explains a pod that the StatefulSet should have but cannot create.
pub(in crate::controller) async fn missing_pod(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<Option<String>, Error> {
    let replicas = observed
        .statefulset_replicas()
        .unwrap_or(0)
        .min(cluster.replicas);
    let missing = (0..replicas).find(|ordinal| !observed.pods.contains_key(ordinal));
    let Some(ordinal) = missing.filter(|_| !cluster.paused) else {
        return Ok(None);
    };
    let name = cluster.name.pod(cluster.group, ordinal);
    let why = rejection(ctx, cluster, observed, ordinal).await?;
    Ok(why.map(|why| format!("pod {name} cannot be created: {why}")))
}

/// Whether the pods are gone because their namespace is being deleted. Kubernetes deletes pods
/// before FlowerClusters, and the operator may not read namespaces.
pub(in crate::controller) async fn namespace_terminating(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<bool, Error> {
    let existed = observed
        .group(cluster.group)
        .is_some_and(|group| group.bootstrapped);
    if !existed || cluster.hibernated || observed.pods.values().any(|pod| !pod.terminating) {
        return Ok(false);
    }
    let result = dry_run(
        ctx,
        cluster,
        &pod(cluster, observed, 0, statefulset::template(cluster))?,
    )
    .await;
    let Err(kube::Error::Api(status)) = result else {
        return Ok(false);
    };
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    Ok(causes.any(|cause| cause.reason == "NamespaceTerminating"))
}

async fn dry_run(ctx: &Ctx, cluster: &ValidatedCluster, pod: &Pod) -> kube::Result<Pod> {
    let pods: Api<Pod> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let params = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    pods.create(&params, pod).await
}

/// The pod as the StatefulSet controller would create it.
fn pod(
    cluster: &ValidatedCluster,
    observed: &Observed,
    ordinal: Ordinal,
    mut template: Value,
) -> Result<Pod, Error> {
    let claim = json!({ "claimName": cluster.name.claim(cluster.group, ordinal) });
    if let Some(volumes) = template["spec"]["volumes"].as_array_mut() {
        volumes.push(json!({ "name": CLAIM_TEMPLATE, "persistentVolumeClaim": claim }));
    }
    let mut pod: Pod = serde_json::from_value(template)?;
    pod.metadata.name = Some(cluster.name.pod(cluster.group, ordinal));
    let owner = observed
        .statefulset
        .as_ref()
        .and_then(|set| set.owner_ref(&()));
    pod.metadata.owner_references = owner.map(|owner| vec![owner]);
    Ok(pod)
}
