//! Whether a group's disruption budget lets unready pods go. Pure.
//!
//! A budget normally protects an unready voter, which a quorum may be waiting for. It can never be
//! met without any ready pod, so it would also hold up a drain for good where there is no quorum to
//! wait for.

use flower_api::report::Lifecycle;

use super::{Facts, standby};
use crate::controller::observe::containers;

pub(super) fn allows_unready_evictions(facts: Facts<'_>) -> bool {
    let observed = facts.observed;
    let is_formed = (observed.group(facts.cluster.group)).is_some_and(|group| group.formed);
    let mut backups = (observed.reports()).filter_map(|(_, report)| report.backup.as_ref());
    let is_downloading = backups.any(|one| one.restore.is_some() || one.follower.is_some());
    if !is_formed && is_downloading {
        return standby::is_drainable(facts);
    }
    let is_alone = facts.cluster.replicas == 1 && observed.statefulset_replicas() <= Some(1);
    is_alone || standby::is_drainable(facts) || (!is_formed && cannot_start(facts))
}

fn cannot_start(facts: Facts<'_>) -> bool {
    let observed = facts.observed;
    let has_failed = |pod| {
        containers::keep_failing(pod, observed.now)
            || containers::statuses(pod).any(|container| container.restart_count > 0)
    };
    let mut reports = observed.reports();
    observed.pod_objects.values().any(has_failed)
        || reports.any(|(_, report)| report.identity.lifecycle == Lifecycle::Broken)
}
