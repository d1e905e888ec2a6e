//! Removes the groups beyond the wanted number. The FlowerPartition controller moves their
//! partitions away; this module closes them first, unregisters them, and deletes their objects. Pure.

use flower_api::{ids::GroupId, report::Lifecycle};

use super::{
    Hold,
    cluster::{ClusterPlan, ClusterRequest, ClusterState},
    standby,
};
use crate::{
    conditions::Reason,
    controller::observe::{groups::Group, observed::Observed},
    crd::WhenDeleted,
};

/// The number of registered groups, if the status is lost or outdated and lists fewer.
pub(in crate::controller) fn unlisted(groups: &[Group]) -> Option<usize> {
    registered(groups).filter(|count| *count > groups.len())
}

fn registered(groups: &[Group]) -> Option<usize> {
    Some(groups[0].observed.topology.registered.as_ref()?.len())
}

pub(super) fn advance(state: &ClusterState, plan: &mut ClusterPlan) {
    let (groups, wanted) = (&state.groups, state.object.wanted_groups());
    if let Some(count) = unlisted(groups) {
        return adopt(plan, count);
    }
    let is_surplus = groups.len() > wanted as usize;
    plan.status.scaling.blocked.take_if(|_| !is_surplus);
    if state.is_frozen() {
        return;
    }
    let deletes = !state.removed.is_empty();
    if standby::is_active(groups) {
        // Its groups are empty, and registered nowhere.
        if deletes {
            delete(state, plan);
        } else if is_surplus {
            keep_first(wanted as usize, plan);
        }
        return;
    }
    let has_leader = groups[0].view.as_ref().is_some_and(|view| view.formed);
    if !deletes && !needs_request(groups, wanted) {
        let blocked = plan.status.scaling.blocked.clone();
        (plan.holds).extend(is_surplus.then(|| draining(groups, wanted, blocked)));
    } else if !has_leader || registered(groups).is_none() {
        wait(plan, "waiting for group 0 to have a leader");
    } else if deletes {
        delete(state, plan);
    } else {
        shrink(state, plan);
    }
}

/// Closes, opens and unregisters groups, and records those whose objects can be deleted.
fn shrink(state: &ClusterState, plan: &mut ClusterPlan) {
    let (groups, wanted) = (&state.groups, state.object.wanted_groups());
    let (kept, waiting) = match &state.responses.shrink {
        None => return plan.ask(ClusterRequest::Shrink(wanted)),
        Some(Ok(shrunk)) => (wanted.max(shrunk.groups), shrunk.waiting.as_ref()),
        Some(Err(error)) => return wait(plan, &error.to_string()),
    };
    match (remaining(groups, kept), waiting) {
        (Ok(remaining), _) if remaining < groups.len() => keep_first(remaining, plan),
        (Ok(_), None) => {}
        (Ok(_), Some(why)) => wait(plan, why),
        (Err(why), _) => wait(plan, &why),
    }
}

/// Records that the objects of all other groups can be deleted.
fn keep_first(count: usize, plan: &mut ClusterPlan) {
    let status = &mut plan.status;
    let first = count.min(status.groups.len());
    let removed = status.groups.drain(first..).map(|one| one.group);
    status.scaling.removed_groups = removed.collect();
    status.restored_groups = status.restored_groups.min(count as i32);
    plan.is_partial = true;
}

fn wait(plan: &mut ClusterPlan, why: &str) {
    let message = format!("changing the number of groups: {why}");
    plan.wait(Reason::RemovingGroups, message);
}

/// Makes the status list `count` groups, so that all of them are managed.
fn adopt(plan: &mut ClusterPlan, count: usize) {
    let removed = &mut plan.status.scaling.removed_groups;
    removed.retain(|group| group.0 as usize >= count);
    for group in (0..count as u32).map(GroupId) {
        plan.status.group_mut(group);
    }
    plan.is_partial = true;
}

/// Deletes the objects of groups that group 0's leader has just reported as unregistered.
fn delete(state: &ClusterState, plan: &mut ClusterPlan) {
    let mut removed = state.removed.iter();
    if let Some(used) = removed.rfind(|group| holds_partitions(&group.observed)) {
        return adopt(plan, used.cluster.group.0 as usize + 1);
    }
    match &state.responses.deletion {
        None => return plan.ask(ClusterRequest::DeleteGroups),
        // A refusal must not keep the other groups from being repaired.
        Some(Err(refusal)) => return plan.holds.push(refusal.clone()),
        Some(Ok(())) => {}
    }
    if let Some(group) = state.removed.iter().find(|group| !is_deleted(group)) {
        let why = format!(
            "the pods of group {} are being deleted",
            group.cluster.group
        );
        return wait(plan, &why);
    }
    let claims = match state.groups[0].cluster.when_deleted {
        WhenDeleted::Retain => "kept",
        WhenDeleted::Delete => "deleted",
    };
    for group in std::mem::take(&mut plan.status.scaling.removed_groups) {
        let note = format!("removed the empty group {group}; its claims were {claims}");
        plan.events.push((Reason::GroupRemoved, note));
    }
    plan.is_partial = true;
}

fn is_deleted(group: &Group) -> bool {
    let observed = &group.observed;
    let keeps_claims = group.cluster.when_deleted == WhenDeleted::Retain;
    observed.live.is_empty()
        && observed.pods.is_empty()
        && (keeps_claims || observed.claims.is_empty())
}

fn is_empty(group: &Group) -> bool {
    group
        .partitioning()
        .is_some_and(|counts| counts.partitions == 0)
}

fn is_registered(group: &Group) -> bool {
    group.observed.topology.has(group.cluster.group) == Some(true)
}

/// The number of groups to register. An empty surplus group is left out, because it may have just
/// been unregistered. A restored or forked cluster, which has no registration yet, needs them all.
pub(super) fn to_register(groups: &[Group], wanted: u32) -> u32 {
    let mut count = groups[0].observed.topology.formed;
    while count > wanted && is_registered(&groups[0]) && is_empty(&groups[count as usize - 1]) {
        count -= 1;
    }
    count
}

/// Whether a group must be closed or opened, or the highest may be ready to leave.
fn needs_request(groups: &[Group], wanted: u32) -> bool {
    let is_surplus = |group: &Group| group.cluster.group.0 >= wanted;
    let is_misset = |group: &Group| {
        let counts = group.partitioning().filter(|_| is_registered(group));
        counts.is_some_and(|counts| counts.closed != is_surplus(group))
    };
    let last = groups.last().filter(|last| is_surplus(last));
    groups.iter().any(is_misset) || last.is_some_and(|last| is_empty(last) || !is_registered(last))
}

/// The hold while surplus groups have partitions.
fn draining(groups: &[Group], wanted: u32, blocked: Option<String>) -> Hold {
    let surplus = match groups.len() as u32 - 1 {
        last if last == wanted => format!("group {last}"),
        last => format!("groups {wanted} to {last}"),
    };
    if let Some(why) = blocked {
        return Hold::new(
            Reason::RemovalBlocked,
            format!("cannot remove {surplus}: {why}"),
        );
    }
    let mut left = 0;
    for group in &groups[wanted as usize..] {
        let Some(counts) = group.partitioning() else {
            let message = format!(
                "removing {surplus}: waiting for group {} to have a leader",
                group.cluster.group
            );
            return Hold::new(Reason::RemovingGroups, message);
        };
        left += counts.partitions;
    }
    Hold::new(
        Reason::RemovingGroups,
        format!("removing {surplus}: partitions left to move: {left}"),
    )
}

/// The number of groups that stay if those from `first` on are unregistered. The error says why
/// the highest may hold data all the same.
fn remaining(groups: &[Group], first: u32) -> Result<usize, String> {
    let unregistered = groups.get(first as usize..).unwrap_or_default();
    let disposable = unregistered
        .iter()
        .rev()
        .take_while(|group| has_no_data(group));
    match (disposable.count(), unregistered.last()) {
        (0, Some(last)) => Err(format!(
            "group {} is not registered, but may hold partitions; waiting for its leader",
            last.cluster.group
        )),
        (count, _) => Ok(groups.len() - count),
    }
}

fn has_no_data(group: &Group) -> bool {
    let observed = &group.observed;
    let has_formed = observed
        .group(group.cluster.group)
        .is_some_and(|status| status.formed);
    let is_blank = |ordinal: &u32| {
        let report = observed.report(*ordinal);
        report.is_some_and(|report| report.identity.lifecycle == Lifecycle::Uninitialized)
    };
    is_empty(group)
        || (!holds_partitions(observed) && (!has_formed || observed.claims.keys().all(is_blank)))
}

/// Whether the member with the newest state, among those that respond, has partitions.
fn holds_partitions(observed: &Observed) -> bool {
    let reports = observed.reports().map(|(_, report)| report);
    let newest = reports.max_by_key(|report| report.positions.applied);
    newest
        .and_then(|report| report.partitioning.as_ref())
        .is_some_and(|counts| counts.partitions > 0)
}
