//! Whether a standby could serve, and back up, once its source has stopped. Pure.

use flower_api::report::Lifecycle;

use crate::{
    conditions::Reason,
    controller::{
        build::mounts,
        observe::{
            containers,
            groups::{self, Group},
        },
        plan::Hold,
    },
    crd::{
        FlowerClusterStatus,
        standby::{StandbyMode, StandbyPhase, StandbyStatus},
    },
};

const NO_KEYS: &str =
    "backups are plaintext until the pods have restarted with spec.backup.encryption";

/// Why the promotion must not enter its next phase. A planned one begins only with every pod, the
/// backup store and its keys. Anything else needs a majority of each group.
pub(super) fn refusal(groups: &[Group], mode: StandbyMode, status: &StandbyStatus) -> Option<Hold> {
    let needs_all = mode == StandbyMode::Promote && status.phase == StandbyPhase::Following;
    let pods = groups
        .iter()
        .find_map(|group| missing_pods(group, needs_all));
    let keys = lacks_keys(groups).then(|| NO_KEYS.to_owned());
    let why = pods.or(keys.or(store_problem(status)).filter(|_| needs_all))?;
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

fn lacks_keys(groups: &[Group]) -> bool {
    let backup = groups[0].cluster.backup.as_ref();
    backup.is_some_and(|backup| backup.location.keys.is_some())
        && groups::setting(groups, mounts::KEYS_VARIABLE).any(|is_set| !is_set)
}

fn store_problem(status: &StandbyStatus) -> Option<String> {
    let why = status.backup_store_error.as_ref()?;
    Some(format!(
        "the standby cannot list its own spec.backup.store: {why}"
    ))
}

/// A problem with the backups that a standby or a restored cluster takes, or is going to take.
pub(in crate::controller) fn backup_risk(
    groups: &[Group],
    status: &FlowerClusterStatus,
) -> Option<Hold> {
    let cluster = &groups[0].cluster;
    let backup = cluster.backup.as_ref()?;
    let is_encrypted = cluster.restore.as_ref()?.location.keys.is_some();
    let is_following =
        super::is_active(groups) && super::mode(cluster) == Some(StandbyMode::Follow);
    if is_encrypted && !is_following && lacks_keys(groups) {
        return Some(Hold::new(Reason::BackupsUnencrypted, NO_KEYS));
    }
    if is_encrypted && backup.location.keys.is_none() {
        let message = "the archive in spec.restore is encrypted, so this cluster uploads no backups without keys of its own; set spec.backup.encryption";
        return Some(Hold::new(Reason::BackupsUnencrypted, message));
    }
    let why = store_problem(status.standby.as_ref()?)?;
    Some(Hold::new(
        Reason::BackupStoreFailed,
        format!("{why}; correct the store or its credentials before a promotion"),
    ))
}
