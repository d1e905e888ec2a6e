//! Reads Kubernetes nodes, to tell whether a pod that is deleted could come back.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Node, PersistentVolume, Pod, PodSpec};
use kube::{Api, ResourceExt, api::ListParams};

use super::{
    PAGE_SIZE,
    groups::Group,
    observed::Observed,
    pinned,
    scheduling::{self, Successor},
};
use crate::{
    context::Ctx,
    controller::{build::statefulset, validate::ValidatedCluster},
    error::Error,
    labels,
    names::Ordinal,
};

/// The Kubernetes node of a pod.
#[derive(Debug, Clone)]
pub(in crate::controller) struct Host {
    /// Its resources in thousandths; empty if they cannot be read.
    pub allocatable: BTreeMap<String, u128>,
    /// The pod's volume cannot leave it. A volume that cannot be read counts as tied.
    pub is_tied: bool,
}

pub(in crate::controller) type Hosts = BTreeMap<Ordinal, Host>;

impl Host {
    pub fn new(name: &str, node: Option<&Node>, volume: Option<&PersistentVolume>) -> Self {
        Self {
            allocatable: node.map(scheduling::allocatable).unwrap_or_default(),
            is_tied: volume.is_none_or(|volume| pinned::is_tied(volume, name)),
        }
    }
}

/// The hosts of those of these pods that are scheduled.
pub(in crate::controller) async fn read(
    ctx: &Ctx,
    group: &Group,
    ordinals: Vec<Ordinal>,
) -> Result<Hosts, Error> {
    let volumes: Api<PersistentVolume> = Api::all(ctx.client.clone());
    let mut hosts = Hosts::new();
    for ordinal in ordinals {
        let Some(name) = &group.observed.pods[&ordinal].host else {
            continue;
        };
        let claim = group.observed.claims.get(&ordinal);
        let volume = match claim.and_then(|claim| claim.volume.as_ref()) {
            Some(volume) => if_allowed(volumes.get_opt(volume).await, "a PersistentVolume")?,
            None => None,
        };
        let node = if_allowed(node(ctx, name).await, "nodes")?;
        hosts.insert(ordinal, Host::new(name, node.as_ref(), volume.as_ref()));
    }
    Ok(hosts)
}

/// Why no node would take the successor of a pod whose volume may be replaced. Without permission
/// to read nodes, every successor counts as schedulable.
pub(in crate::controller) async fn unschedulable(
    ctx: &Ctx,
    group: &Group,
    cordoned: &BTreeSet<String>,
) -> Result<BTreeMap<Ordinal, String>, Error> {
    let observed = &group.observed;
    let mut obstacles = BTreeMap::new();
    for (&ordinal, pod) in &observed.pod_objects {
        // No planned replacement begins unless the StorageClasses were read.
        let is_at_risk = observed.storage_classes.is_some()
            && host_name(pod).is_some_and(|host| cordoned.contains(host));
        if is_at_risk || observed.faulty_members().any(|faulty| faulty == ordinal) {
            let why = if_allowed(obstacle(ctx, group, pod).await, "nodes")?;
            obstacles.extend(why.map(|why| (ordinal, why)));
        }
    }
    Ok(obstacles)
}

async fn obstacle(ctx: &Ctx, group: &Group, pod: &Pod) -> kube::Result<Option<String>> {
    let set = group.observed.statefulset.as_ref();
    let template = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let Some((template, host)) = template.zip(host_name(pod)) else {
        return Ok(None);
    };
    let Some(home) = node(ctx, host).await? else {
        return Ok(None);
    };
    let successor = Successor {
        template,
        added: scheduling::added_tolerations(&group.observed, pod),
        volume: None,
    };
    let Some(why) = successor.obstacle(&home) else {
        return Ok(None);
    };
    if scheduling::keeps_apart(template) {
        return Ok(Some(format!(
            "node {host} {why}, and the rules that keep the pods apart may leave no other; uncordon it, or delete the pod and its claim yourself"
        )));
    }
    Ok((!fits_any_node(ctx, &successor).await?).then(|| {
        no_other_node(host, why) + "; uncordon or add a node, or relax the placement in spec.pod"
    }))
}

/// The spec of a pod of the wanted template.
pub(in crate::controller) fn wanted_pod(cluster: &ValidatedCluster) -> Result<PodSpec, Error> {
    Ok(serde_json::from_value(
        statefulset::template(cluster)["spec"].take(),
    )?)
}

/// The successor's size is left out, because a node may be added for it.
fn without_resources(template: &PodSpec) -> PodSpec {
    let mut template = template.clone();
    (template.containers.iter_mut()).for_each(|container| container.resources = None);
    template
}

/// Why no node would take a pod's successor from the wanted template. Without permission to read
/// nodes, every successor counts as schedulable.
pub(in crate::controller) async fn placement_obstacle(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    ordinal: Ordinal,
    keeps_volume: bool,
) -> Result<Option<String>, Error> {
    let pod = observed.pod_objects.get(&ordinal);
    let Some((pod, host)) = pod.zip(pod.and_then(host_name)) else {
        return Ok(None);
    };
    let Some(home) = if_allowed(node(ctx, host).await, "nodes")? else {
        return Ok(None);
    };
    let template = without_resources(&wanted_pod(cluster)?);
    let mut successor = Successor {
        template: &template,
        added: scheduling::added_tolerations(observed, pod),
        volume: None,
    };
    let Some(why) = successor.obstacle(&home) else {
        return Ok(None);
    };
    let claim = observed.claims.get(&ordinal);
    let claim = claim.filter(|claim| keeps_volume && !claim.terminating);
    let volumes: Api<PersistentVolume> = Api::all(ctx.client.clone());
    let volume = match claim.and_then(|claim| claim.volume.as_ref()) {
        Some(volume) => if_allowed(volumes.get_opt(volume).await, "a PersistentVolume")?,
        None => None,
    };
    successor.volume = volume.as_ref();
    let fits = if_allowed(fits_any_node(ctx, &successor).await.map(Some), "nodes")?;
    Ok((fits == Some(false)).then(|| no_other_node(host, why)))
}

/// Like [`placement_obstacle`], given all nodes. Pure.
pub(in crate::controller) fn placement_obstacle_among(
    observed: &Observed,
    ordinal: Ordinal,
    template: &PodSpec,
    volume: Option<&PersistentVolume>,
    nodes: &[Node],
) -> Option<String> {
    let pod = observed.pod_objects.get(&ordinal)?;
    let host = host_name(pod)?;
    let successor = Successor {
        template: &without_resources(template),
        added: scheduling::added_tolerations(observed, pod),
        volume,
    };
    let why = successor.obstacle(nodes.iter().find(|node| node.name_any() == host)?)?;
    let fits = nodes.iter().any(|node| successor.obstacle(node).is_none());
    (!fits).then(|| no_other_node(host, why))
}

fn no_other_node(host: &str, why: &str) -> String {
    format!("node {host} {why}, and no other node can take the pod")
}

/// The message for a pod that stays because of a placement obstacle.
pub(in crate::controller) fn kept_pod(namespace: &str, pod: &str, verb: &str, why: &str) -> String {
    format!(
        "pod {pod} is not {verb}, because {why}. Correct the placement in spec.pod, or uncordon or add a node. If an autoscaler adds nodes only for Pending pods, run `kubectl -n {namespace} delete pod {pod}`"
    )
}

async fn fits_any_node(ctx: &Ctx, successor: &Successor<'_>) -> kube::Result<bool> {
    let nodes: Api<Node> = Api::all(ctx.client.clone());
    let mut params = ListParams::default().limit(PAGE_SIZE);
    params.label_selector = successor.template.node_selector.as_ref().map(labels::text);
    loop {
        let page = nodes.list(&params).await?;
        if page.iter().any(|node| successor.obstacle(node).is_none()) {
            return Ok(true);
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(false);
        }
    }
}

fn host_name(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

/// The operator may list nodes, but not get them.
pub(super) async fn node(ctx: &Ctx, name: &str) -> kube::Result<Option<Node>> {
    let nodes: Api<Node> = Api::all(ctx.client.clone());
    let params = ListParams::default().fields(&format!("metadata.name={name}"));
    Ok(nodes.list(&params).await?.items.pop())
}

fn if_allowed<T>(result: kube::Result<Option<T>>, what: &str) -> Result<Option<T>, Error> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
        result => result.map_err(Error::kube("reading", what.to_owned())),
    }
}
