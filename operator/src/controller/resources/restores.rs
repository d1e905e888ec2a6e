//! The FlowerRestore controller. The nodes remember each restore under the object's name and time,
//! also a failed or cancelled one, so repeating a request is safe, even after the object or its
//! partition was deleted and created again.

mod archives;
mod progress;

use std::{convert::Infallible, sync::Arc};

use flower_api::{
    admin::AdminError,
    partitions::{
        ArchiveSearch, OfRestore, PartitionRestore, RestorePartition, RestorePartitionFrom,
        RestorePhase, RestoreReport,
    },
    requests,
};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::jiff::Timestamp;
use kube::{
    ResourceExt,
    api::{ListParams, PostParams},
    runtime::{
        WatchStreamExt, applier,
        controller::{self, Action},
        reflector::{self, ObjectRef, Store},
        watcher::{self, watcher},
    },
};
use tokio::sync::Semaphore;

use super::partitions::{
    PAGE_SIZE,
    client::Client,
    declared::{Cluster, Key},
    objects::Objects,
    plan, scoped, wait_for_crd,
};
use crate::{
    conditions::{Reason, kstatus::Progress},
    context::Ctx,
    crd::restore::{FlowerRestore, FlowerRestoreStatus, RestoreStage},
    error::Error,
};
use progress::RestoreRequest;

const CONCURRENCY: u16 = 8;

pub(super) async fn run(ctx: &Arc<Ctx>, namespace: Option<&str>) -> Infallible {
    let retry = |_, error: &Error, ctx: Arc<Ctx>| {
        ctx.metrics.error(error.category());
        Action::requeue(ctx.settings.poll)
    };
    loop {
        wait_for_crd::<FlowerRestore>(ctx, namespace, "restores of partitions").await;
        let (store, writer) = reflector::store();
        let api = scoped::<FlowerRestore>(ctx, namespace);
        let queue = watcher(api, watcher::Config::default().page_size(PAGE_SIZE))
            .default_backoff()
            .inspect_ok(ctx.metrics.objects.recorder::<FlowerRestore>())
            .reflect(writer)
            .applied_objects()
            .map_ok(|restore| ObjectRef::from_obj(&restore));
        let all = store.clone();
        let reconciliation = |restore, ctx| Box::pin(reconcile(restore, all.clone(), ctx));
        let config = controller::Config::default().concurrency(CONCURRENCY);
        let results = applier(reconciliation, retry, Arc::clone(ctx), store, queue, config);
        results
            .for_each(|result| async move {
                match result {
                    Ok(_) | Err(controller::Error::ObjectNotFound(_)) => {}
                    Err(error) => tracing::warn!(?error, "cannot reconcile FlowerRestores"),
                }
            })
            .await;
    }
}

async fn reconcile(
    restore: Arc<FlowerRestore>,
    all: Store<FlowerRestore>,
    ctx: Arc<Ctx>,
) -> Result<Action, Error> {
    let (old, generation) = (
        restore.status.clone().unwrap_or_default(),
        restore.metadata.generation,
    );
    let has_ended = old.observed_generation == generation && progress::has_ended(&old);
    if has_ended || progress::is_withdrawn(&restore) {
        return Ok(Action::await_change());
    }
    let objects = Objects {
        ctx: Arc::clone(&ctx),
        key: Key {
            namespace: restore.namespace().unwrap_or_default(),
            name: restore.spec.cluster_name.clone(),
        },
        writes: Arc::new(Semaphore::new(1)),
    };
    let mut status = old.clone();
    let (request, all) = (progress::request(&restore.spec, &status), all.state());
    let is_new = request == Some(RestoreRequest::Restore) && status.phase == RestoreStage::Pending;
    let progress = match (progress::wait_for_turn(&restore, &all), request) {
        (Some(waiting), _) if is_new => waiting,
        (_, Some(request)) => match advance(&objects, &restore, request, &mut status).await? {
            Some(progress) => progress,
            None => return Ok(Action::requeue(ctx.settings.poll)),
        },
        (_, None) => progress::of_phase(&restore.spec, &status),
    };
    if status.undoable && !old.undoable {
        for other in all.iter().filter(|one| progress::supersedes(&restore, one)) {
            let mut status = other.status.clone().unwrap_or_default();
            status.undoable = false;
            report(&objects, other, status, &Progress::Done).await?;
        }
    }
    report(&objects, &restore, status, &progress).await?;
    Ok(match progress {
        Progress::Reconciling(Reason::Restoring, _) => Action::requeue(ctx.settings.poll),
        Progress::Reconciling(..) => Action::requeue(ctx.settings.resync),
        _ => Action::await_change(),
    })
}

/// Writes the status, if it has changed.
async fn report(
    objects: &Objects,
    restore: &FlowerRestore,
    mut status: FlowerRestoreStatus,
    progress: &Progress,
) -> Result<(), Error> {
    let (done, generation) = (progress::result(&status), restore.metadata.generation);
    status.message = Some(match progress {
        Progress::Done => done.to_owned(),
        Progress::Reconciling(_, message) | Progress::Stalled(_, message) => message.clone(),
    });
    status.observed_generation = generation;
    progress.write_with_ready(
        done,
        &mut status.conditions,
        generation.unwrap_or_default(),
        (objects.ctx.now)(),
    );
    if restore.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let (name, status) = (restore.name_any(), Some(status));
    let updated = FlowerRestore {
        status,
        ..restore.clone()
    };
    let (api, params) = (objects.api::<FlowerRestore>(), PostParams::default());
    let written = api.replace_status(&name, &params, &updated).await;
    written.map(drop).map_err(Error::kube(
        "writing the status of",
        format!("FlowerRestore {name}"),
    ))
}

/// Whether the API server still has this object with this spec. The cache may lag behind it.
async fn is_current(objects: &Objects, cached: &FlowerRestore) -> Result<bool, Error> {
    let name = cached.name_any();
    // The operator's role allows lists, which are as consistent as reads.
    let params = ListParams::default().fields(&format!("metadata.name={name}"));
    let live = objects.api::<FlowerRestore>().list(&params).await;
    let live = live.map_err(Error::kube("reading", format!("FlowerRestore {name}")))?;
    Ok(live.iter().any(|live| {
        live.metadata.uid == cached.metadata.uid
            && live.spec == cached.spec
            && !progress::is_withdrawn(live)
    }))
}

/// Sends one request to the cluster, if it can take one. `None` if `restore` is outdated.
async fn advance(
    objects: &Objects,
    restore: &FlowerRestore,
    request: RestoreRequest,
    status: &mut FlowerRestoreStatus,
) -> Result<Option<Progress>, Error> {
    let (name, spec) = (&objects.key.name, &restore.spec);
    let time = spec.time.parse::<Timestamp>().ok();
    let Some(time_ms) = time.and_then(|time| u64::try_from(time.as_millisecond()).ok()) else {
        let why = "spec.time must be a time with a UTC offset, such as 2026-03-01T09:30:00Z";
        return Ok(Some(progress::fail(request, status, why)));
    };
    let object = objects.live_object().await?;
    let from = (object.as_ref().zip(time)).map(|(one, time)| archives::search(one, restore, time));
    let cluster = object.and_then(Cluster::of);
    let cluster = match plan::reachable(name, cluster.as_ref()) {
        Ok(cluster) if !cluster.accepts_changes() => return Ok(Some(plan::suspended(cluster))),
        Ok(cluster) => cluster,
        Err(why) => return Ok(Some(why)),
    };
    if request == RestoreRequest::Restore
        && status.cluster_id.is_some()
        && status.cluster_id != cluster.id
    {
        let why = format!("FlowerCluster {name} was replaced during the restore");
        return Ok(Some(progress::fail(request, status, &why)));
    }
    let from = match from.transpose() {
        Ok(from) => from.unwrap_or_default(),
        Err(why) if request == RestoreRequest::Restore => {
            return Ok(Some(plan::unavailable(name, &why)));
        }
        Err(_) => ArchiveSearch::default(),
    };
    let client = match Client::connect(objects, cluster).await {
        Ok(client) => client,
        Err(why) => return Ok(Some(plan::unavailable(name, &why))),
    };
    // Any request can be the one that exchanges the data.
    if !is_current(objects, restore).await? {
        return Ok(None);
    }
    let response = send(&client, restore, request, time_ms, &from).await;
    if response.is_ok() {
        status.cluster_id.clone_from(&cluster.id);
    }
    let (before, changed) = (
        status.phase,
        response.as_ref().is_ok_and(|state| state.changed),
    );
    let progress = progress::record(spec, request, response, status);
    // The cause may pass, and a copy of this object must not then roll the partition back.
    if status.phase == RestoreStage::Failed
        && let Err(error) = send(&client, restore, RestoreRequest::Cancel, time_ms, &from).await
        && progress::is_transient(&error)
    {
        status.phase = before;
        let message = format!("it has failed, but cannot be cancelled yet: {error}");
        return Ok(Some(Progress::Reconciling(Reason::Restoring, message)));
    }
    let is_new_failure =
        matches!(progress, Progress::Stalled(..)) && before != RestoreStage::Failed;
    if is_new_failure || changed {
        announce(objects, cluster, restore, request, &progress).await;
    }
    Ok(Some(progress))
}

/// Publishes the event for a request that has failed or changed the partition.
async fn announce(
    objects: &Objects,
    cluster: &Cluster,
    restore: &FlowerRestore,
    request: RestoreRequest,
    progress: &Progress,
) {
    let spec = &restore.spec;
    let (subject, events) = (objects.subject(cluster), &objects.ctx.events);
    let about = format!(
        "FlowerRestore {} of partition '{}'",
        restore.name_any(),
        spec.partition_name
    );
    match (progress, request) {
        (Progress::Stalled(reason, why), _) => {
            events
                .warning(&subject, *reason, &format!("{about} failed: {why}"))
                .await;
        }
        (_, RestoreRequest::Restore) => {
            let note = format!("{about}: rolling it back to {}", spec.time);
            events.normal(&subject, Reason::Restored, &note).await;
        }
        (_, RestoreRequest::Undo) => {
            let note = format!("{about}: returning to the replaced data");
            events.normal(&subject, Reason::Restored, &note).await;
        }
        _ => {}
    }
}

async fn send(
    client: &Client,
    restore: &FlowerRestore,
    request: RestoreRequest,
    time_ms: u64,
    from: &ArchiveSearch,
) -> Result<PartitionRestore, AdminError> {
    let (name, id) = (
        restore.spec.partition_name.clone(),
        format!("{}@{time_ms}", restore.name_any()),
    );
    let of = |name, id| OfRestore { name, id: Some(id) };
    let report = match request {
        RestoreRequest::Undo => client.post(requests::UndoRestore, of(name, id)).await,
        RestoreRequest::Discard => client.post(requests::DiscardUndo, of(name, id)).await,
        RestoreRequest::Cancel => client.post(requests::CancelRestore, of(name, id)).await,
        RestoreRequest::Restore => {
            let call = RestorePartition {
                name,
                id,
                time_ms,
                without_timers: restore.spec.without_timers.clone(),
            };
            if *from == ArchiveSearch::default() {
                return client
                    .post(requests::RestorePartition, call)
                    .await
                    .map(settled_state);
            }
            let call = RestorePartitionFrom {
                restore: call,
                from: from.clone(),
            };
            client.post(requests::RestorePartitionFrom, call).await
        }
    };
    report.map(settled_state)
}

/// An exchange ends only once the partition has switched to the cluster's application or cannot, so
/// that the status gets the final warnings.
fn settled_state(RestoreReport { restore, switching }: RestoreReport) -> PartitionRestore {
    let phase = match restore.phase {
        RestorePhase::Completed if switching => RestorePhase::Swapping,
        RestorePhase::Undone if switching => RestorePhase::Undoing,
        phase => phase,
    };
    PartitionRestore { phase, ..restore }
}
