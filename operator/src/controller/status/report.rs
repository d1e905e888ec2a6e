//! Publishes the result of a reconciliation: status, metrics and events.

use kube::ResourceExt;

use super::{Inputs, outlook};
use crate::{
    conditions::{Reason, Type},
    context::Ctx,
    controller::{execute::converge::GroupOutcome, observe::groups::Group, plan::Hold, status},
    crd::{FlowerCluster, FlowerClusterStatus},
    error::Error,
};

/// Reasons that cause a warning event when a condition first has them.
const RISKS: [Reason; 24] = [
    Reason::JobsHeld,
    Reason::NotScraped,
    Reason::LimitAboveMax,
    Reason::NoRoomForSnapshot,
    Reason::ServiceAccountMissing,
    Reason::BackupsUnencrypted,
    Reason::BackupStoreFailed,
    Reason::VariableMissing,
    Reason::StorageFull,
    Reason::VotersColocated,
    Reason::ArchivingFailed,
    Reason::BackupKeyMissing,
    Reason::DrillFailed,
    Reason::KeepFailed,
    Reason::CopyFailed,
    Reason::FolderTaken,
    Reason::FileStoreFailed,
    Reason::SecretMissing,
    Reason::ClaimMissing,
    Reason::StorageClassMissing,
    Reason::CertificateExpired,
    Reason::ExpansionUnsupported,
    Reason::ExpansionFailed,
    Reason::MemoryLimitTooLow,
];

/// Computes the status, updates the metrics, and publishes warnings about new risks.
pub(in crate::controller) async fn summarize(
    ctx: &Ctx,
    object: &FlowerCluster,
    groups: &[Group],
    outcomes: &[GroupOutcome],
    app_hold: Option<&Hold>,
) -> FlowerClusterStatus {
    let now = (ctx.now)();
    let all: Vec<Inputs<'_>> = groups
        .iter()
        .zip(outcomes)
        .map(|(group, outcome)| Inputs {
            cluster: &group.cluster,
            observed: &group.observed,
            view: group.view.as_ref(),
            plan: &outcome.plan,
            acted: &outcome.acted,
            now,
        })
        .collect();
    let old = &object.status.clone().unwrap_or_default();
    let mut status = status::compute_all(old, &all, app_hold);
    status::setup::update(&mut status, groups, now);
    status::setup::scaling_limit(&mut status, object, now);
    status::restore::update(&mut status, groups);
    let (restored, warnings) = status::restore::event_notes(old, &status);
    for note in restored {
        ctx.events.normal(object, Reason::Restored, &note).await;
    }
    for note in warnings {
        ctx.events
            .warning(object, Reason::RestoreWarning, &note)
            .await;
    }
    for note in status::backup::new_gaps(old, &status) {
        ctx.events.warning(object, Reason::BackupGap, &note).await;
    }
    ctx.metrics.groups(all[0].cluster, &all);
    ctx.metrics.oom_kills(all[0].cluster, status.oom_kills);
    let killed: Vec<String> = all.iter().flat_map(status::new_oom_kills).collect();
    for pod in killed {
        let message = format!("pod {pod} was OOM-killed; raise spec.resources.limits.memory");
        ctx.events
            .warning(object, Reason::OOMKilled, &message)
            .await;
    }
    if let Some((reason, message)) = outlook::snapshot_event(old, &status) {
        ctx.events.normal(object, reason, &message).await;
    }
    for reason in RISKS {
        if !old.conditions.iter().any(|one| one.reason == reason.name())
            && let Some(new) = status
                .conditions
                .iter()
                .find(|one| one.reason == reason.name())
        {
            ctx.events.warning(object, reason, &new.message).await;
        }
    }
    status
}

/// Publishes events when the hold or the deployment problem has changed.
pub(in crate::controller) async fn publish_events(
    ctx: &Ctx,
    object: &FlowerCluster,
    old: &FlowerClusterStatus,
    new: &FlowerClusterStatus,
) {
    let plan = |status: &FlowerClusterStatus| status.plan.clone().unwrap_or_default();
    let (before, after) = (plan(old), plan(new));
    if before.hold != after.hold
        && let Some(reason) = after.hold.as_deref().and_then(Reason::parse)
    {
        let message = after.message.unwrap_or_default();
        if reason.is_expected() {
            ctx.events.normal(object, reason, &message).await;
        } else {
            ctx.events.warning(object, reason, &message).await;
        }
    }
    if let Some(now) = DeployProblem::of(new)
        && DeployProblem::of(old).is_none_or(|before| !now.is_reported_by(&before))
    {
        ctx.events.warning(object, now.reason, now.message).await;
    }
}

/// The reason the application is not deployed.
struct DeployProblem<'a> {
    reason: Reason,
    message: &'a str,
    bundle: Option<&'a str>,
}

impl<'a> DeployProblem<'a> {
    fn of(status: &'a FlowerClusterStatus) -> Option<Self> {
        let app = Type::AppDeployed.as_str();
        let conditions = &status.conditions;
        let found = conditions.iter().find(|one| one.type_ == app)?;
        let reason = Reason::parse(&found.reason)?;
        let expected = [
            Reason::Deployed,
            Reason::Deploying,
            Reason::Building,
            Reason::CheckingApp,
            // These have the event of their hold.
            Reason::GrowingVolumes,
            Reason::NoRoomForApp,
        ];
        (!expected.contains(&reason)).then(|| Self {
            reason,
            message: &found.message,
            bundle: status
                .app
                .as_ref()
                .and_then(|app| app.wanted_hash.as_deref()),
        })
    }
    /// Whether the event for `before` already covers this problem. A rejected bundle is retried
    /// repeatedly, and numbers in the error, such as row counts, keep changing.
    fn is_reported_by(&self, before: &Self) -> bool {
        let words = |text: &'a str| text.chars().filter(|one| !one.is_ascii_digit());
        self.reason == before.reason
            && self.bundle == before.bundle
            && words(self.message).eq(words(before.message))
    }
}

/// Writes the status when it differs from what was read.
pub(in crate::controller) async fn save(
    ctx: &Ctx,
    mut object: FlowerCluster,
    mut status: FlowerClusterStatus,
) -> Result<(), Error> {
    super::protection::report(ctx, &object, &mut status).await;
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    ctx.metrics
        .conditions(&namespace, &name, &status.conditions);
    if object.status.as_ref() == Some(&status) {
        return Ok(());
    }
    object.status = Some(status);
    status::write(ctx, &object).await?;
    Ok(())
}
