//! Validation of `spec.autoscaling`, and the resources that result from its decisions. Pure.

use flower_api::sizing::CachePolicy;

use super::{Refusal, memory_plan, refuse};
use crate::{
    amount::Amount,
    conditions::Reason,
    crd::{FlowerCluster, Pod, Resources},
};

pub(super) fn check(object: &FlowerCluster, cache: CachePolicy, pod: &Pod) -> Result<(), Refusal> {
    let invalid = |why: String| {
        refuse(
            Reason::AutoscalingInvalid,
            format!("spec.autoscaling.{why}"),
        )
    };
    if object.group_scaling().is_some() && object.spec.rebalancing.is_none() {
        return invalid(
            "groups requires spec.rebalancing, which moves partitions to new groups".into(),
        );
    }
    if object
        .group_scaling()
        .is_some_and(|groups| groups.min > groups.max)
    {
        return invalid("groups.min must not exceed max".into());
    }
    let Some(memory) = object.memory_scaling() else {
        return Ok(());
    };
    if matches!(cache, CachePolicy::Fixed { .. }) {
        return invalid("memory requires spec.cache.mode Auto".into());
    }
    let bounds = memory.min.bytes().zip(memory.max.bytes());
    let Some((min, _)) = bounds.filter(|(min, max)| min <= max) else {
        return invalid(format!(
            "memory has min '{}' and max '{}'; use quantities such as 512Mi, with min at most max",
            memory.min, memory.max
        ));
    };
    match memory_plan(min, cache, pod) {
        Ok(_) => Ok(()),
        Err(cannot) => invalid(format!("memory.min is too low: {cannot}")),
    }
}

/// `spec.resources` with the chosen memory limit. A request below the spec's limit stays as it is.
pub(super) fn resources(object: &FlowerCluster) -> Resources {
    let mut resources = object.spec.resources.clone();
    let status = object
        .status
        .as_ref()
        .filter(|_| object.memory_scaling().is_some());
    if let Some(chosen) = status
        .and_then(|status| status.scaling.memory.clone())
        .map(Amount)
    {
        let old = resources.limits.insert("memory".to_owned(), chosen.clone());
        let below = old.and_then(|old| old.milli()).min(chosen.milli());
        resources
            .requests
            .retain(|name, request| name != "memory" || request.milli() < below);
    }
    resources
}
