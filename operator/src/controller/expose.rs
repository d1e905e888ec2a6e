//! Creates, updates and deletes the routes of `spec.expose`.
//!
//! A route is recorded in the status before it is created and until it is deleted. Clusters without
//! routes therefore cause no request, and a crash cannot leave a forgotten route open.

use std::collections::BTreeSet;

use kube::{
    Api, ResourceExt,
    api::{ApiResource, DynamicObject, Patch, PatchParams, ValidationDirective},
};
use serde_json::Value;

use super::{act, apply, build::routes, plan::Hold, status, validate::ValidatedCluster};
use crate::{
    conditions::Reason,
    context::Ctx,
    crd::{FlowerCluster, expose::Route},
    error::Error,
    labels,
};

/// Converges all routes. A route that fails becomes a hold and stops nothing else.
pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    cluster: &ValidatedCluster,
) -> Result<Option<Hold>, Error> {
    let wanted = routes::build(cluster, &object.spec.expose.clone().unwrap_or_default());
    let recorded = object.status.iter().flat_map(|status| &status.exposed);
    let mut routes: BTreeSet<Route> = recorded.chain(wanted.keys()).copied().collect();
    status::update(ctx, object, |status| {
        status.exposed = routes.iter().copied().collect();
    })
    .await?;
    let mut problems = Vec::new();
    for route in routes.clone() {
        let manifest = wanted.get(&route);
        match converge(ctx, cluster, route, manifest).await {
            Ok(None) if manifest.is_none() => drop(routes.remove(&route)),
            Ok(problem) => problems.extend(problem),
            Err(error) => problems.push(error.objection().ok_or(error)?),
        }
    }
    status::update(ctx, object, |status| {
        status.exposed = routes.into_iter().collect();
    })
    .await?;
    Ok((!problems.is_empty()).then(|| Hold::new(Reason::ExposeFailed, problems.join("; "))))
}

/// Applies one route, or deletes it if there is no manifest. Returns a problem for the user.
async fn converge(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    route: Route,
    manifest: Option<&Value>,
) -> Result<Option<String>, Error> {
    let (gvk, name) = routes::identify(cluster, route);
    let object = format!("{} {name}", gvk.kind);
    let resource = ApiResource::from_gvk(&gvk);
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &cluster.namespace, &resource);
    let live = found(api.get(&name).await).map_err(Error::kube("reading", &object))?;
    let is_ours = |live: &DynamicObject| match live.owner_references() {
        [] => labels::belong_to(live.labels(), &cluster.name),
        owners => owners.iter().any(|owner| owner.uid == cluster.uid),
    };
    let Some(manifest) = manifest else {
        if let Some(live) = live.filter(is_ours) {
            let params = act::only(&live.uid().unwrap_or_default());
            found(api.delete(&name, &params).await).map_err(Error::kube("deleting", object))?;
        }
        return Ok(None);
    };
    if let Some(live) = live {
        if !is_ours(&live) {
            return Ok(Some(format!(
                "{object} already exists and does not belong to this FlowerCluster; delete it, or remove it from spec.expose"
            )));
        }
        if apply::in_place(manifest, &serde_json::to_value(live)?) {
            return Ok(None);
        }
    }
    let mut params = PatchParams::apply(labels::MANAGER).force();
    params.field_validation = Some(ValidationDirective::Strict);
    let applied = found(api.patch(&name, &params, &Patch::Apply(manifest)).await)
        .map_err(Error::kube("applying", &object))?;
    Ok(applied.is_none().then(|| {
        format!("{object} cannot be created because its CRD is not installed; install it, or remove the route from spec.expose")
    }))
}

/// Maps 404 to `None`. For an unknown API group the response has no reason, which `get_opt` needs.
fn found<T>(result: kube::Result<T>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        other => other.map(Some),
    }
}
