//! Advances the image rollout of `spec.rollout.image`. Its state is saved in the status before any
//! pod template follows it, so a restarted operator continues where it was.

use flower_api::backup::Phase;

use super::{
    backups,
    groups::Group,
    plan::{
        Hold,
        canary::{self, Check},
    },
    status,
};
use crate::{
    conditions::Reason,
    context::Ctx,
    crd::{
        FlowerCluster,
        rollout::{ImagePolicy, RolloutPhase, RolloutStatus},
    },
    error::Error,
};

/// Sets each group's image. Returns a hold for as long as the wanted image is not rolled out.
pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    groups: &mut [Group],
) -> Result<Option<Hold>, Error> {
    let wanted = groups[0].cluster.image.clone();
    let old = object.status.clone().unwrap_or_default();
    let policy = object.spec.rollout.as_ref().and_then(|all| all.image);
    let Some((policy, previous)) = policy.zip(old.image.filter(|image| *image != wanted)) else {
        status::update(ctx, object, |status| status.rollout = None).await?;
        return Ok(None);
    };
    let mut rollout = old.rollout.clone().filter(|one| one.image == wanted);
    let waiting = match &mut rollout {
        Some(rollout) if groups.iter().any(Group::is_frozen) => {
            rollout.waiting_since = None;
            Some("the checks are suspended".to_owned())
        }
        Some(rollout) => advance(ctx, groups, rollout, policy).await,
        None => {
            if !groups.iter().any(Group::is_frozen) {
                let backup = object
                    .spec
                    .backup
                    .as_ref()
                    .map(|_| uuid::Uuid::new_v4().to_string());
                rollout = canary::begin(&facts(groups), &previous, old.rollout.as_ref(), backup);
            }
            let why = match rollout {
                Some(_) => "starting",
                None => {
                    "waiting for a leader in every group; to skip the checks, remove spec.rollout.image"
                }
            };
            Some(why.to_owned())
        }
    };
    let Some(waiting) = waiting else {
        status::update(ctx, object, |status| {
            (status.image, status.rollout) = (Some(wanted.clone()), None);
        })
        .await?;
        let note = format!("all members run image {wanted} and passed their checks");
        ctx.events
            .normal(object, Reason::ImageRolledOut, &note)
            .await;
        return Ok(None);
    };
    if rollout.is_some() {
        status::update(ctx, object, |status| status.rollout.clone_from(&rollout)).await?;
    }
    for group in groups {
        let facts = group.facts();
        let image = rollout.as_ref().and_then(|one| canary::image(facts, one));
        let image = image.or(canary::live_image(facts)).unwrap_or(&previous);
        group.cluster.image = image.to_owned();
    }
    Ok(Some(hold(rollout.as_ref(), &wanted, &waiting)))
}

/// Whether [`reconcile`] would ask nodes for snapshots.
pub(super) fn is_backing_up(object: &FlowerCluster) -> bool {
    current(object).is_some_and(|rollout| rollout.phase == RolloutPhase::Backup)
}

pub(super) fn current(object: &FlowerCluster) -> Option<&RolloutStatus> {
    object.status.as_ref()?.rollout.as_ref()
}

fn facts(groups: &[Group]) -> Vec<canary::Group<'_>> {
    let all = groups.iter();
    all.map(|group| (group.facts(), group.view.as_ref()))
        .collect()
}

/// Returns the reason for waiting, or `None` once the rollout is complete.
async fn advance(
    ctx: &Ctx,
    groups: &[Group],
    rollout: &mut RolloutStatus,
    policy: ImagePolicy,
) -> Option<String> {
    let check = match rollout.phase {
        RolloutPhase::Backup => back_up(ctx, groups, rollout).await,
        RolloutPhase::Canary | RolloutPhase::Spreading => {
            canary::check(&facts(groups), rollout, policy)
        }
        RolloutPhase::RolledBack | RolloutPhase::Halted => return Some(String::new()),
    };
    rollout.phase = match (check, rollout.phase) {
        (Check::Pending(why) | Check::Failing(why), _) => return Some(why),
        (Check::Passed, RolloutPhase::Backup) => RolloutPhase::Canary,
        (Check::Passed, RolloutPhase::Canary) => RolloutPhase::Spreading,
        (Check::Passed, _) => return None,
        (Check::Failed(why), _) => {
            let (phase, failure) = match canary::rollback_risk(&facts(groups), rollout) {
                None => (RolloutPhase::RolledBack, why),
                Some(risk) => (
                    RolloutPhase::Halted,
                    format!("{why}. Going back is unsafe: {risk}"),
                ),
            };
            (rollout.failure, rollout.waiting_since) = (Some(failure), None);
            phase
        }
    };
    Some("pods have yet to restart".to_owned())
}

/// Requests the snapshots again, which returns their progress.
async fn back_up(ctx: &Ctx, groups: &[Group], rollout: &RolloutStatus) -> Check {
    let mut worst = Check::Passed;
    for group in groups.iter().filter(|group| group.cluster.backup.is_some()) {
        let name = rollout.backup.clone().unwrap_or_default();
        let why = match backups::request(ctx, group, name).await {
            Ok(job) if job.phase == Phase::Completed => continue,
            Ok(job) => job.error.unwrap_or_else(|| "uploading".to_owned()),
            Err(why) => why,
        };
        let why = format!("waiting for a backup: {}", group.cluster.qualify(&why));
        worst = worst.max(Check::Pending(why));
    }
    worst
}

fn hold(rollout: Option<&RolloutStatus>, image: &str, waiting: &str) -> Hold {
    let failed = rollout.and_then(|one| Some((one, one.failure.as_ref()?)));
    match failed {
        None => Hold::new(
            Reason::CheckingImage,
            format!("rolling out image {image}: {waiting}"),
        ),
        Some((rollout, why)) if rollout.phase == RolloutPhase::Halted => Hold::new(
            Reason::RollbackUnsafe,
            format!(
                "the rollout of image {image} is halted: {why}. Set spec.image to a working image"
            ),
        ),
        Some((rollout, why)) => Hold::new(
            Reason::RolledBack,
            format!(
                "image {image} was rolled back to {}: {why}. Set spec.image to that image or to a corrected one",
                rollout.previous_image
            ),
        ),
    }
}
