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

use super::{act, apply, save};
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    context::Ctx,
    controller::{
        build::routes,
        plan::{Hold, exposure::Exposure},
        validate::ValidatedCluster,
    },
    crd::{
        FlowerCluster,
        expose::{GatewayReference, HttpRoute, Route},
    },
    error::Error,
    labels,
};

/// Converges all routes. A route that fails becomes a hold and stops nothing else.
pub(in crate::controller) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    cluster: &ValidatedCluster,
) -> Result<Option<Hold>, Error> {
    let expose = object.spec.expose.clone().unwrap_or_default();
    let wanted = routes::build(cluster, &expose);
    let recorded = object.status.iter().flat_map(|status| &status.exposed);
    let mut routes: BTreeSet<Route> = recorded.chain(wanted.keys()).copied().collect();
    save::update(ctx, object, |status| {
        status.exposed = routes.iter().copied().collect();
    })
    .await?;
    let (mut problems, mut warnings) = (Vec::new(), Vec::new());
    let plaintext = Exposure::in_plaintext(object);
    match plaintext.contains(&Exposure::Service) {
        true if cluster.service == object.spec.service => {
            warnings.push(Exposure::Service.warning())
        }
        true => problems.push(Exposure::Service.refusal()),
        false => {}
    }
    let mut http_route = Value::Null;
    for route in routes.clone() {
        let manifest = wanted.get(&route);
        let is_plaintext = plaintext.contains(&Exposure::Route(route));
        match converge(ctx, cluster, (route, is_plaintext), manifest).await {
            Ok(Converged::Deleted) => drop(routes.remove(&route)),
            Ok(Converged::Live(live)) if route == Route::HttpRoute => http_route = live,
            Ok(Converged::Live(_)) if is_plaintext => {
                warnings.push(Exposure::Route(route).warning())
            }
            Ok(Converged::Live(_)) => {}
            Ok(Converged::Blocked(problem)) => problems.push(problem),
            Err(error) => problems.push(error.objection().ok_or(error)?),
        }
    }
    save::update(ctx, object, |status| {
        status.exposed = routes.into_iter().collect();
        let all = &mut status.conditions;
        match &expose.http_route {
            Some(spec) => {
                let wanted = acceptance(spec, &http_route, &cluster.namespace);
                conditions::set(all, wanted, cluster.generation, (ctx.now)());
            }
            None => conditions::unset(all, Type::RouteAccepted),
        }
        let exposed = DesiredCondition {
            type_: Type::PlaintextExposed,
            status: true,
            reason: Reason::PlaintextExposed,
            message: warnings.join("; "),
        };
        match warnings.is_empty() {
            true => conditions::unset(all, exposed.type_),
            false => conditions::set(all, exposed, cluster.generation, (ctx.now)()),
        }
    })
    .await?;
    Ok((!problems.is_empty()).then(|| Hold::new(Reason::ExposeFailed, problems.join("; "))))
}

/// The state of one route after a reconciliation.
enum Converged {
    Deleted,
    Live(Value),
    /// With the problem for the user.
    Blocked(String),
}

/// Applies one route, or deletes it if there is no manifest. It publishes no plaintext that the live
/// route does not.
async fn converge(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    (route, is_plaintext): (Route, bool),
    manifest: Option<&Value>,
) -> Result<Converged, Error> {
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
        return Ok(Converged::Deleted);
    };
    if is_plaintext
        && live
            .as_ref()
            .is_none_or(|live| live.data["spec"]["tls"].is_array())
    {
        return Ok(Converged::Blocked(Exposure::Route(route).refusal()));
    }
    if let Some(live) = live {
        if !is_ours(&live) {
            return Ok(Converged::Blocked(format!(
                "{object} already exists and does not belong to this FlowerCluster; delete it, or remove it from spec.expose"
            )));
        }
        let live = serde_json::to_value(live)?;
        if apply::in_place(manifest, &live) {
            return Ok(Converged::Live(live));
        }
    }
    let mut params = PatchParams::apply(labels::MANAGER).force();
    params.field_validation = Some(ValidationDirective::Strict);
    let applied = found(api.patch(&name, &params, &Patch::Apply(manifest)).await)
        .map_err(Error::kube("applying", &object))?;
    Ok(match applied {
        Some(live) => Converged::Live(serde_json::to_value(live)?),
        None => Converged::Blocked(format!(
            "{object} cannot be created because its CRD is not installed; install it, or remove the route from spec.expose"
        )),
    })
}

/// The condition `RouteAccepted`, from what the Gateways have written into the live route.
fn acceptance(spec: &HttpRoute, live: &Value, namespace: &str) -> DesiredCondition {
    let mut result = (
        Reason::RouteAttached,
        "every Gateway has accepted the HTTPRoute".to_owned(),
    );
    for gateway in &spec.parent_refs {
        let name = &gateway.name;
        match verdict(gateway, live, namespace) {
            Some(accepted) if accepted["status"] == "True" => {}
            Some(accepted) if accepted["status"] == "False" => {
                let text = |field: &str| accepted[field].as_str().unwrap_or_default();
                let mut message = format!(
                    "Gateway {name} has rejected the HTTPRoute with {}: {:.500}",
                    text("reason"),
                    text("message")
                );
                if text("reason") == "UnsupportedValue" && !spec.omit_timeouts {
                    message +=
                        "; if it does not support timeouts, set spec.expose.httpRoute.omitTimeouts";
                }
                result = (Reason::RouteRejected, message);
                break;
            }
            _ => {
                let message = format!(
                    "Gateway {name} has not accepted the HTTPRoute yet; check that it exists and that its controller runs"
                );
                result = (Reason::RoutePending, message);
            }
        }
    }
    let (reason, message) = result;
    DesiredCondition {
        type_: Type::RouteAccepted,
        status: reason == Reason::RouteAttached,
        reason,
        message,
    }
}

/// A Gateway's condition `Accepted`, unless it is about an earlier generation of the route.
fn verdict<'a>(gateway: &GatewayReference, live: &'a Value, namespace: &str) -> Option<&'a Value> {
    let is_gateway = |parent: &&Value| {
        let field = |name: &str| parent["parentRef"][name].as_str();
        field("name") == Some(gateway.name.as_str())
            && field("namespace").unwrap_or(namespace)
                == gateway.namespace.as_deref().unwrap_or(namespace)
            && field("sectionName") == gateway.section_name.as_deref()
    };
    let parents = live["status"]["parents"].as_array()?.iter();
    let lists = parents
        .filter(is_gateway)
        .filter_map(|parent| parent["conditions"].as_array());
    lists.flatten().find(|one| {
        let seen = &one["observedGeneration"];
        one["type"] == "Accepted" && (seen.is_null() || *seen == live["metadata"]["generation"])
    })
}

/// Maps 404 to `None`. For an unknown API group the response has no reason, which `get_opt` needs.
fn found<T>(result: kube::Result<T>) -> kube::Result<Option<T>> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        other => other.map(Some),
    }
}
