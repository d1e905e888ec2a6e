//! Decisions about the groups beyond the wanted number. Pure.

use flower_api::report::Lifecycle;

use super::Hold;
use crate::{
    conditions::Reason,
    controller::{groups::Group, observe::observed::Observed},
};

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
pub(in crate::controller) fn to_register(groups: &[Group], wanted: u32) -> u32 {
    let mut count = groups[0].observed.topology.formed;
    while count > wanted && is_registered(&groups[0]) && is_empty(&groups[count as usize - 1]) {
        count -= 1;
    }
    count
}

/// Whether a group must be closed or opened, or the highest may be ready to leave.
pub(in crate::controller) fn needs_request(groups: &[Group], wanted: u32) -> bool {
    let is_surplus = |group: &Group| group.cluster.group.0 >= wanted;
    let is_misset = |group: &Group| {
        let counts = group.partitioning().filter(|_| is_registered(group));
        counts.is_some_and(|counts| counts.closed != is_surplus(group))
    };
    let last = groups.last().filter(|last| is_surplus(last));
    groups.iter().any(is_misset) || last.is_some_and(|last| is_empty(last) || !is_registered(last))
}

/// The hold while surplus groups have partitions.
pub(in crate::controller) fn draining(
    groups: &[Group],
    wanted: u32,
    blocked: Option<String>,
) -> Hold {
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
pub(in crate::controller) fn remaining(groups: &[Group], first: u32) -> Result<usize, String> {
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
pub(in crate::controller) fn holds_partitions(observed: &Observed) -> bool {
    let reports = observed.reports().map(|(_, report)| report);
    let newest = reports.max_by_key(|report| report.positions.applied);
    newest
        .and_then(|report| report.partitioning.as_ref())
        .is_some_and(|counts| counts.partitions > 0)
}
