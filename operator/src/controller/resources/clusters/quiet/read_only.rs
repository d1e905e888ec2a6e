//! A reconciliation that may read from a cache, and ends as soon as it would change anything.

use std::{collections::HashMap, sync::Arc};

use http::{Method, Request};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Client, client::Body};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::responses::Responses;
use crate::{
    backoff::Backoff,
    context::Ctx,
    controller::resources::clusters::reconciliation::{self, End},
    events::Events,
};

/// `None` or [`End::Stepped`] if the cluster needs a reconciliation on live state.
pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &ObjectMeta,
    cache: &Arc<Responses>,
) -> Option<End> {
    let would_write = CancellationToken::new();
    let client = client(ctx.client.clone(), Arc::clone(cache), would_write.clone());
    let uid = object.uid.as_deref().unwrap_or_default();
    let reader = Ctx {
        events: Events::new(client.clone(), None),
        client,
        connect: Arc::clone(&ctx.connect),
        metrics: ctx.metrics.clone(),
        settings: ctx.settings.clone(),
        backoff: Backoff::default(),
        refused: entry(&ctx.refused, uid),
        put_off: entry(&ctx.put_off, uid),
        pod_monitors: Mutex::new(*ctx.pod_monitors.lock()),
        now: ctx.now,
    };
    let checked = would_write.run_until_cancelled(reconciliation::check(&reader, object));
    let end = checked.await?.ok()?;
    let mut discovered = ctx.pod_monitors.lock();
    *discovered = (*discovered).max(reader.pod_monitors.into_inner());
    Some(end)
}

fn entry<T: Clone>(all: &Mutex<HashMap<String, T>>, uid: &str) -> Mutex<HashMap<String, T>> {
    let value = all.lock().get(uid).cloned();
    Mutex::new(value.map(|one| (uid.to_owned(), one)).into_iter().collect())
}

/// A client that sends no write. It cancels `would_write` instead, and never responds.
fn client(live: Client, cache: Arc<Responses>, would_write: CancellationToken) -> Client {
    let namespace = live.default_namespace().to_owned();
    let service = tower::service_fn(move |request: Request<Body>| {
        let (live, cache, would_write) = (live.clone(), Arc::clone(&cache), would_write.clone());
        async move {
            let query = request.uri().query().unwrap_or_default();
            if query.split('&').any(|pair| pair == "dryRun=All") {
                live.send(request).await
            } else if request.method() == Method::GET {
                cache.get(&live, request).await
            } else {
                would_write.cancel();
                std::future::pending().await
            }
        }
    });
    Client::new(service, namespace)
}
