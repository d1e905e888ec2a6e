//! ServiceAccount and disruption budget. Pure.

use serde_json::json;

use super::{Kind, Manifest, manifest, sealed};
use crate::{controller::validate::ValidatedCluster, labels};

/// The pods' identity. They call no Kubernetes API, so it has no token.
pub fn service_account(cluster: &ValidatedCluster) -> Manifest {
    manifest(
        cluster,
        Kind::ServiceAccount,
        cluster.name.service(),
        json!({ "labels": labels::object(&cluster.name) }),
        json!({ "automountServiceAccountToken": false }),
    )
}

/// Lets drains evict at most one pod of the group. The budget is the same at every size: a single
/// replica can be drained, and an unready pod can be evicted only while the others are ready.
pub fn disruption_budget(cluster: &ValidatedCluster) -> Manifest {
    manifest(
        cluster,
        Kind::PodDisruptionBudget,
        cluster.name.group(cluster.group),
        json!({ "labels": labels::group_object(&cluster.name, cluster.group) }),
        json!({
            "spec": {
                "maxUnavailable": 1,
                "unhealthyPodEvictionPolicy": "IfHealthyBudget",
                "selector": {
                    "matchLabels": labels::group_selector(&cluster.name, cluster.group),
                },
            },
        }),
    )
}

/// Lets drains evict unready pods, in a group that cannot meet its budget.
pub(crate) fn allow_unready_evictions(budget: &mut Manifest) {
    budget.object["spec"]["unhealthyPodEvictionPolicy"] = json!("AlwaysAllow");
    budget.object = sealed(budget.object.take());
}
