//! Interprets a ResourceQuota rejection of a dry run, which counts both a pod and its replacement.
//! The message is used because its numbers already reflect scopes, LimitRange defaults and
//! injected containers. Pure.

use k8s_openapi::api::core::v1::{Container, PodSpec};

use crate::amount::milli;

/// Whether `message` is a quota rejection that no longer applies once `current` is gone.
pub(in crate::controller) fn fits_without(message: &str, current: &PodSpec) -> bool {
    let fits = || {
        let (_, rest) = message.split_once("exceeded quota: ")?;
        let (_, rest) = rest.split_once(", requested: ")?;
        let (requested, rest) = rest.split_once(", used: ")?;
        let (used, limited) = rest.split_once(", limited: ")?;
        for entry in requested.split(',') {
            let (resource, amount) = entry.split_once('=')?;
            let others = lookup(used, resource)?.saturating_sub(usage(current, resource));
            if others.saturating_add(milli(amount)?) > lookup(limited, resource)? {
                return Some(false);
            }
        }
        Some(true)
    };
    fits().unwrap_or(false)
}

/// How much more of a quota resource a pod of `template` takes than `current`, in thousandths.
/// Only the containers of the template count, because admission may add others.
pub(in crate::controller) fn growth(current: &PodSpec, template: &PodSpec, resource: &str) -> u128 {
    let [mut current, mut template] = [current, template].map(PodSpec::clone);
    let is_wanted = |one: &Container| {
        template
            .containers
            .iter()
            .any(|other| other.name == one.name)
    };
    current.containers.retain(is_wanted);
    for resources in template
        .containers
        .iter_mut()
        .flat_map(|one| &mut one.resources)
    {
        let requests = resources.requests.get_or_insert_default();
        for (name, limit) in resources.limits.iter().flatten() {
            requests
                .entry(name.clone())
                .or_insert_with(|| limit.clone());
        }
    }
    (current.init_containers, template.init_containers) = (None, None);
    template.overhead.clone_from(&current.overhead);
    usage(&template, resource).saturating_sub(usage(&current, resource))
}

/// A value from a list such as `limits.memory=1Gi,pods=3`, in thousandths.
fn lookup(list: &str, resource: &str) -> Option<u128> {
    list.split(',')
        .find_map(|entry| milli(entry.strip_prefix(resource)?.strip_prefix('=')?))
}

/// A pod's share of a quota resource, in thousandths.
fn usage(pod: &PodSpec, resource: &str) -> u128 {
    if matches!(resource, "pods" | "count/pods") {
        return 1_000;
    }
    let limit = resource.strip_prefix("limits.");
    let name = limit
        .or(resource.strip_prefix("requests."))
        .unwrap_or(resource);
    let amount = |container: &Container| {
        let resources = container.resources.as_ref()?;
        let list = if limit.is_some() {
            &resources.limits
        } else {
            &resources.requests
        };
        milli(&list.as_ref()?.get(name)?.0)
    };
    let init = || pod.init_containers.iter().flatten();
    let sidecars = init().filter(|one| one.restart_policy.as_deref() == Some("Always"));
    let running: u128 = pod
        .containers
        .iter()
        .chain(sidecars)
        .filter_map(amount)
        .sum();
    let overhead = pod
        .overhead
        .as_ref()
        .and_then(|all| milli(&all.get(name)?.0));
    init().filter_map(amount).fold(running, u128::max) + overhead.unwrap_or(0)
}
