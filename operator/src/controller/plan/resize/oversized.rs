//! Pods whose Kubernetes nodes lack the resources that the spec requests. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;

use super::{Sizes, attempt, pending_condition};
use crate::{
    amount::Amount,
    controller::{
        observe::hosts::{Host, Hosts},
        plan::Facts,
    },
    labels,
    names::Ordinal,
};
use flower_api::human::size_text;

/// The pods that a restart would take away for good, or that the group cannot do without while
/// they look for another node. Each comes with its explanation.
pub(in crate::controller) fn kept_pods(
    facts: Facts<'_>,
    hosts: &Hosts,
) -> BTreeMap<Ordinal, String> {
    let explain = |ordinal: Ordinal, host: &Host| {
        let shortage = shortage(facts, ordinal, host)?;
        let risk = if facts.cluster.replicas == 1 && facts.observed.pods[&ordinal].running {
            "it is the only replica"
        } else if host.is_tied {
            "its volume may not be able to leave that node"
        } else {
            return None;
        };
        let pod = facts.pod(ordinal);
        Some(format!(
            "pod {pod} keeps its old resources, because {shortage} and {risk}. Lower spec.resources or make room on the node. To restart it anyway, run `kubectl -n {} delete pod {pod}`; it stays Pending until a node can take it",
            facts.cluster.namespace
        ))
    };
    hosts
        .iter()
        .filter_map(|(&ordinal, host)| Some((ordinal, explain(ordinal, host)?)))
        .collect()
}

/// Why a pod's node cannot give it the wanted resources.
pub(in crate::controller) fn shortage(
    facts: Facts<'_>,
    ordinal: Ordinal,
    host: &Host,
) -> Option<String> {
    let node = facts.observed.pods.get(&ordinal)?.host.as_ref()?;
    let wanted = Sizes::of(&facts.cluster.resources);
    for (name, &available) in &host.allocatable {
        let sidecars = facts.cluster.pod.sidecars.iter().filter_map(|sidecar| {
            let resources = &sidecar.resources;
            let request = resources.requests.get(name).or(resources.limits.get(name));
            request.and_then(Amount::milli)
        });
        if sidecars
            .chain(wanted.requests.get(name).copied())
            .sum::<u128>()
            > available
        {
            let amount = match name.as_str() {
                "cpu" => format!("{available}m"),
                _ => size_text(u64::try_from(available / 1_000).ok()?),
            };
            return Some(format!("node {node} has only {amount} of {name}"));
        }
    }
    if attempt(facts, ordinal) == Some(labels::RESIZE_TOO_LARGE) {
        return Some(format!("node {node} is too small for the new requests"));
    }
    let pod = facts.observed.pod_objects.get(&ordinal)?;
    (kubelet_lacks_room(pod) && !Sizes::specified(pod)?.requests_more_than(&wanted))
        .then(|| format!("node {node} has no room for the new requests"))
}

/// A resize is also infeasible with swap or a static CPU policy, where a restart succeeds. Only
/// the kubelet's message tells these apart.
fn kubelet_lacks_room(pod: &Pod) -> bool {
    pending_condition(pod).is_some_and(|condition| {
        let message = condition.message.as_deref();
        condition.reason.as_deref() == Some("Deferred")
            || message.is_none_or(|message| message.contains("enough"))
    })
}
