//! The FlowerCluster controller: its watches, and the scheduling of reconciliations.

use std::{any::Any, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt};
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{DeserializeGuard, NamespaceResourceScope, PartialObjectMeta},
    runtime::{
        Controller,
        controller::{Action, Config, Error as LoopError},
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use super::{CONCURRENCY, backups};
use crate::{
    context::Ctx,
    controller::observe::{cordons, paged},
    crd::FlowerCluster,
    error::Error,
    health::Health,
    labels,
};
use quiet::Quiet;

mod deletion;
mod origin;
mod quiet;
pub mod reconciliation;
mod tls;
mod watch_retry;

/// A watched FlowerCluster. The guard keeps one malformed object from failing the whole list; that
/// object's reconciliation rereads it and reports the error.
type Watched = DeserializeGuard<FlowerCluster>;

/// Events for one object within this interval trigger a single reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// Runs the controller for one namespace, or for all, until the token is cancelled.
pub async fn run(
    ctx: Arc<Ctx>,
    namespace: Option<String>,
    health: Arc<Health>,
    stop: CancellationToken,
) {
    let client = ctx.client.clone();
    let scope = namespace.as_deref();
    let quiet = Arc::new(Quiet::default());
    let mut controller = Controller::new(
        scoped::<Watched>(&client, scope),
        watcher::Config::default(),
    );
    let store = controller.store();
    let backups = backups::run(Arc::clone(&ctx), scoped(&client, scope), stop.clone());
    let (cordon_changed, cordon_changes) = futures::channel::mpsc::channel(0);
    controller = children::<StatefulSet>(controller, scoped(&client, scope), &quiet);
    controller = children::<Service>(controller, scoped(&client, scope), &quiet);
    controller = children::<ServiceAccount>(controller, scoped(&client, scope), &quiet);
    controller = children::<PodDisruptionBudget>(controller, scoped(&client, scope), &quiet);
    controller = children::<Pod>(controller, scoped(&client, scope), &quiet);
    controller = children::<PersistentVolumeClaim>(controller, scoped(&client, scope), &quiet);
    let [for_maps, for_nodes, for_passes] = [(); 3].map(|()| Arc::clone(&quiet));
    let loops = controller
        .watches(
            scoped::<PartialObjectMeta<ConfigMap>>(&client, scope),
            paged(),
            move |map| {
                let clusters = by_bundle(&store, &map.metadata);
                clusters.iter().for_each(|cluster| for_maps.end(cluster));
                clusters
            },
        )
        .reconcile_all_on(cordon_changes.map(move |()| for_nodes.end_running()))
        .trigger_backoff(watch_retry::WatchRetry::default())
        .with_config(
            Config::default()
                .concurrency(CONCURRENCY)
                .debounce(DEBOUNCE),
        )
        .graceful_shutdown_on(async move { stop.cancelled().await })
        .run(
            move |object, ctx| reconcile(object, ctx, Arc::clone(&for_passes)),
            error_policy,
            Arc::clone(&ctx),
        );
    let clusters = loops.for_each(|result| {
        if let Err(LoopError::ObjectNotFound(gone)) = &result {
            let namespace = gone.namespace.as_deref().unwrap_or_default();
            quiet.end(&ObjectRef::new(&gone.name).within(namespace));
        }
        note(&ctx, &health, result);
        futures::future::ready(())
    });
    tokio::select! {
        _ = futures::future::join(clusters, backups) => {}
        () = cordons::watch(client.clone(), cordon_changed) => {}
    }
}

fn scoped<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope> + DeserializeOwned,
    K::DynamicType: Default,
{
    match namespace {
        Some(namespace) => Api::namespaced(client.clone(), namespace),
        None => Api::all(client.clone()),
    }
}

/// Watches the objects of one kind that carry a cluster's labels.
fn children<K>(
    controller: Controller<Watched>,
    api: Api<PartialObjectMeta<K>>,
    quiet: &Arc<Quiet>,
) -> Controller<Watched>
where
    K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + Send + 'static,
{
    let ours = paged().labels(&format!("{}={}", labels::MANAGED_BY, labels::MANAGER));
    let quiet = Arc::clone(quiet);
    controller.watches(api, ours, move |child| {
        by_label(child).inspect(|cluster| quiet.end(cluster))
    })
}

fn by_label<K>(object: PartialObjectMeta<K>) -> Option<ObjectRef<Watched>> {
    let metadata = object.metadata;
    let cluster = metadata.labels.as_ref()?.get(labels::CLUSTER)?;
    Some(ObjectRef::new(cluster).within(metadata.namespace.as_deref()?))
}

/// FlowerClusters whose bundle is in this ConfigMap.
fn by_bundle(store: &Store<Watched>, map: &ObjectMeta) -> Vec<ObjectRef<Watched>> {
    store
        .state()
        .iter()
        .filter(|cluster| {
            let read = cluster.0.as_ref().ok();
            let from = read
                .and_then(|cluster| cluster.spec.app.as_ref())
                .map(|app| &app.bundle.config_map_key_ref);
            cluster.namespace() == map.namespace && from.map(|one| &one.name) == map.name.as_ref()
        })
        .map(|cluster| ObjectRef::from_obj(cluster.as_ref()))
        .collect()
}

/// Entry point of one reconciliation.
async fn reconcile(
    object: Arc<Watched>,
    ctx: Arc<Ctx>,
    quiet: Arc<Quiet>,
) -> Result<Action, Error> {
    if let Some(pause) = quiet.dormant_for(&object) {
        return Ok(Action::requeue(pause));
    }
    let span = tracing::info_span!(
        "pass",
        namespace = object.namespace().unwrap_or_default(),
        name = object.name_any(),
        generation = object.meta().generation.unwrap_or_default(),
    );
    async move {
        let uid = object.uid().unwrap_or_default();
        let timer = ctx.metrics.start_pass();
        let limit = ctx.settings.pass_limit;
        // All reconciliations share one process, so a panic caused by one object must not stop the
        // others.
        let reconciliation = AssertUnwindSafe(quiet.reconcile(&ctx, &object)).catch_unwind();
        let result = match tokio::time::timeout(limit, reconciliation).await {
            Ok(ended) => ended.unwrap_or_else(|panic| Err(Error::Panicked(words(&*panic)))),
            Err(_) => Err(Error::TimedOut(limit)),
        };
        let outcome = match &result {
            Ok((end, _)) => end.outcome(),
            Err(error) if error.is_conflict() => "conflict",
            Err(_) => "failed",
        };
        ctx.metrics.end_pass(timer, outcome);
        let (_, action) = result?;
        ctx.backoff.succeeded(&uid);
        ctx.metrics.backoff(ctx.backoff.len());
        Ok(action)
    }
    .instrument(span)
    .await
}

/// Extracts a panic's message.
fn words(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no reason given").to_owned()
}

fn error_policy(object: Arc<Watched>, error: &Error, ctx: Arc<Ctx>) -> Action {
    if error.is_conflict() {
        // A write conflict is not a failure; retry shortly.
        return Action::requeue(Duration::from_millis(500));
    }
    let delay = ctx.backoff.failed(&object.uid().unwrap_or_default());
    ctx.metrics.backoff(ctx.backoff.len());
    Action::requeue(delay)
}

fn note(
    ctx: &Ctx,
    health: &Health,
    result: Result<(ObjectRef<Watched>, Action), LoopError<Error, watcher::Error>>,
) {
    match result {
        Ok(_) => health.alive(),
        Err(LoopError::ObjectNotFound(object)) => {
            // Deleted between the event and the reconciliation.
            tracing::debug!(%object, "the object was deleted");
            let namespace = object.namespace.as_deref().unwrap_or_default();
            ctx.metrics.forget(namespace, &object.name);
        }
        Err(LoopError::ReconcilerFailed(error, object)) => {
            if error.is_conflict() {
                tracing::debug!(%object, %error, "write conflict; retrying");
            } else {
                tracing::warn!(%object, %error, category = error.category(), "reconciliation failed");
            }
            ctx.metrics.error(error.category());
        }
        Err(LoopError::QueueError(error)) => {
            // Usually a missing permission or an unavailable API server.
            tracing::warn!(%error, "a watch failed");
            ctx.metrics.watch_error();
        }
        Err(LoopError::RunnerError(error)) => {
            tracing::error!(%error, "the controller loop failed");
        }
    }
}
