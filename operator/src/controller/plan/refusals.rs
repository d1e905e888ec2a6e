//! The parts of a valid spec that the plan does not carry out. Pure.

use super::{
    cluster::{ClusterPlan, ClusterState},
    restore,
    work::WorkKind,
};
use crate::conditions::Reason;

pub(super) fn of(state: &ClusterState, plan: &ClusterPlan) -> Vec<String> {
    let first = &state.groups[0];
    let reverted = super::standby::reverted(&first.cluster, &first.observed);
    let mut all =
        Vec::from_iter(reverted.map(|why| format!("{}, because {why}", restore::NO_EFFECT)));
    // A request that is known to have no effect is no reason to refuse other changes.
    let known = plan.status.restore.as_ref();
    all.retain(|why| known.is_none_or(|restore| !restore.warnings.contains(why)));
    all.extend(restore::ignored(&plan.status, &state.groups).map(|hold| hold.message));
    if first.cluster.paused {
        return all;
    }
    all.extend(plan.work.iter().find_map(|change| match change.kind {
        WorkKind::Refusal(why) => Some(format!("spec.storage cannot be applied: {why}")),
        _ => None,
    }));
    let reverted = plan.groups.iter().filter(|one| one.reverted().is_some());
    all.extend(reverted.filter_map(|one| Some(one.plan.hold.as_ref()?.message.clone())));
    let reasons = [Reason::RolledBack, Reason::RollbackUnsafe];
    let holds = plan
        .holds
        .iter()
        .filter(|hold| reasons.contains(&hold.reason));
    all.extend(holds.map(|hold| hold.message.clone()));
    all
}

/// Why a FlowerPartition keeps its cluster from shrinking to `keep` groups.
pub(in crate::controller) fn named_group(tenant: &str, group: u32, keep: u32) -> Option<String> {
    (group >= keep).then(|| {
        format!("FlowerPartition {tenant} names group {group}; change or remove its spec.group")
    })
}
