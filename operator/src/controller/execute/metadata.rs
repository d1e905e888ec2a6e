//! Common labels and annotations. Applied objects get them through their manifests. Pods, claims
//! and the Secret are patched in place, and record the patched keys so that they can be removed.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api,
    api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams},
};
use serde_json::{Value, json};

use super::apply;
use crate::controller::validate::common::Common;
use crate::{
    context::Ctx,
    controller::{observe::observed::Observed, validate::ValidatedCluster},
    error::Error,
    labels,
};

/// Updates pods, claims and the generated Secrets. One rejected patch does not stop the others.
pub(in crate::controller) async fn sync(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<(), Error> {
    let common = &cluster.common;
    let pods = observed.pod_objects.values();
    let pods = pods.map(|pod| ("Pod", &pod.metadata, Common::for_pods(cluster)));
    let claims = observed.claims.values();
    let retained = claims
        .map(|claim| ("PersistentVolumeClaim", &claim.metadata))
        .chain(
            observed
                .generated_secret
                .iter()
                .map(|live| ("Secret", live)),
        )
        .map(|(kind, live)| (kind, live, common.for_retained(live)));
    let pki = observed
        .pki_secret
        .iter()
        .filter(|_| cluster.is_first_group());
    let pki = pki.map(|live| ("Secret", live, common.tracked()));
    let objects: Vec<_> = pods.chain(retained).chain(pki).collect();
    let mut rejected = None;
    for (kind, live, wanted) in objects {
        if let Some(changes) = wanted.changes(live)
            && let Err(error) = patch(ctx, cluster, kind, live, changes).await
        {
            apply::note(&mut rejected, error)?;
        }
    }
    rejected.map_or(Ok(()), Err)
}

/// Merges `changes` into the metadata of a core object, unless it was deleted or replaced.
pub(in crate::controller) async fn patch(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    kind: &str,
    live: &ObjectMeta,
    mut changes: Value,
) -> Result<(), Error> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind));
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &cluster.namespace, &resource);
    let name = live.name.as_deref().ok_or(Error::Incomplete("a name"))?;
    changes["uid"] = json!(live.uid);
    let patch = Patch::Merge(json!({ "metadata": changes }));
    match api
        .patch(name, &PatchParams::apply(labels::MANAGER), &patch)
        .await
    {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        Err(error) => Err(Error::kube("patching", format!("{kind} {name}"))(error)),
    }
}
