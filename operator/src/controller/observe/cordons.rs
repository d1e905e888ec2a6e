//! Finds the Kubernetes nodes that are cordoned, or that an autoscaler is about to drain. Without
//! permission to read nodes, none counts as cordoned.

use std::collections::BTreeSet;

use futures::{StreamExt, channel::mpsc::Sender};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api, Client, ResourceExt,
    api::ListParams,
    runtime::{
        WatchStreamExt,
        watcher::{Event, watcher},
    },
};

use super::{groups::Group, hosts};
use crate::context::Ctx;

const CORDONED: &str = "spec.unschedulable=true";
/// Karpenter and the Cluster Autoscaler mark a node with one of these taints, and do not cordon it.
const DRAIN_TAINTS: [&str; 3] = [
    "karpenter.sh/disrupted",
    "karpenter.sh/disruption",
    "ToBeDeletedByClusterAutoscaler",
];

fn is_cordoned(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| {
        let mut taints = spec.taints.iter().flatten();
        spec.unschedulable == Some(true) || taints.any(|taint| DRAIN_TAINTS.contains(&&*taint.key))
    })
}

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
    let Ok(listed) = listed else {
        return BTreeSet::new();
    };
    let mut cordoned = BTreeSet::from_iter(listed.into_iter().map(|node| node.name_any()));
    // No selector finds taints, so only the nodes that a leader could leave or choose are read.
    let mut checked = cordoned.clone();
    for group in groups.iter().filter(|group| can_move(group)) {
        let pods = &group.observed.pods;
        let leader = (group.view.iter()).flat_map(|view| pods.get(&view.leader_ordinal));
        let hosts = leader.chain(pods.values()).flat_map(|pod| &pod.host);
        for (at, host) in Vec::from_iter(hosts).into_iter().enumerate() {
            if checked.insert(host.clone())
                && matches!(hosts::node(ctx, host).await, Ok(Some(node)) if is_cordoned(&node))
            {
                cordoned.insert(host.clone());
            }
            if at == 0 && !cordoned.contains(host) && groups.len() == 1 {
                break;
            }
        }
    }
    cordoned
}

/// Signals each change of the set of cordoned nodes. Never returns.
pub(in crate::controller) async fn watch(client: Client, mut changed: Sender<()>) {
    let nodes: Api<Node> = Api::all(client);
    let mut events = watcher(nodes, super::paged()).default_backoff().boxed();
    let (mut known, mut relisted) = (BTreeSet::new(), BTreeSet::new());
    while let Some(event) = events.next().await {
        let before = known.clone();
        match event {
            Ok(Event::Init) => relisted.clear(),
            Ok(Event::InitApply(node)) => {
                relisted.extend(is_cordoned(&node).then(|| node.name_any()))
            }
            Ok(Event::InitDone) => known = std::mem::take(&mut relisted),
            Ok(Event::Apply(node)) if is_cordoned(&node) => drop(known.insert(node.name_any())),
            Ok(Event::Apply(node) | Event::Delete(node)) => drop(known.remove(&node.name_any())),
            Err(error) => tracing::debug!(%error, "cannot watch nodes"),
        }
        if known != before {
            // A full channel already holds a signal.
            changed.try_send(()).ok();
        }
    }
    std::future::pending().await
}
