//! The controller for FlowerBackups. It asks each group's leader for a snapshot named after the
//! object's uid, so repeating the request is safe across failovers and operator restarts.

mod expiry;
mod pin;

use std::sync::Arc;

use flower_api::backup::{Job, Phase};
use futures::{StreamExt, TryStreamExt, future::ready};
use kube::{
    Api, ResourceExt,
    api::PostParams,
    runtime::{
        WatchStreamExt, applier,
        controller::{self, Action},
        reflector::{self, ObjectRef},
        watcher::{Event, watcher},
    },
};
use tokio_util::sync::CancellationToken;

use crate::{
    conditions::{Reason, kstatus::Progress},
    context::Ctx,
    controller::{
        execute::{requests::back_up, restore::percent},
        observe::{
            self,
            groups::{self, Group},
        },
        status::{backup::time, refused},
    },
    crd::{
        FlowerCluster,
        backup::{BackupPhase, FlowerBackup, FlowerBackupStatus, GroupSnapshot},
    },
    error::Error,
};

const EXPIRED: &str =
    "the snapshots have left the recovery window; to keep a later backup longer, set spec.keepFor";

pub(super) async fn run(ctx: Arc<Ctx>, backups: Api<FlowerBackup>, stop: CancellationToken) {
    let retry = |_, error: &Error, ctx: Arc<Ctx>| {
        ctx.metrics.error(error.category());
        Action::requeue(ctx.settings.resync)
    };
    let (store, writer) = reflector::store();
    let queue = watcher(backups, observe::paged())
        .default_backoff()
        .inspect_ok(ctx.metrics.objects.recorder::<FlowerBackup>())
        .try_filter_map(|event| ready(Ok(unfinished(event))))
        .reflect(writer)
        .applied_objects()
        .map_ok(|backup| ObjectRef::from_obj(&backup))
        .take_until(stop.cancelled_owned());
    let reconciliation = |backup, ctx| Box::pin(reconcile(backup, ctx));
    let config = controller::Config::default().concurrency(super::CONCURRENCY);
    applier(reconciliation, retry, ctx, store, queue, config)
        .for_each(|result| async move {
            match result {
                Ok(_) | Err(controller::Error::ObjectNotFound(_)) => {}
                Err(error) => tracing::warn!(?error, "cannot reconcile FlowerBackups"),
            }
        })
        .await;
}

fn ended(phase: BackupPhase) -> bool {
    !matches!(phase, BackupPhase::Pending | BackupPhase::Running)
}

/// Whether nothing is left to write. A backup that failed under an older release lacks `Stalled`,
/// without which kstatus takes it for a success.
fn finished(backup: &FlowerBackup) -> bool {
    backup.status.as_ref().is_some_and(|one| match one.phase {
        BackupPhase::Failed => !one.conditions.is_empty(),
        phase => phase == BackupPhase::Expired,
    })
}

/// Keeps finished FlowerBackups, which pile up, out of the cache.
fn unfinished(event: Event<FlowerBackup>) -> Option<Event<FlowerBackup>> {
    match event {
        Event::InitApply(backup) if finished(&backup) => None,
        Event::Apply(backup) if finished(&backup) => Some(Event::Delete(backup)),
        other => Some(other),
    }
}

/// Advances one FlowerBackup.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn reconcile(backup: Arc<FlowerBackup>, ctx: Arc<Ctx>) -> Result<Action, Error> {
    if finished(&backup) {
        return Ok(Action::await_change());
    }
    let mut status = backup.status.clone().unwrap_or_default();
    if status.phase == BackupPhase::Completed && pin::is_wanted(&backup.spec, &status) {
        pin::begin(&mut status);
    }
    if !ended(status.phase) {
        status.message = advance(&ctx, &backup, &mut status).await?;
        let now = format!("{:.3}", (ctx.now)());
        if status.phase != BackupPhase::Pending {
            status.started_at.get_or_insert(now.clone());
        }
        status.completed_at = ended(status.phase).then_some(now);
    }
    let mut lasts = None;
    if status.phase == BackupPhase::Completed {
        lasts = expiry::lasts(
            &status,
            cluster_of(&ctx, &backup).await?.as_ref(),
            (ctx.now)(),
        );
        if lasts.is_none() {
            (status.phase, status.message) = (BackupPhase::Expired, Some(EXPIRED.to_owned()));
        }
    }
    let generation = backup.metadata.generation.unwrap_or_default();
    status.observed_generation = Some(generation);
    let done = match status.phase {
        BackupPhase::Expired => EXPIRED,
        _ => "every group's snapshot is in the store",
    };
    progress(&status).write_with_ready(done, &mut status.conditions, generation, (ctx.now)());
    let next = match status.phase {
        BackupPhase::Pending => Action::requeue(ctx.settings.resync),
        BackupPhase::Running => Action::requeue(ctx.settings.poll),
        _ => lasts.map_or(Action::await_change(), Action::requeue),
    };
    if backup.status.as_ref() != Some(&status) {
        let api: Api<FlowerBackup> =
            Api::namespaced(ctx.client.clone(), &backup.namespace().unwrap_or_default());
        let name = backup.name_any();
        let updated = FlowerBackup {
            status: Some(status),
            ..(*backup).clone()
        };
        api.replace_status(&name, &PostParams::default(), &updated)
            .await
            .map_err(Error::kube(
                "writing the status of",
                format!("FlowerBackup {name}"),
            ))?;
    }
    Ok(next)
}

fn progress(status: &FlowerBackupStatus) -> Progress {
    let message = status.message.clone().unwrap_or_default();
    match status.phase {
        BackupPhase::Pending => Progress::Reconciling(Reason::BackupPending, message),
        BackupPhase::Running => Progress::Reconciling(Reason::BackupRunning, message),
        BackupPhase::Completed | BackupPhase::Expired => Progress::Done,
        BackupPhase::Failed => Progress::Stalled(Reason::BackupFailed, message),
    }
}

async fn cluster_of(ctx: &Ctx, backup: &FlowerBackup) -> Result<Option<FlowerCluster>, Error> {
    let name = &backup.spec.cluster_name;
    let clusters: Api<FlowerCluster> =
        Api::namespaced(ctx.client.clone(), &backup.namespace().unwrap_or_default());
    let found = clusters.get_opt(name).await;
    found.map_err(Error::kube("reading", format!("FlowerCluster {name}")))
}

/// Updates the phase and the finished snapshots, and returns the message.
async fn advance(
    ctx: &Ctx,
    backup: &FlowerBackup,
    status: &mut FlowerBackupStatus,
) -> Result<Option<String>, Error> {
    let name = &backup.spec.cluster_name;
    let object = cluster_of(ctx, backup).await?;
    let Some((cluster, object)) = object.as_ref().and_then(refused::readable).zip(object) else {
        status.phase = BackupPhase::Pending;
        return Ok(Some(format!("FlowerCluster {name} does not exist")));
    };
    let known = object.status.unwrap_or_default();
    let replaced = status.cluster_id.is_some() && status.cluster_id != known.cluster_id;
    if replaced || object.spec.backup.is_none() {
        status.phase = BackupPhase::Failed;
        let why = if replaced {
            "was replaced during the backup"
        } else {
            "has no spec.backup; set it and create another FlowerBackup"
        };
        return Ok(Some(format!("FlowerCluster {name} {why}")));
    }
    let groups = groups::observe(ctx, &cluster, &known).await?;
    if status.pin.is_some() {
        return Ok(pin::advance(ctx, backup, status, &groups[0]).await);
    }
    let mut message = None;
    for group in &groups {
        if status
            .groups
            .iter()
            .any(|done| done.group == group.cluster.group)
        {
            continue;
        }
        let note = match back_up(ctx, group, backup.uid().unwrap_or_default()).await {
            Ok(job) => {
                status.cluster_id.clone_from(&known.cluster_id);
                record(status, group, job)
            }
            Err(why) => Some(why),
        };
        let note = note.map(|note| group.cluster.qualify(&note));
        if status.phase == BackupPhase::Failed {
            return Ok(note);
        }
        message = message.or(note);
    }
    if message.is_none() {
        status.phase = BackupPhase::Completed;
        if pin::is_wanted(&backup.spec, status) {
            pin::begin(status);
            return Ok(pin::advance(ctx, backup, status, &groups[0]).await);
        }
    }
    Ok(message)
}

/// Returns a message unless the group's snapshot is complete.
fn record(status: &mut FlowerBackupStatus, group: &Group, job: Job) -> Option<String> {
    status.phase = BackupPhase::Running;
    match (job.phase, &job.snapshot) {
        (Phase::Completed, Some(snapshot)) => {
            status.groups.push(GroupSnapshot {
                group: group.cluster.group,
                time: time(snapshot.at_ms),
                revision: snapshot.revision.0,
                bytes: snapshot.bytes,
            });
            status.groups.sort_by_key(|one| one.group);
            None
        }
        (Phase::Failed, _) => {
            status.phase = BackupPhase::Failed;
            Some(job.error.unwrap_or_default())
        }
        _ => Some(format!("{}% uploaded", percent(&job))),
    }
}
