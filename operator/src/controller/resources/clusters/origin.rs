//! Lists the archives in the backup store before a cluster gets its first data. The listing decides
//! between a restore and an empty start.

use flower_api::{backup::Phase, ids::ClusterId};

use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        observe::{
            archives::{Survey, list},
            groups::Group,
        },
        plan::{Hold, origin, restore, standby},
        validate::backup::Backup,
    },
};

/// Lists the archives if group 0 is about to be created, and turns the choice into the restore
/// settings of every group.
pub(super) async fn survey(ctx: &Ctx, groups: &mut [Group]) -> Option<Survey> {
    let Group {
        cluster, observed, ..
    } = &groups[0];
    let own = observed.status.cluster_id.as_ref()?;
    // A restore that the user has asked for never continues with another archive or target.
    let status = &observed.status;
    let is_chosen =
        cluster.restore.is_some() || status.restore_request.is_some() && status.restored_groups > 0;
    let automatic = (cluster.backup.clone()).filter(|_| !is_chosen && status.standby.is_none());
    let report = observed.report(0).and_then(|report| report.backup.as_ref());
    // Every member reports the source once the restore is complete.
    let restored = observed
        .reports()
        .find_map(|(_, report)| report.backup.as_ref()?.restored_from.as_ref());
    let saved = observed
        .status
        .restore
        .as_ref()
        .and_then(|status| status.source.as_ref());
    let source = restored.map(|from| &from.cluster).or(saved).cloned();
    let started = report
        .and_then(|one| one.restore.as_ref())
        .is_some_and(|job| job.phase != Phase::Failed);
    let decided = started && (automatic.is_none() || source.is_some());
    let is_standby = standby::mode(cluster).is_some() || observed.status.standby.is_some();
    let due = restore::is_empty(cluster, observed) && !cluster.paused && !decided && !is_standby;
    let survey = match &automatic {
        _ if !due => None,
        Some(backup) => Some(choose(ctx, &groups[0], backup, own).await),
        None => Some(Survey::default()),
    };
    let (source, held) = match &survey {
        Some(survey) => (survey.status.source.clone(), survey.hold.is_some()),
        None => (source, false),
    };
    // A cluster on hold is planned as a restore, so that it cannot start empty.
    if let Some(backup) = automatic.filter(|_| held || source.is_some()) {
        for group in groups {
            group.cluster.restore = Some(backup.as_restore(source.clone()));
        }
    }
    survey
}

async fn choose(ctx: &Ctx, group: &Group, backup: &Backup, own: &ClusterId) -> Survey {
    let listing = list(ctx, group, &backup.location.store).await.map_err(|why| {
        let message = format!("the backup store cannot be listed, so it is unknown whether this cluster has an archive to restore: {why}");
        Hold::new(Reason::SourceUnknown, message)
    });
    let mut survey = Survey::default();
    let cluster = &group.cluster;
    let new = origin::Newcomer {
        id: own,
        domain: format!(
            ".{}.{}.svc",
            cluster.name.peers(cluster.group),
            cluster.namespace
        ),
        groups: cluster.groups,
        takes_any: backup.auto_restore,
    };
    match listing.and_then(|listing| origin::source(&listing, &new)) {
        Ok(source) => survey.status.source = source,
        Err(hold) => survey.hold = Some(hold),
    }
    survey
}
