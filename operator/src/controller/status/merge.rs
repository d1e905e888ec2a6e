//! Combines the groups' conditions and plans into those of the cluster. Each condition comes from
//! the group where it is most severe. Pure.

use super::{Inputs, health, hold, plan_status};
use crate::{
    conditions::{DesiredCondition, Reason, Type},
    crd::{
        FlowerClusterStatus,
        status::{GroupStatus, PlanStatus},
    },
};

/// The plan of the first group that needs attention, or else of the first that has work to do.
pub(super) fn plan(all: &[Inputs<'_>]) -> Option<PlanStatus> {
    let plans = all.iter().filter_map(|inputs| {
        let hold = hold(inputs);
        let mut plan = plan_status(inputs, hold.as_ref())?;
        let shared = hold.is_some() && all.iter().all(|other| other.plan.hold == hold);
        for text in plan
            .step
            .iter_mut()
            .chain(plan.message.as_mut().filter(|_| !shared))
        {
            *text = inputs.cluster.qualify(text);
        }
        Some((hold.is_none_or(|hold| hold.reason.is_expected()), plan))
    });
    plans
        .min_by_key(|(routine, _)| *routine)
        .map(|(_, plan)| plan)
}

pub(super) fn conditions(
    all: &[Inputs<'_>],
    status: &FlowerClusterStatus,
) -> Vec<DesiredCondition> {
    let each: Vec<Vec<DesiredCondition>> = all
        .iter()
        .zip(&status.groups)
        .map(|(inputs, group)| of_group(inputs, group))
        .collect();
    let mut merged = each[0].clone();
    for condition in &mut merged {
        let mut worst = &all[0];
        let mut unanimous = true;
        for (inputs, list) in all.iter().zip(&each) {
            let Some(other) = list.iter().find(|one| one.type_ == condition.type_) else {
                continue;
            };
            unanimous &= other == condition;
            if severity(other) > severity(condition) {
                (*condition, worst) = (other.clone(), inputs);
            }
        }
        if !unanimous {
            condition.message = worst.cluster.qualify(&condition.message);
        }
        match condition.reason {
            Reason::Deployed => include_partitions(condition, &status.groups),
            Reason::Healthy if all.len() > 1 => condition.message.insert_str(0, "in every group, "),
            _ => {}
        }
    }
    merged
}

fn of_group(inputs: &Inputs<'_>, group: &GroupStatus) -> Vec<DesiredCondition> {
    let alone = FlowerClusterStatus {
        leaders: group.leader.clone(),
        groups: vec![group.clone()],
        ..FlowerClusterStatus::default()
    };
    let mut list = health::conditions(inputs, &alone, hold(inputs).as_ref());
    // A group that is still being added serves nobody yet, unless its data comes from a backup.
    let restored = inputs.observed.status.restored_groups.unsigned_abs();
    if group.group.0 >= restored.max(1) && !group.registered {
        list.retain(|one| !matches!(one.type_, Type::Available | Type::QuorumAtRisk));
        for ready in list
            .iter_mut()
            .filter(|one| one.reason == Reason::NotAvailable)
        {
            ready.reason = Reason::Progressing;
        }
    }
    list
}

fn severity(condition: &DesiredCondition) -> u8 {
    let good = matches!(
        condition.type_,
        Type::Ready | Type::Accepted | Type::Available | Type::AppDeployed
    );
    match condition.reason {
        _ if condition.status == good => 0,
        Reason::VotersColocated | Reason::NoRoomForSnapshot | Reason::Progressing => 1,
        Reason::QuorumLost | Reason::NotAvailable | Reason::StatesDiffer => 3,
        reason if reason.is_expected() => 1,
        _ => 2,
    }
}

/// A bundle counts as deployed only when every partition runs it.
fn include_partitions(deployed: &mut DesiredCondition, groups: &[GroupStatus]) {
    let deploying: i32 = groups.iter().map(|one| one.deploying_partitions).sum();
    let failed: i32 = groups.iter().map(|one| one.failed_partitions).sum();
    let (reason, detail) = match (deploying, failed) {
        (0, 0) => return,
        (0, _) => (
            Reason::PartitionsFailed,
            format!(
                "{failed} of the partitions rejected it and kept the previous version; `flower partition list` shows why"
            ),
        ),
        _ => (
            Reason::Building,
            format!("{deploying} of the partitions have yet to switch"),
        ),
    };
    (deployed.status, deployed.reason) = (false, reason);
    deployed.message += &format!(", but {detail}");
}
