//! Changes of the backup schedules that restart no pod. Pure.
//!
//! A new schedule goes into the pod template, which keeps its hash. For as long as a pod has the old
//! one, or backups are suspended, the leader keeps the difference in the backup store.

use flower_api::backup::{BackupStatus, Schedules};

use super::{Facts, tasks::Task};
use crate::{
    controller::{build::mounts, observe::raft_view::RaftView},
    names::Ordinal,
};

/// Whether a pod's variables hold other schedules than the spec.
fn is_outdated(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let pod = facts.observed.pod_objects.get(&ordinal);
    let both = facts
        .cluster
        .backup
        .as_ref()
        .zip(pod.and_then(|pod| pod.spec.as_ref()));
    both.is_some_and(|(backup, pod)| mounts::other_schedules(backup, pod).is_some())
}

fn leader_status<'a>(facts: Facts<'a>, view: &RaftView) -> Option<&'a BackupStatus> {
    facts.observed.report(view.leader_ordinal)?.backup.as_ref()
}

pub(super) fn task(facts: Facts<'_>, view: &RaftView) -> Option<Task> {
    let backup = facts.cluster.backup.as_ref()?;
    let status = leader_status(facts, view).filter(|one| one.enabled)?;
    let mut wanted = Schedules {
        suspended: backup.suspended,
        ..Schedules::default()
    };
    if facts.ordinals().any(|ordinal| is_outdated(facts, ordinal)) {
        wanted.schedule = Some(backup.schedule.clone());
        wanted.drill_schedule.clone_from(&backup.drill_schedule);
    }
    // A leader that has yet to read the store is sent only an actual change.
    let stored = status.schedules.clone().unwrap_or_default();
    (view.formed && stored != wanted).then_some(Task::SetSchedules(view.leader_ordinal, wanted))
}

/// Whether the group's schedules are suspended; `None` until a leader has read the store.
pub(in crate::controller) fn is_suspended(
    facts: Facts<'_>,
    view: Option<&RaftView>,
) -> Option<bool> {
    Some(leader_status(facts, view?)?.schedules.as_ref()?.suspended)
}
