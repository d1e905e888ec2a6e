//! Finds the cordoned Kubernetes nodes. Without permission to read nodes, none counts as cordoned.

use std::collections::BTreeSet;

use futures::{StreamExt, channel::mpsc::Sender};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client, ResourceExt,
    api::ListParams,
    core::PartialObjectMeta,
    runtime::{
        WatchStreamExt,
        watcher::{Event, watcher},
    },
};

use super::groups::Group;
use crate::context::Ctx;

const CORDONED: &str = "spec.unschedulable=true";

/// The names of the cordoned nodes, if any group could move its leader.
pub(in crate::controller) async fn read(ctx: &Ctx, groups: &[Group]) -> BTreeSet<String> {
    let can_move = |group: &Group| group.view.is_some() && group.observed.pods.len() > 1;
    if !groups.iter().any(can_move) {
        return BTreeSet::new();
    }
    let nodes: Api<Node> = Api::all(ctx.client.clone());
    let params = ListParams::default().fields(CORDONED);
    let listed = nodes.list_metadata(&params).await;
    let listed = listed.inspect_err(|error| tracing::debug!(%error, "cannot list nodes"));
    listed
        .into_iter()
        .flatten()
        .map(|node| node.name_any())
        .collect()
}

/// Signals each change of the set of cordoned nodes. Never returns.
pub(in crate::controller) async fn watch(client: Client, mut changed: Sender<()>) {
    let nodes: Api<PartialObjectMeta<Node>> = Api::all(client);
    let mut events = watcher(nodes, super::paged().fields(CORDONED))
        .default_backoff()
        .boxed();
    let (mut known, mut relisted) = (BTreeSet::new(), BTreeSet::new());
    while let Some(event) = events.next().await {
        let before = known.clone();
        match event {
            Ok(Event::Init) => relisted.clear(),
            Ok(Event::InitApply(node)) => drop(relisted.insert(node.name_any())),
            Ok(Event::InitDone) => known = std::mem::take(&mut relisted),
            Ok(Event::Apply(node)) => drop(known.insert(node.name_any())),
            Ok(Event::Delete(node)) => drop(known.remove(&node.name_any())),
            Err(error) => tracing::debug!(%error, "cannot watch nodes"),
        }
        if known != before {
            // A full channel already holds a signal.
            changed.try_send(()).ok();
        }
    }
    std::future::pending().await
}
