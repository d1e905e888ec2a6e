//! The pod template of a group, compared with the live one. Pure.

use super::{Facts, image_rollout, limits::Limits, resize};
use crate::{
    controller::{
        build::{
            CONTAINER,
            statefulset::{value_hash, with_schedules_of},
        },
        observe::{containers, groups::Checks, observed::Observed, references::live::LiveTemplate},
        validate::ValidatedCluster,
    },
    labels,
    names::Ordinal,
};

/// Time for a pod that shows no error to be scheduled, attach its volume and pull its images.
const START_SECONDS: i64 = 300;

/// The hash of a live template or pod that equals the wanted template by value, apart from its
/// backup schedules. Reusing it avoids a restart when `0.5Gi` becomes `512Mi` or a schedule changes.
pub fn equivalent_template(cluster: &ValidatedCluster, observed: &Observed) -> Option<String> {
    let wanted = value_hash(cluster);
    let template = observed.statefulset.iter().filter_map(|set| {
        let template = &set.spec.as_ref()?.template;
        Some((template.metadata.as_ref()?, template.spec.as_ref()))
    });
    let pods = observed.pod_objects.values();
    template
        .chain(pods.map(|pod| (&pod.metadata, pod.spec.as_ref())))
        .find_map(|(metadata, pod)| {
            let annotations = metadata.annotations.as_ref()?;
            let live = annotations.get(labels::VALUE_HASH)?;
            let is_equivalent =
                *live == wanted || *live == value_hash(&with_schedules_of(cluster, pod?)?);
            annotations
                .get(labels::TEMPLATE_HASH)
                .filter(|_| is_equivalent)
                .cloned()
        })
}

pub(super) fn live_hash(observed: &Observed) -> Option<&str> {
    let template = &observed.statefulset.as_ref()?.spec.as_ref()?.template;
    let annotations = template.metadata.as_ref()?.annotations.as_ref()?;
    annotations.get(labels::TEMPLATE_HASH).map(String::as_str)
}

/// Whether the StatefulSet keeps its template, because a lost pod would otherwise start with a
/// change that is still waiting. A pod that cannot start without the change ends that.
pub(super) fn must_wait(facts: Facts<'_>, limits: &Limits, live: &LiveTemplate) -> bool {
    let observed = facts.observed;
    let is_formed = observed
        .group(facts.cluster.group)
        .is_some_and(|group| group.formed);
    let is_changed = live_hash(observed).is_some_and(|hash| hash != facts.template_hash);
    if !limits.defers_restarts || !is_formed || !is_changed || withdraws_image(facts, limits) {
        return false;
    }
    let outdated = Vec::from_iter(facts.ordinals().filter(|ordinal| {
        observed.pods[ordinal].template_hash.as_deref() != Some(facts.template_hash)
            && resize::needs_restart(facts, *ordinal).is_some()
    }));
    let pods = facts.ordinals().count();
    let is_pending = !outdated.is_empty() || (pods == 0 && observed.status.maintenance.is_some());
    let is_rejected = live.rejection.is_some() && pods < facts.cluster.replicas as usize;
    is_pending
        && !is_rejected
        && !outdated
            .iter()
            .any(|ordinal| cannot_start(facts, *ordinal, live))
}

/// Whether a checked rollout takes its image back, which never waits.
fn withdraws_image(facts: Facts<'_>, limits: &Limits) -> bool {
    let status = &facts.observed.status;
    let trusted = [Some(facts.cluster.image.as_str()), status.image.as_deref()];
    let is_untrusted = !trusted.contains(&image_rollout::live_image(facts.observed));
    is_untrusted && (status.rollout.is_some() || !limits.rejected.is_empty())
}

/// A pod that is starting, catching up or on a dead Kubernetes node does not count.
fn cannot_start(facts: Facts<'_>, ordinal: Ordinal, live: &LiveTemplate) -> bool {
    let observed = facts.observed;
    let Some(pod) = observed.pod_objects.get(&ordinal) else {
        return false;
    };
    let is_running = observed.pods[&ordinal].running;
    let lacks_object = !is_running && live.unresolved.iter().any(|missing| missing.blocks_pods);
    let is_silent = observed.report(ordinal).is_none();
    let is_stuck = !is_running
        || containers::statuses(pod)
            .any(|container| !container.ready && (is_silent || container.name != CONTAINER));
    let age = pod
        .metadata
        .creation_timestamp
        .as_ref()
        .map(|time| facts.seconds_since(time.0));
    let is_overdue = facts.readiness_seconds(ordinal).or(age) >= Some(START_SECONDS);
    lacks_object || (is_stuck && is_overdue) || containers::keep_failing(pod, observed.now)
}

/// Why a pod that is created now might not start.
pub(super) fn obstacle(facts: Facts<'_>, limits: &Limits, checks: &Checks) -> Option<String> {
    let observed = facts.observed;
    let live = &checks.live_template;
    let wanted = checks.unresolved.iter().filter(|_| !limits.defers_template);
    if let Some(missing) = wanted
        .chain(&live.unresolved)
        .find(|missing| missing.blocks_pods)
    {
        return Some(missing.message.clone());
    }
    let hash = match limits.defers_template {
        true => live_hash(observed),
        false => Some(facts.template_hash),
    };
    let is_proven = observed.pods.iter().any(|(ordinal, pod)| {
        pod.template_hash.as_deref() == hash && observed.report(*ordinal).is_some()
    });
    live.rejection.clone().or_else(|| {
        (!is_proven).then(|| "no pod has started with the current template yet".to_owned())
    })
}
