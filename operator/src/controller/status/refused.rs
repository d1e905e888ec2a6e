//! Describes the running cluster while its spec is rejected. Pure.

use flower_api::partitions::MAX_GROUPS;
use k8s_openapi::api::apps::v1::StatefulSet;

use crate::{
    controller::{
        observe::observed::{AuthView, Observed},
        plan::{Hold, Plan, Requeue, Step},
        validate::{Refusal, ValidatedCluster, mounted_secret, validate},
    },
    crd::{
        FlowerCluster, FlowerClusterSpec, FlowerClusterStatus, pod::is_object_name, settings::Auth,
    },
};

/// The parts of the spec that are needed to find the running cluster; `None` if its name is
/// invalid. Fields for the pod template keep their defaults, because they may be the invalid ones,
/// so nothing may be built from the result.
pub fn readable(object: &FlowerCluster) -> Option<ValidatedCluster> {
    let spec = &object.spec;
    let mut found = object.clone();
    let existing = object
        .status
        .as_ref()
        .map_or(0, |status| status.groups.len());
    found.spec = FlowerClusterSpec {
        groups: spec.groups.max(existing as u32).clamp(1, MAX_GROUPS),
        app: spec
            .app
            .clone()
            .filter(|app| is_object_name(&app.bundle.config_map_key_ref.name)),
        auth: Auth {
            secret_name: spec
                .auth
                .secret_name
                .clone()
                .filter(|name| is_object_name(name)),
        },
        monitoring: spec.monitoring.clone(),
        volume_claims: spec.volume_claims.clone(),
        ..FlowerClusterSpec::default()
    };
    validate(&found, "").ok()
}

/// The cluster as it was before the spec was rejected, with the Secret that its pods mount and its
/// actual number of members.
pub fn as_made(
    mut cluster: ValidatedCluster,
    status: &FlowerClusterStatus,
    live: Option<&StatefulSet>,
) -> ValidatedCluster {
    if let Some(secret) = live.and_then(mounted_secret) {
        cluster.auth_secret.clone_from(secret);
    }
    let pods = live.and_then(|set| set.spec.as_ref()?.replicas);
    cluster.hibernated = pods == Some(0);
    let voters = status.group(cluster.group).map(|group| group.voters);
    let members = pods.or(voters).and_then(|count| u32::try_from(count).ok());
    cluster.replicas = members.unwrap_or(cluster.replicas);
    cluster
}

/// Whether the cluster exists and can be queried. One that was never created must report only the
/// rejection, not a lost quorum.
pub fn can_be_reported(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let known = observed.group(cluster.group);
    let made = observed.statefulset.is_some() || known.is_some_and(|group| group.bootstrapped);
    made && matches!(observed.auth, AuthView::Present(_))
}

/// An empty plan, with the rejection as its hold.
pub fn plan(cluster: &ValidatedCluster, refusal: &Refusal) -> Plan {
    Plan {
        group: cluster.group,
        statefulset_replicas: cluster.replicas,
        step: Step::None,
        hold: Some(Hold::new(refusal.reason, refusal.message.clone())),
        apply: false,
        configuration: None,
        requeue: Requeue::Soon,
    }
}
