//! `spec.hibernated`: the StatefulSet is scaled to zero, and the membership is left alone. Pure.

use super::{Hold, Plan, Requeue};
use crate::{
    conditions::Reason,
    controller::{observe::observed::Observed, validate::ValidatedCluster},
};

/// Whether the pods are stopped or stopping. A deleted claim is replaced first, because its
/// volume would be destroyed together with its pod.
pub(crate) fn is_active(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let stopped = observed.statefulset_replicas() == Some(0);
    if cluster.paused {
        return stopped && cluster.hibernated;
    }
    cluster.hibernated && (stopped || !observed.claims.values().any(|claim| claim.terminating))
}

pub(super) fn plan(plan: Plan, observed: &Observed) -> Plan {
    let (hold, requeue) = if observed.pods.is_empty() {
        let message = "the pods are stopped; set spec.hibernated to false to start them";
        (Hold::new(Reason::Hibernated, message), Requeue::Later)
    } else {
        (
            Hold::new(Reason::Hibernating, "the pods are stopping"),
            Requeue::Soon,
        )
    };
    Plan {
        statefulset_replicas: 0,
        hold: Some(hold),
        requeue,
        ..plan
    }
}
