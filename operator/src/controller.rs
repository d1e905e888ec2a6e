//! The FlowerCluster controller. Each reconciliation ("pass") is a pipeline: validate → observe →
//! plan → build → apply → act → status. Validation, planning and building are pure.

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
use rand::Rng;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::{context::Ctx, crd::FlowerCluster, error::Error, health::Health, labels};

pub mod act;
mod admission;
pub mod apply;
pub mod backups;
pub mod build;
mod classes;
mod converge;
mod cordons;
mod deletion;
mod expansions;
mod expose;
mod groups;
mod maintain;
mod measure;
pub mod metadata;
pub mod observe;
mod origin;
pub mod pass;
pub mod plan;
mod quota;
mod references;
mod report;
mod restore;
pub mod status;
mod tls;
pub mod validate;
mod watch_retry;

// Module paths of the first release.
pub use self::{
    observe::{observed, pinned, raft_view},
    status::{footprint, health, refused},
};

/// A watched FlowerCluster. The guard keeps one malformed object from failing the whole list; that
/// object's reconciliation rereads it and reports the error.
type Watched = DeserializeGuard<FlowerCluster>;

/// Maximum number of objects reconciled concurrently.
const CONCURRENCY: u16 = 8;
/// Events for one object within this interval trigger a single reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(200);

/// Objects per page of a list. Only one page is in memory at a time, and even an object's metadata
/// can take 256 KiB, because `kubectl apply` copies the object into an annotation.
const PAGE_SIZE: u32 = 16;

/// Watches that list in small pages.
fn paged() -> watcher::Config {
    watcher::Config::default().page_size(PAGE_SIZE)
}

/// Runs the controller for one namespace, or for all, until the token is cancelled.
pub async fn run(
    ctx: Arc<Ctx>,
    namespace: Option<String>,
    health: Arc<Health>,
    stop: CancellationToken,
) {
    let client = ctx.client.clone();
    let scope = namespace.as_deref();
    let children = || paged().labels(&format!("{}={}", labels::MANAGED_BY, labels::MANAGER));
    let controller = Controller::new(
        scoped::<Watched>(&client, scope),
        watcher::Config::default(),
    );
    let store = controller.store();
    let backups = backups::run(Arc::clone(&ctx), scoped(&client, scope), stop.clone());
    let (cordon_changed, cordon_changes) = futures::channel::mpsc::channel(0);
    let loops = controller
        .owns(scoped::<StatefulSet>(&client, scope), children())
        .owns(scoped::<Service>(&client, scope), children())
        .owns(scoped::<ServiceAccount>(&client, scope), children())
        .owns(scoped::<PodDisruptionBudget>(&client, scope), children())
        // Pods and claims belong to the StatefulSet; their label names the cluster.
        .watches(
            scoped::<PartialObjectMeta<Pod>>(&client, scope),
            children(),
            by_label,
        )
        .watches(
            scoped::<PartialObjectMeta<PersistentVolumeClaim>>(&client, scope),
            children(),
            by_label,
        )
        .watches(
            scoped::<PartialObjectMeta<ConfigMap>>(&client, scope),
            paged(),
            move |map| by_bundle(&store, &map.metadata),
        )
        .reconcile_all_on(cordon_changes)
        .trigger_backoff(watch_retry::WatchRetry::default())
        .with_config(
            Config::default()
                .concurrency(CONCURRENCY)
                .debounce(DEBOUNCE),
        )
        .graceful_shutdown_on(async move { stop.cancelled().await })
        .run(reconcile, error_policy, Arc::clone(&ctx));
    let clusters = loops.for_each(|result| {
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
async fn reconcile(object: Arc<Watched>, ctx: Arc<Ctx>) -> Result<Action, Error> {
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
        let pass = AssertUnwindSafe(pass::run(&ctx, object.meta())).catch_unwind();
        let result = match tokio::time::timeout(limit, pass).await {
            Ok(ended) => ended.unwrap_or_else(|panic| Err(Error::Panicked(words(&*panic)))),
            Err(_) => Err(Error::TimedOut(limit)),
        };
        let outcome = match &result {
            Ok(end) => end.outcome(),
            Err(error) if error.is_conflict() => "conflict",
            Err(_) => "failed",
        };
        ctx.metrics.end_pass(timer, outcome);
        let end = result?;
        ctx.backoff.succeeded(&uid);
        ctx.metrics.backoff(ctx.backoff.len());
        Ok(action(&ctx, end))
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

fn action(ctx: &Ctx, end: pass::End) -> Action {
    match end {
        pass::End::Gone => Action::await_change(),
        pass::End::Stepped => Action::requeue(Duration::from_millis(300)),
        // Poll even under a rejected spec, because Raft state changes trigger no watch event.
        pass::End::Waiting | pass::End::Refused => Action::requeue(ctx.settings.poll),
        pass::End::Settled => {
            let jitter = rand::rng().random_range(0.8..1.2);
            Action::requeue(ctx.settings.resync.mul_f64(jitter))
        }
    }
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
