//! Dependencies of the other groups on group 0: the cluster id and registration. Pure.

use flower_api::{
    ids::GroupId,
    partitions::{GroupAddresses, NodeAddress},
    ports,
};

use super::{Facts, Hold, Verdict, tasks::Task};
use crate::{
    conditions::Reason,
    controller::{
        observe::{groups::Group, raft_view::RaftView},
        validate::ValidatedCluster,
    },
};

pub(super) fn waiting() -> Hold {
    Hold::new(
        Reason::WaitingForGroups,
        "waiting for group 0 to have a leader",
    )
}

/// Only group 0 may generate or adopt the cluster id.
pub(super) fn identity(facts: Facts<'_>) -> Verdict {
    if facts.cluster.is_first_group() || facts.observed.status.cluster_id.is_some() {
        return Verdict::Pass;
    }
    Verdict::Block(waiting())
}

/// Explains why the pods of a formed group are not ready yet.
pub(super) fn registration(facts: Facts<'_>, view: &RaftView) -> Verdict {
    let registered = facts.observed.topology.has(facts.cluster.group);
    if facts.cluster.is_first_group() || !view.formed || registered != Some(false) {
        return Verdict::Pass;
    }
    Verdict::Wait(Hold::new(
        Reason::WaitingForGroups,
        "waiting to be registered with group 0",
    ))
}

/// Whether a group that was restored into the running cluster waits for the groups' addresses.
pub(super) fn addresses_needed(groups: &[Group]) -> bool {
    groups.iter().any(|group| {
        let view = group.view.as_ref().filter(|view| view.formed);
        let leader = view.and_then(|view| group.observed.report(view.leader_ordinal));
        let backup = leader.and_then(|report| report.backup.as_ref());
        group.observed.topology.has(group.cluster.group) == Some(true)
            && backup.is_some_and(|one| one.restored_from.is_some())
            && (group.partitioning()).is_some_and(|one| one.groups.is_empty())
    })
}

/// Registers formed groups and keeps their addresses current. A single group needs no registration.
pub(super) fn register(facts: Facts<'_>, formed: u32, resend: bool) -> Option<Task> {
    let registered = facts.observed.topology.registered.as_ref()?;
    let count = formed.max(registered.len() as u32);
    if count < 2 {
        return None;
    }
    let wanted: Vec<_> = (0..count)
        .map(|group| addresses(facts.cluster, GroupId(group)))
        .collect();
    (resend || wanted != *registered).then_some(Task::SetGroups(wanted))
}

fn addresses(cluster: &ValidatedCluster, group: GroupId) -> GroupAddresses {
    let node = |ordinal| {
        let host = cluster.name.host(&cluster.namespace, group, ordinal);
        NodeAddress {
            client: format!("{host}:{}", ports::CLIENT),
            admin: format!("{host}:{}", ports::ADMIN),
        }
    };
    GroupAddresses {
        group,
        nodes: (0..cluster.replicas).map(node).collect(),
    }
}
