//! The mark in an archive that a source leaves: when it is set and cleared, and how it holds a
//! standby. Pure.

use flower_api::backup::{
    BackupStatus, Store,
    moved::{MarkMoved, Moved},
};
use k8s_openapi::api::core::v1::PodSpec;

use crate::{
    conditions::Reason,
    controller::{
        build::mounts,
        observe::groups::Group,
        plan::{
            Hold,
            cluster::{ClusterPlan, ClusterRequest, ClusterState},
        },
    },
    crd::standby::StandbyMode,
};

/// Twice the longest `archiveInterval`. An archive that lags by more has not caught up.
const MAX_UNARCHIVED_MS: u64 = 120_000;

/// Asks for the marks that are due. The request precedes the change of any pod, and is repeated for
/// as long as a leader has the old store. Its failure holds nothing, because that store may be dead.
pub(in crate::controller::plan) fn mark(state: &ClusterState, plan: &mut ClusterPlan) {
    if state.responses.has_marked {
        return;
    }
    let groups = state.groups.iter().zip(&plan.groups).enumerate();
    let calls = Vec::from_iter(groups.filter_map(|(index, (group, planned))| {
        let store = (planned.spec.backup.as_ref()).map(|backup| &backup.location.store);
        let call = due_change(state, group, store).filter(|_| planned.plan.apply)?;
        Some((index, call))
    }));
    if !calls.is_empty() {
        plan.ask(ClusterRequest::MarkMoved(calls));
    }
}

/// The request for a group's leader, if the cluster is to back up to `store`.
fn due_change(state: &ClusterState, group: &Group, store: Option<&Store>) -> Option<MarkMoved> {
    let leader = group.view.as_ref()?.leader_ordinal;
    let pod = group.observed.pod_objects.get(&leader)?.spec.as_ref()?;
    let status = leader_status(group).filter(|_| mounts::sets(pod, mounts::BACKUP_VARIABLE))?;
    let moved = match store {
        Some(store)
            if state
                .groups
                .iter()
                .all(|group| is_archived_in(group, store)) =>
        {
            None
        }
        Some(store) if backs_up_to(pod, store) => return None,
        _ => Some(Moved {
            to: store.map(|store| store.url.clone()),
        }),
    };
    (status.moved != moved).then_some(MarkMoved { moved })
}

fn leader_status(group: &Group) -> Option<&BackupStatus> {
    let report = group.observed.report(group.view.as_ref()?.leader_ordinal)?;
    report.backup.as_ref()
}

/// Two spellings of one store are harmless: the mark is cleared after the restarts.
fn backs_up_to(pod: &PodSpec, store: &Store) -> bool {
    mounts::value(pod, mounts::BACKUP_VARIABLE) == Some(store.url.as_str())
        && mounts::value(pod, "FLOWER_BACKUP_ENDPOINT") == store.endpoint.as_deref()
}

/// Whether the store has the group's writes, and will whichever member leads.
fn is_archived_in(group: &Group, store: &Store) -> bool {
    let is_current = |status: &BackupStatus| {
        status.error.is_none() && status.unarchived_ms <= Some(MAX_UNARCHIVED_MS)
    };
    group
        .observed
        .pod_specs()
        .all(|pod| backs_up_to(pod, store))
        && leader_status(group).is_some_and(is_current)
}

/// The hold of a standby whose source has left the archive, unless the user has accepted that.
pub(super) fn hold(state: &ClusterState, mode: StandbyMode) -> Option<Hold> {
    let restore = state.object.spec.restore.as_ref()?;
    if mode == StandbyMode::ForcePromote && restore.accept_moved_source {
        return None;
    }
    let moved = state.groups.iter().find_map(|group| {
        let backup = group.observed.report(0)?.backup.as_ref()?;
        backup.source_moved.as_ref()
    })?;
    let message = format!(
        "the source {moved}, so a promotion would lack its later writes and leave it running; set spec.restore.store to the store that it backs up to. To take over anyway, stop the source, and set spec.restore.acceptMovedSource with ForcePromote"
    );
    Some(Hold::new(Reason::CutOff, message))
}
