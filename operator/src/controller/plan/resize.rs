//! In-place changes of `spec.resources`. Pure.
//!
//! A pod keeps its old template hash until the kubelet has applied the resize. Pods are compared
//! with the spec by that hash, so a resize by someone else is not undone.

use std::collections::BTreeMap;

use flower_api::sizing::{self, Profile, Workload};
use k8s_openapi::{
    api::core::v1::{Container, Pod, PodCondition, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity,
};

use super::{Facts, Hold, Verdict, rollout, tasks::Task, template};
use crate::{
    amount,
    conditions::Reason,
    controller::{
        build::{CONTAINER, statefulset},
        validate::ValidatedCluster,
    },
    labels,
    names::Ordinal,
};

pub(in crate::controller) mod oversized;

/// Time allowed for a resize that the kubelet has deferred.
const DEFERRED_SECONDS: i64 = 60;
/// Time allowed for any resize.
const TIMEOUT_SECONDS: i64 = 300;

/// A pod's progress toward the wanted template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Current,
    Due,
    Waiting,
    Applied,
    Restart(&'static str),
}

/// Resources by value, with requests defaulted as the API server does.
#[derive(Debug, PartialEq, Eq)]
struct Sizes {
    requests: BTreeMap<String, u128>,
    limits: BTreeMap<String, u128>,
}

impl Sizes {
    fn of(resources: &ResourceRequirements) -> Self {
        // The kubelet reports `1.2Gi` in whole bytes, rounded up. Only CPUs come in thousandths.
        let parse = |(name, size): (&String, &Quantity)| {
            let unit = if name == "cpu" { 1 } else { 1_000 };
            Some((name.clone(), amount::milli(&size.0)?.next_multiple_of(unit)))
        };
        let limits = || resources.limits.iter().flatten();
        Self {
            requests: limits()
                .chain(resources.requests.iter().flatten())
                .filter_map(parse)
                .collect(),
            limits: limits().filter_map(parse).collect(),
        }
    }

    fn specified(pod: &Pod) -> Option<Self> {
        let container = pod
            .spec
            .as_ref()?
            .containers
            .iter()
            .find(|one| one.name == CONTAINER)?;
        container.resources.as_ref().map(Self::of)
    }

    fn running(pod: &Pod) -> Option<Self> {
        let all = pod.status.as_ref()?.container_statuses.as_ref()?;
        let container = all.iter().find(|one| one.name == CONTAINER)?;
        container
            .resources
            .as_ref()
            .map(Self::of)
            .or_else(|| Self::specified(pod))
    }

    fn guaranteed(&self) -> bool {
        ["cpu", "memory"].into_iter().all(|name| {
            self.limits.contains_key(name) && self.limits.get(name) == self.requests.get(name)
        })
    }

    fn requests_more_than(&self, other: &Self) -> bool {
        let mut requests = self.requests.iter();
        requests.any(|(name, amount)| Some(amount) > other.requests.get(name))
    }

    fn memory_bytes(&self) -> Option<u64> {
        u64::try_from(self.limits.get("memory")? / 1_000).ok()
    }

    /// Kubernetes neither removes entries nor changes QoS classes. `floor` is the lowest memory limit
    /// that the running node can take, if it can shrink at all. `burstable` says that another
    /// container decides the pod's class.
    fn can_become(&self, wanted: &Self, floor: Option<u64>, burstable: bool) -> bool {
        floor.or(self.memory_bytes()).min(self.memory_bytes()) <= wanted.memory_bytes()
            && (burstable || self.guaranteed() == wanted.guaranteed())
            && self
                .limits
                .keys()
                .all(|name| wanted.limits.contains_key(name))
            && self
                .requests
                .keys()
                .all(|name| wanted.requests.contains_key(name))
    }
}

/// The lowest memory limit that a node of this spec is expected to take in place.
pub(crate) fn floor(cluster: &ValidatedCluster) -> Option<u64> {
    let variable = |name: &str| {
        let set = cluster.pod.env.iter().find(|one| one.name == name)?;
        set.value.as_deref()
    };
    let (profile, load) = (
        Profile::named(variable("FLOWER_PROFILE")),
        Workload::of_variables(variable),
    );
    let limit = Sizes::of(&cluster.resources).memory_bytes()?;
    let files = crate::controller::validate::files::are_enabled(&cluster.pod);
    let plan = profile.split(limit, cluster.cache, load, files).ok()?;
    Some(sizing::min_limit(&plan, cluster.cache, load))
}

/// The wanted memory limit, if it is below the one that the pod runs with.
pub(crate) fn lower_memory(facts: Facts<'_>, ordinal: Ordinal) -> Option<u64> {
    let running = Sizes::running(facts.observed.pod_objects.get(&ordinal)?)?.memory_bytes()?;
    let wanted = Sizes::of(&facts.cluster.resources).memory_bytes();
    wanted.filter(|wanted| *wanted < running)
}

fn state(facts: Facts<'_>, ordinal: Ordinal) -> State {
    let outdated = facts.observed.pods.get(&ordinal).is_some_and(|pod| {
        // The spec may have been reverted in the middle of a resize.
        let begun = facts.annotation(ordinal, labels::RESIZE).is_some();
        !pod.terminating && (begun || pod.template_hash.as_deref() != Some(facts.template_hash))
    });
    if !outdated {
        return State::Current;
    }
    in_place(facts, ordinal).unwrap_or(State::Restart("its template has changed"))
}

/// Whether the pod differs from the template at most in its resources and backup schedules.
fn has_shape(facts: Facts<'_>, ordinal: Ordinal, pod: &Pod) -> Option<bool> {
    let shape = facts.annotation(ordinal, labels::SHAPE_HASH)?;
    let as_started = statefulset::with_schedules_of(facts.cluster, pod.spec.as_ref()?);
    let mut specs = std::iter::once(facts.cluster).chain(&as_started);
    Some(specs.any(|spec| shape == statefulset::shape_hash(spec)))
}

/// Whether a container other than the database's keeps the pod from being Guaranteed.
fn has_burstable_sidecar(pod: &Pod) -> bool {
    let guaranteed = |one: &Container| {
        one.resources
            .as_ref()
            .is_some_and(|given| Sizes::of(given).guaranteed())
    };
    pod.spec
        .iter()
        .flat_map(|spec| {
            spec.containers
                .iter()
                .chain(spec.init_containers.iter().flatten())
        })
        .any(|one| one.name != CONTAINER && !guaranteed(one))
}

fn in_place(facts: Facts<'_>, ordinal: Ordinal) -> Option<State> {
    facts.capacity(ordinal)?;
    let pod = facts.observed.pod_objects.get(&ordinal)?;
    let (wanted, running) = (Sizes::of(&facts.cluster.resources), Sizes::running(pod)?);
    let resources = facts.observed.report(ordinal)?.resources;
    let floor = resources.and_then(|resources| resources.min_memory_bytes);
    if !has_shape(facts, ordinal, pod)?
        || !running.can_become(&wanted, floor, has_burstable_sidecar(pod))
    {
        return None;
    }
    let sent = Sizes::specified(pod)? == wanted;
    if sent && running == wanted {
        return Some(State::Applied);
    }
    let attempt = match attempt(facts, ordinal) {
        // A new pod would need as much of the quota.
        None | Some(labels::RESIZE_OVER_QUOTA) => return Some(State::Due),
        Some(labels::RESIZE_REFUSED) => {
            return Some(State::Restart("its in-place resize was refused"));
        }
        Some(labels::RESIZE_TOO_LARGE) => {
            return Some(State::Restart("its in-place resize is infeasible"));
        }
        Some(started) => started,
    };
    let waited = facts.seconds_since(attempt.parse().ok()?);
    let pending = pending_condition(pod);
    Some(match pending.and_then(|one| one.reason.as_deref()) {
        _ if waited > TIMEOUT_SECONDS => State::Restart("its in-place resize timed out"),
        _ if !sent => State::Due,
        Some("Infeasible") => State::Restart("its in-place resize is infeasible"),
        Some("Deferred") if waited > DEFERRED_SECONDS => {
            State::Restart("its node has no room for an in-place resize")
        }
        _ => State::Waiting,
    })
}

/// The start time of a pod's resize to the wanted template, or why the API server has rejected it.
pub(crate) fn attempt(facts: Facts<'_>, ordinal: Ordinal) -> Option<&str> {
    let text = facts.annotation(ordinal, labels::RESIZE)?;
    Some(text.strip_prefix(facts.template_hash)?.trim())
}

/// The kubelet's reason for not applying a resize.
fn pending_condition(pod: &Pod) -> Option<&PodCondition> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == "PodResizePending" && condition.status == "True")
}

/// The outdated pods that run with less of some resource than the spec requests.
pub(in crate::controller) fn growing_pods(facts: Facts<'_>) -> Vec<Ordinal> {
    let wanted = Sizes::of(&facts.cluster.resources);
    let grows = |ordinal: &Ordinal| {
        let running = facts
            .observed
            .pod_objects
            .get(ordinal)
            .and_then(Sizes::running);
        running.is_some_and(|running| wanted.requests_more_than(&running))
            && facts.annotation(*ordinal, labels::VALUE_HASH)
                != Some(&statefulset::value_hash(facts.cluster))
    };
    facts.ordinals().filter(grows).collect()
}

/// Why only a restart can bring the pod in line with the template.
pub(super) fn needs_restart(facts: Facts<'_>, ordinal: Ordinal) -> Option<&'static str> {
    match state(facts, ordinal) {
        State::Restart(why) => Some(why),
        State::Current => {
            let capacity = facts.capacity(ordinal)?;
            // A restart would undo someone else's resize.
            let limits = Sizes::specified(facts.observed.pod_objects.get(&ordinal)?)?.limits;
            let ours = limits == Sizes::of(&facts.cluster.resources).limits;
            (ours && capacity.workers != capacity.target_workers)
                .then_some("its worker count must change")
        }
        State::Due | State::Waiting | State::Applied => None,
    }
}

pub(super) fn tasks(facts: Facts<'_>) -> Vec<Task> {
    let unmarked = |ordinal| {
        facts.capacity(ordinal).is_some() && facts.annotation(ordinal, labels::SHAPE_HASH).is_none()
    };
    facts
        .ordinals()
        .filter_map(|ordinal| match state(facts, ordinal) {
            State::Current if unmarked(ordinal) => Some(Task::RecordShape(ordinal)),
            State::Current => missing_revision(facts, ordinal)
                .map(|revision| Task::RecordRevision(ordinal, revision)),
            State::Due => Some(Task::Resize(ordinal)),
            State::Applied => Some(Task::FinishResize(ordinal)),
            _ => None,
        })
        .collect()
}

/// The StatefulSet's latest revision, if the pod matches that template but has another label.
fn missing_revision(facts: Facts<'_>, ordinal: Ordinal) -> Option<String> {
    let observed = facts.observed;
    let set = observed.statefulset.as_ref()?;
    let status = set.status.as_ref()?;
    let revision = status.update_revision.as_ref()?;
    let pod_labels = observed
        .pod_objects
        .get(&ordinal)?
        .metadata
        .labels
        .as_ref()?;
    let is_missing = pod_labels.get(labels::REVISION) != Some(revision)
        && status.observed_generation == set.metadata.generation
        && template::live_hash(observed) == Some(facts.template_hash)
        && rollout::stale(facts, ordinal).is_none();
    is_missing.then(|| revision.clone())
}

pub(super) fn is_pending(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    matches!(
        state(facts, ordinal),
        State::Due | State::Waiting | State::Applied
    )
}

/// Keeps the cluster Progressing until every resize is complete.
pub(super) fn progress(facts: Facts<'_>, oversized: &BTreeMap<Ordinal, String>) -> Verdict {
    let mut kept = oversized.iter();
    if let Some((_, why)) = kept.find(|(ordinal, _)| rollout::stale(facts, **ordinal).is_some()) {
        return Verdict::Wait(Hold::new(Reason::ResizeBlocked, why));
    }
    let over_quota = |at: &Ordinal| attempt(facts, *at) == Some(labels::RESIZE_OVER_QUOTA);
    if let Some(ordinal) = facts.ordinals().find(over_quota) {
        let message = format!(
            "pod {} keeps its old resources until the namespace's ResourceQuota has room; raise the quota or lower spec.resources",
            facts.pod(ordinal)
        );
        return Verdict::Wait(Hold::new(Reason::ResizeBlocked, message));
    }
    let resizing = facts.ordinals().find(|at| is_pending(facts, *at));
    resizing.map_or(Verdict::Pass, |ordinal| {
        let message = format!("pod {} is being resized in place", facts.pod(ordinal));
        Verdict::Wait(Hold::new(Reason::Resizing, message))
    })
}
