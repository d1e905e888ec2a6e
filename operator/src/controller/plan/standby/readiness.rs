//! Whether a standby could serve, and back up, once its source has stopped. Pure.

use flower_api::report::Lifecycle;

use crate::{
    conditions::Reason,
    controller::{
        observe::{containers, groups::Group},
        plan::Hold,
        validate::ValidatedCluster,
    },
    crd::{
        FlowerClusterStatus,
        standby::{StandbyMode, StandbyPhase, StandbyStatus},
    },
};

/// Why the promotion must not enter its next phase. A planned one begins only with every pod and
/// the backup store. Anything else needs a majority of each group.
pub(super) fn refusal(groups: &[Group], mode: StandbyMode, status: &StandbyStatus) -> Option<Hold> {
    let needs_all = mode == StandbyMode::Promote && status.phase == StandbyPhase::Following;
    let pods = groups
        .iter()
        .find_map(|group| missing_pods(group, needs_all));
    let why = pods.or_else(|| store_problem(status).filter(|_| needs_all))?;
    let message = match (mode, status.phase) {
        (StandbyMode::Follow, _) => return None,
        (_, StandbyPhase::Following) => format!(
            "the source is not stopped, because {why}. The promotion begins once that is corrected; to withdraw it, or to let the pods restart, set spec.restore.standby to Follow"
        ),
        _ => format!(
            "the promotion cannot finish, because {why}. Correct that, or set spec.restore.standby to Follow, so that the source accepts writes again"
        ),
    };
    Some(Hold::new(Reason::PromotionRefused, message))
}

fn missing_pods(group: &Group, needs_all: bool) -> Option<String> {
    let observed = &group.observed;
    let replicas = group.cluster.replicas;
    let problems = Vec::from_iter((0..replicas).filter_map(|ordinal| {
        let name = group.facts().pod(ordinal);
        let Some(pod) = observed.pods.get(&ordinal) else {
            return Some(
                observed
                    .pod_rejected
                    .clone()
                    .unwrap_or(format!("pod {name} does not exist")),
            );
        };
        let is_empty = observed
            .report(ordinal)
            .is_some_and(|report| report.identity.lifecycle == Lifecycle::Uninitialized);
        if pod.terminating || !is_empty {
            let why = pod
                .waiting
                .as_deref()
                .unwrap_or("see its events and its log");
            return Some(format!("pod {name} cannot join ({why})"));
        }
        let (sidecar, why) =
            containers::failing_sidecar(observed.pod_objects.get(&ordinal)?, observed.now)?;
        Some(format!("container {} of pod {name} {why}", sidecar.name))
    }));
    let spare = if needs_all { 0 } else { (replicas - 1) / 2 };
    problems
        .first()
        .filter(|_| problems.len() > spare as usize)
        .cloned()
}

fn store_problem(status: &StandbyStatus) -> Option<String> {
    let why = status.backup_store_error.as_ref()?;
    Some(format!(
        "the standby cannot list its own spec.backup.store: {why}"
    ))
}

/// What is wrong with the backups that a standby or a restored cluster takes, or is going to take.
pub(in crate::controller) fn backup_risk(
    cluster: &ValidatedCluster,
    status: &FlowerClusterStatus,
) -> Option<Hold> {
    let backup = cluster.backup.as_ref()?;
    if cluster.restore.as_ref()?.location.keys.is_some() && backup.location.keys.is_none() {
        let message = "the archive in spec.restore is encrypted, but this cluster's own backups of that data are plaintext; set spec.backup.encryption";
        return Some(Hold::new(Reason::BackupsUnencrypted, message));
    }
    let why = store_problem(status.standby.as_ref()?)?;
    Some(Hold::new(
        Reason::BackupStoreFailed,
        format!("{why}; correct the store or its credentials before a promotion"),
    ))
}
