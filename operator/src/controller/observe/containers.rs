//! Failures in the statuses of a pod's containers. Pure.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::jiff::Timestamp;

/// A sidecar that keeps restarting counts as failing until it has run this long.
const STABLE_SECONDS: i64 = 120;

/// The first sidecar or init container that fails, and how.
pub(in crate::controller) fn failing_sidecar(
    pod: &Pod,
    now: Timestamp,
) -> Option<(&ContainerStatus, String)> {
    let status = pod
        .status
        .as_ref()
        .filter(|_| pod.metadata.deletion_timestamp.is_none())?;
    status
        .init_container_statuses
        .iter()
        .flatten()
        .find_map(|container| {
            let mut specs = pod
                .spec
                .iter()
                .flat_map(|spec| spec.init_containers.iter().flatten());
            let is_sidecar =
                specs.any(|spec| spec.name == container.name && spec.restart_policy.is_some());
            Some((container, failure(container, is_sidecar, now)?))
        })
}

/// Whether the kubelet has failed to start a container, or a sidecar has failed more than once.
pub(in crate::controller) fn keep_failing(pod: &Pod, now: Timestamp) -> bool {
    statuses(pod).any(|container| start_failure(container).is_some())
        || failing_sidecar(pod, now).is_some_and(|(sidecar, _)| sidecar.restart_count > 1)
}

/// The statuses of all containers. They stay as they were when a Kubernetes node dies.
pub(in crate::controller) fn statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let lists = pod
        .status
        .iter()
        .flat_map(|status| [&status.init_container_statuses, &status.container_statuses]);
    lists.flatten().flatten()
}

fn start_failure(container: &ContainerStatus) -> Option<&str> {
    let reason = container
        .state
        .as_ref()?
        .waiting
        .as_ref()?
        .reason
        .as_deref();
    reason.filter(|reason| !["PodInitializing", "ContainerCreating"].contains(reason))
}

/// The failure of a sidecar or init container, if any.
fn failure(container: &ContainerStatus, is_sidecar: bool, now: Timestamp) -> Option<String> {
    let state = container.state.as_ref()?;
    if let Some(reason) = start_failure(container) {
        return Some(format!("is waiting with {reason}"));
    }
    if let Some(ended) = &state.terminated {
        return (is_sidecar || ended.exit_code != 0)
            .then(|| format!("has exited with code {}", ended.exit_code));
    }
    let started = state.running.as_ref()?.started_at.as_ref()?;
    let is_recent = now.as_second() - started.0.as_second() < STABLE_SECONDS;
    (is_recent && container.restart_count > 1).then(|| "keeps restarting".to_owned())
}
