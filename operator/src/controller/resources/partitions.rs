//! The FlowerPartition controller. Two watches fill a cache, and one worker per FlowerCluster
//! compares that cluster's declared partitions with a single list from its nodes. At rest it
//! therefore sends no request to the API server, however many partitions there are. The same list
//! drives rebalancing, the autoscaling of groups and their removal.

use std::{convert::Infallible, fmt::Debug, pin::pin, sync::Arc};

use futures::{Stream, StreamExt, TryStreamExt};
use kube::{
    Api, Resource,
    api::ListParams,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::watcher::{self, Event, watcher},
};
use serde::de::DeserializeOwned;

use super::restores;
use crate::{
    context::Ctx,
    crd::{FlowerCluster, partition::FlowerPartition},
};
use cache::Cache;

mod act;
mod announcement;
mod autoscale;
mod cache;
pub(super) mod client;
pub(super) mod declared;
mod drain;
mod listing;
pub(super) mod objects;
pub(super) mod plan;
mod rebalance;
mod retries;
mod scaling;
mod space;
mod status;
mod worker;

/// Objects per page of a list. Only one page of whole objects is in memory at a time.
pub(super) const PAGE_SIZE: u32 = 100;

/// Runs this controller and that of FlowerRestores for one namespace, or for all. It may be dropped
/// at any point, because every step can be repeated.
pub async fn run(ctx: Arc<Ctx>, namespace: Option<String>) -> Infallible {
    let namespace = namespace.as_deref();
    let tenants = async {
        loop {
            let features = "partitions, rebalancing or the scaling of groups";
            wait_for_crd::<FlowerPartition>(&ctx, namespace, features).await;
            serve(&ctx, namespace).await;
        }
    };
    tokio::select! {
        never = tenants => never,
        never = restores::run(&ctx, namespace) => never,
    }
}

/// Returns once a kind can be listed, and logs each distinct obstacle once.
pub(super) async fn wait_for_crd<K>(ctx: &Ctx, namespace: Option<&str>, features: &str)
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    K: Clone + DeserializeOwned + Debug,
{
    let (api, kind) = (scoped::<K>(ctx, namespace), K::kind(&()));
    let one = ListParams::default().limit(1);
    let mut logged = String::new();
    while let Err(error) = api.list_metadata(&one).await {
        let why = if is_missing(&error) {
            format!("the {kind} CRD is not installed; upgrade the chart flower-crds")
        } else {
            format!("{kind}s cannot be listed: {error}")
        };
        if why != logged {
            tracing::warn!(
                "{why}. Until then, clusters and backups are reconciled, but not {features}"
            );
            logged = why;
        }
        tokio::time::sleep(ctx.settings.resync).await;
    }
}

/// Feeds the cache, and through it the workers, until the CRD is removed.
async fn serve(ctx: &Arc<Ctx>, namespace: Option<&str>) {
    let mut cache = Cache::new(Arc::clone(ctx));
    let mut clusters = pin!(watch::<FlowerCluster>(ctx, namespace));
    let recorder = ctx
        .metrics
        .objects
        .recorder::<DeserializeGuard<FlowerPartition>>();
    let mut partitions = pin!(watch::<FlowerPartition>(ctx, namespace).inspect_ok(recorder));
    loop {
        let result = tokio::select! {
            Some(event) = clusters.next() => event.map(|event| cache.cluster_event(event)),
            Some(event) = partitions.next() => event.map(|event| cache.partition_event(event)),
        };
        match result {
            Ok(()) => {}
            Err(
                watcher::Error::InitialListFailed(error) | watcher::Error::WatchStartFailed(error),
            ) if is_missing(&error) => return,
            Err(error) => {
                tracing::warn!(%error, "a watch of the FlowerPartition controller failed");
                ctx.metrics.watch_error();
            }
        }
    }
}

/// An endless watch that pauses after each error.
fn watch<K>(
    ctx: &Ctx,
    namespace: Option<&str>,
) -> impl Stream<Item = watcher::Result<Event<DeserializeGuard<K>>>> + Send + use<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    K: Clone + DeserializeOwned + Debug + Send + 'static,
{
    let pause = ctx.settings.poll;
    let config = watcher::Config::default().page_size(PAGE_SIZE);
    watcher(scoped::<DeserializeGuard<K>>(ctx, namespace), config).then(move |event| async move {
        if event.is_err() {
            tokio::time::sleep(pause).await;
        }
        event
    })
}

pub(super) fn scoped<K>(ctx: &Ctx, namespace: Option<&str>) -> Api<K>
where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
{
    match namespace {
        Some(namespace) => Api::namespaced(ctx.client.clone(), namespace),
        None => Api::all(ctx.client.clone()),
    }
}

/// For an unknown resource, the API server may respond with plain text instead of a reason.
fn is_missing(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}
