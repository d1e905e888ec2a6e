//! `status.restore` and its events. Pure.

use flower_api::backup::Phase;

use super::backup::time;
use crate::{
    controller::groups::Group,
    crd::{
        FlowerClusterStatus,
        backup::{RestoreStatus, RestoredGroup},
    },
};

/// Starts the warning about a `spec.restore` that came too late.
const NO_EFFECT: &str = "spec.restore has no effect";
const START_OVER: &str =
    "to restore, delete this FlowerCluster and its claims, and create it again";

pub(in crate::controller) fn update(status: &mut FlowerClusterStatus, groups: &[Group]) {
    let survey = groups[0]
        .checks
        .as_ref()
        .and_then(|checks| checks.survey.as_ref());
    let mut restore = match survey {
        Some(survey) => survey.status.clone(),
        None => status.restore.take().unwrap_or_default(),
    };
    for Group {
        cluster, observed, ..
    } in groups
    {
        let ours = observed
            .reports()
            .filter(|(_, report)| report.identity.cluster == status.cluster_id);
        for backup in ours.filter_map(|(_, report)| report.backup.as_ref()) {
            let Some(from) = &backup.restored_from else {
                continue;
            };
            // A single group that is restored later continues this cluster's own archive.
            if restore.source.is_none() || status.cluster_id.as_ref() != Some(&from.cluster) {
                restore.source = Some(from.cluster.clone());
            }
            restore.groups.retain(|one| one.group != cluster.group);
            restore.groups.push(RestoredGroup {
                group: cluster.group,
                time: time(from.time_ms),
                revision: from.revision.0,
            });
            let result = backup
                .restore
                .iter()
                .filter_map(|job| job.restored.as_ref());
            for warning in result.flat_map(|one| &one.warnings) {
                if !restore.warnings.contains(warning) {
                    restore.warnings.push(warning.clone());
                }
            }
        }
    }
    for warning in status.standby.iter().flat_map(|one| &one.warnings) {
        if !restore.warnings.contains(warning) {
            restore.warnings.push(warning.clone());
        }
    }
    restore.warnings.retain(|one| !one.starts_with(NO_EFFECT));
    restore.warnings.extend(check_request(status, groups));
    restore.groups.sort_by_key(|one| one.group);
    status.restore = (restore != RestoreStatus::default()).then_some(restore);
}

/// Records the request until a restore begins, and warns if the data does not come from the
/// current one.
fn check_request(status: &mut FlowerClusterStatus, groups: &[Group]) -> Option<String> {
    let request = groups[0].cluster.restore.as_ref()?.request()?;
    let has_data = status.groups.iter().any(|group| group.bootstrapped);
    if has_data && status.restored_groups == 0 {
        return Some(format!(
            "{NO_EFFECT}, because the volumes already held data; {START_OVER}. To keep the data, remove spec.restore"
        ));
    }
    let mut jobs = groups
        .iter()
        .filter_map(|group| group.observed.report(0)?.backup.as_ref()?.restore.as_ref());
    let has_begun = has_data || jobs.any(|job| job.phase != Phase::Failed);
    let recorded = status.restore_request.take().filter(|_| has_begun);
    let recorded = status
        .restore_request
        .insert(recorded.unwrap_or_else(|| request.clone()));
    (*recorded != request).then(|| {
        format!(
            "{NO_EFFECT}, because it changed after the restore of {recorded} began; {START_OVER}"
        )
    })
}

/// Notes about the groups that were restored since `old`, and the warnings that are new.
pub(in crate::controller) fn event_notes(
    old: &FlowerClusterStatus,
    new: &FlowerClusterStatus,
) -> (Vec<String>, Vec<String>) {
    let [old, mut new] = [old, new].map(|status| status.restore.clone().unwrap_or_default());
    new.warnings.retain(|one| !old.warnings.contains(one));
    let source = new.source.map(|id| id.0).unwrap_or_default();
    let notes = new
        .groups
        .iter()
        .filter(|one| !old.groups.contains(one))
        .map(|one| {
            format!(
                "group {} was restored from cluster {source} to revision {}, committed at {}",
                one.group, one.revision, one.time
            )
        });
    (notes.collect(), new.warnings)
}
