//! The pods that a change would leave as they are, because their successors could not start. Pure.

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PodSpec};
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value};

use super::{EffectKind::Refused, Effects};
use crate::{
    amount::milli,
    controller::{
        observe::{groups::Group, hosts, quota},
        plan::{
            cluster::{ClusterPlan, ClusterState},
            work::WorkKind,
        },
    },
    names::Ordinal,
};

fn of_kind<T: DeserializeOwned>(children: &[Value], kind: &str) -> Vec<T> {
    let found = children.iter().filter(|child| child["kind"] == kind);
    found
        .filter_map(|one| from_value(one.clone()).ok())
        .collect()
}

/// Describes those pods, in place of their planned restart or resize.
pub(super) fn describe(
    state: &ClusterState,
    plan: &mut ClusterPlan,
    children: &[Value],
    effects: &mut Effects,
) {
    let (nodes, volumes) = (
        of_kind(children, "Node"),
        of_kind(children, "PersistentVolume"),
    );
    let mut quotas: Vec<Value> = of_kind(children, "ResourceQuota");
    // Which pods a scope selects is left to the API server.
    quotas.retain(|one| one["spec"]["scopes"].is_null() && one["spec"]["scopeSelector"].is_null());
    for group in &state.groups {
        let Ok(template) = hosts::wanted_pod(&group.cluster) else {
            continue;
        };
        for (&ordinal, pod) in &group.observed.pod_objects {
            let name = group.facts().pod(ordinal);
            let is_changed = |kind| matches!(kind, WorkKind::Resize | WorkKind::Restart(_));
            let mut work = plan.work.iter();
            if !work.any(|change| change.pod == name && is_changed(change.kind)) {
                continue;
            }
            let current = pod.spec.clone().unwrap_or_default();
            let unplaced = unplaced(group, ordinal, (&current, &template), &nodes, &volumes);
            let why = unplaced
                .map(|why| hosts::kept_pod(&group.cluster.namespace, &name, "restarted", &why))
                .or_else(|| {
                    let quota = exceeded(&mut quotas, &current, &template)?;
                    Some(format!("pod {name} keeps its old resources until {quota}"))
                });
            if let Some(why) = why {
                effects.add(Refused, why);
                (plan.work).retain(|change| change.pod != name || !is_changed(change.kind));
            }
        }
    }
}

/// `nodes` are all nodes only if the placement changes.
fn unplaced(
    group: &Group,
    ordinal: Ordinal,
    (current, template): (&PodSpec, &PodSpec),
    nodes: &[Node],
    volumes: &[PersistentVolume],
) -> Option<String> {
    let placement = |pod: &PodSpec| (pod.node_selector.clone(), pod.affinity.clone());
    let live = group.observed.pod_specs().next()?;
    (placement(current) != placement(template) || live.tolerations != template.tolerations)
        .then_some(())?;
    let volume = group.observed.claims.get(&ordinal)?.volume.as_ref();
    let volume = (volumes.iter()).find(|one| one.metadata.name.as_ref() == volume);
    hosts::placement_obstacle_among(&group.observed, ordinal, template, volume, nodes)
}

/// Charges the quotas for a changed pod, or says which of them has no room.
fn exceeded(quotas: &mut [Value], current: &PodSpec, template: &PodSpec) -> Option<String> {
    let mut charges = Vec::new();
    for (at, one) in quotas.iter().enumerate() {
        for (resource, hard) in one["status"]["hard"].as_object().into_iter().flatten() {
            let amount = |value: &Value| milli(value.as_str()?);
            let more = quota::growth(current, template, resource);
            let used = amount(&one["status"]["used"][resource]).unwrap_or(0) + more;
            if more > 0 && amount(hard).is_some_and(|hard| used > hard) {
                let name = one["metadata"]["name"].as_str().unwrap_or_default();
                return Some(format!("ResourceQuota {name} allows more of {resource}"));
            }
            charges.push((at, resource.clone(), used));
        }
    }
    for (at, resource, used) in charges {
        quotas[at]["status"]["used"][resource] = format!("{used}m").into();
    }
    None
}
