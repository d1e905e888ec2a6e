//! Starts and polls the restore of a group's first member, and its follower in a standby.

use flower_api::{
    admin::{AdminError, Bootstrap, Endpoint},
    backup::{
        Job, Phase, Restore, Target,
        standby::{Follow, FollowerStatus, PromotionKind},
    },
    ids::{GroupId, Revision},
    ports,
    request::Request,
    requests,
    transport::AdminTransport,
};

use super::act::{Stage, StepOutcome};
use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        observe::{self, groups::Group},
        plan::{Hold, standby},
    },
};

/// The node retries a failed restore when the call is repeated, and stays empty until one succeeds.
pub(in crate::controller) async fn poll(
    stage: &Stage<'_>,
    admin: &dyn AdminTransport,
    at: &Endpoint,
    bootstrap: Bootstrap,
) -> Result<StepOutcome, AdminError> {
    let Some(spec) = stage.cluster.restore.clone() else {
        return Ok(StepOutcome::Nothing);
    };
    let mut call = Restore {
        bootstrap,
        store: spec.location.store,
        source: spec.source,
        target: spec.target,
        kept_snapshot: spec.kept_snapshot,
        groups: stage.observed.status.restored_groups.unsigned_abs(),
    };
    let Some(promoted) = standby::promoted(stage.observed) else {
        return requests::Restore.send(admin, at, &call).await.map(outcome);
    };
    let Some(group) = promoted
        .groups
        .iter()
        .find(|one| one.group == stage.cluster.group)
    else {
        let message = "status.standby has no revision for this group; delete this FlowerCluster and its claims, and restore again";
        return Ok(StepOutcome::Held(Hold::new(Reason::RestoreFailed, message)));
    };
    call.source.clone_from(&promoted.source);
    call.target = Target::Revision(Revision(group.revision));
    requests::PromoteStandby
        .send(admin, at, &call)
        .await
        .map(outcome)
}

/// Starts or polls the follower in a standby's first pod.
pub(in crate::controller) async fn follow(
    ctx: &Ctx,
    group: &Group,
    promotion: Option<PromotionKind>,
) -> Result<FollowerStatus, AdminError> {
    let (cluster, observed) = (&group.cluster, &group.observed);
    let address = |group| {
        let host = cluster.name.host(&cluster.namespace, GroupId(group), 0);
        format!("{host}:{}", ports::ADMIN)
    };
    let reached =
        observe::reach(ctx, cluster, observed, 0).filter(|_| observed.report(0).is_some());
    let (Some((admin, at)), Some(id), Some(spec)) =
        (reached, &observed.status.cluster_id, &cluster.restore)
    else {
        return Err(AdminError::Unreachable {
            endpoint: cluster.name.pod(cluster.group, 0),
            why: "it does not respond".to_owned(),
        });
    };
    let call = Follow {
        cluster: id.clone(),
        group: cluster.group,
        store: spec.location.store.clone(),
        source: spec
            .source
            .clone()
            .or_else(|| observed.status.standby.as_ref()?.newest_source.clone()),
        followers: (0..cluster.groups).map(address).collect(),
        promotion,
    };
    requests::Follow.send(&*admin, &at, &call).await
}

/// Like [`poll`], for one lost group of a running cluster, which continues its own archive.
pub(in crate::controller) async fn poll_rejoin(
    stage: &Stage<'_>,
    admin: &dyn AdminTransport,
    at: &Endpoint,
    bootstrap: Bootstrap,
) -> Result<StepOutcome, AdminError> {
    let Some(backup) = &stage.cluster.backup else {
        return Ok(StepOutcome::Nothing);
    };
    let call = Restore {
        bootstrap,
        store: backup.location.store.clone(),
        source: None,
        target: Target::Latest,
        kept_snapshot: None,
        groups: stage.cluster.groups,
    };
    requests::Rejoin.send(admin, at, &call).await.map(outcome)
}

fn outcome(job: Job) -> StepOutcome {
    let (reason, message) = match job.phase {
        Phase::Completed => return StepOutcome::Done,
        Phase::Running => (
            Reason::Restoring,
            format!("the restore is {}% complete", percent(&job)),
        ),
        Phase::Failed => (
            Reason::RestoreFailed,
            format!(
                "the restore failed and will be retried: {}",
                job.error.unwrap_or_default()
            ),
        ),
    };
    StepOutcome::Held(Hold::new(reason, message))
}

/// Progress in steps of 5, because every status change triggers a reconciliation.
pub(in crate::controller) fn percent(job: &Job) -> u64 {
    (job.done_bytes * 20)
        .checked_div(job.total_bytes)
        .unwrap_or(0)
        .min(19)
        * 5
}
