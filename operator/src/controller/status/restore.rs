//! `status.restore` and its events. Pure.

use super::backup::time;
use crate::{
    controller::{
        observe::groups::Group,
        plan::{
            restore::{NO_EFFECT, record_request},
            standby,
        },
    },
    crd::{
        FlowerClusterStatus,
        backup::{RestoreStatus, RestoredGroup},
    },
};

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
    let reverted = standby::reverted(&groups[0].cluster, &groups[0].observed);
    restore
        .warnings
        .extend(reverted.map(|why| format!("{NO_EFFECT}, because {why}")));
    record_request(status, groups);
    restore.groups.sort_by_key(|one| one.group);
    status.restore = (restore != RestoreStatus::default()).then_some(restore);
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
