//! Reads the state for one reconciliation, and makes no decisions. Only a read-only reconciliation
//! sees cached objects, because stale data must not authorize the removal of a member.

pub(super) mod admission;
pub(super) mod archives;
pub(super) mod bundle;
pub(super) mod classes;
pub(super) mod containers;
pub(super) mod cordons;
pub(super) mod edits;
pub(super) mod expansions;
pub(super) mod fallback;
pub(super) mod groups;
pub(super) mod hosts;
pub mod observed;
pub mod pinned;
pub(super) mod quota;
pub mod raft_view;
pub(super) mod references;
mod scheduling;
pub(super) mod sources;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use flower_api::{
    admin::{AdminError, Endpoint},
    limits::CONFIG_MAP_BUNDLE_BYTES,
    ports,
    request::Request,
    requests,
    staging::{ACCEPT_EXPIRY, ACCEPT_UNMIGRATED},
    transport::AdminTransport,
    wire,
};
use futures::future::join_all;
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret},
    },
    apimachinery::pkg::apis::meta::v1::APIResourceList,
};
use kube::{
    Api, ResourceExt,
    api::{DynamicObject, ListParams},
    runtime::watcher,
};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::{
    build::{self, Kind},
    validate::ValidatedCluster,
};
use crate::{
    context::{Ctx, PARTITIONS_REJECTED, Trust},
    crd::FlowerClusterStatus,
    error::Error,
    labels,
    names::Ordinal,
    pki::Pki,
};
use observed::{AppView, AuthView, ClaimView, NodeView, Observed, PodView};
use raft_view::{NoLeader, RaftView};

/// How long the result of PodMonitor CRD discovery is cached.
const DISCOVERY_SECONDS: u64 = 60;

/// Objects per page of a list. Only one page is in memory at a time, and even an object's metadata
/// can take 256 KiB, because `kubectl apply` copies the object into an annotation.
const PAGE_SIZE: u32 = 16;

/// Watches that list in small pages.
pub(super) fn paged() -> watcher::Config {
    watcher::Config::default().page_size(PAGE_SIZE)
}

/// Reads the cluster's Kubernetes objects without contacting its nodes.
pub(super) async fn objects(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    status: FlowerClusterStatus,
) -> Result<Observed, Error> {
    let mut observed = Observed {
        status,
        now: (ctx.now)(),
        pod_monitors: pod_monitors(ctx).await?,
        ..Observed::default()
    };
    children(ctx, cluster, &mut observed).await?;
    pods_and_claims(ctx, cluster, &mut observed).await?;
    pki(ctx, cluster, &mut observed).await?;
    let secret = secret(ctx, cluster, &cluster.auth_secret).await?;
    observed.auth = auth(secret.as_ref());
    observed.generated_secret = secret
        .filter(|secret| {
            cluster.is_first_group()
                && cluster.auth_secret == cluster.name.auth_secret()
                && labels::belong_to(secret.labels(), &cluster.name)
        })
        .map(|secret| secret.metadata);
    Ok(observed)
}

/// Reads all inputs of one reconciliation.
///
/// # Errors
/// If a Kubernetes API request fails. An unreachable node is recorded, and is not an error.
pub async fn observe(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    status: FlowerClusterStatus,
) -> Result<Observed, Error> {
    let mut observed = objects(ctx, cluster, status).await?;
    pinned::note_gone(ctx, &mut observed).await?;
    if let Some(admin) = connect(ctx, cluster, &observed) {
        let (nodes, locked_out) = nodes(ctx, &*admin, cluster, &observed.pods).await;
        observed.nodes = nodes;
        // Nodes load a changed Secret one by one, so the leader may be among those that reject the
        // tokens.
        let view = RaftView::of(&cluster.name, cluster.group, &observed);
        if locked_out && view == Err(NoLeader::None) {
            observed.auth = AuthView::Unaccepted;
        }
    }
    (observed.app, observed.bundle) = app(ctx, cluster, &observed).await?;
    if let AppView::Bundle { hash, .. } = &observed.app {
        observed.put_off = ctx.deferral(&cluster.uid, hash);
    }
    Ok(observed)
}

/// Reads only the group's StatefulSet, if this cluster owns it.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn statefulset(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
) -> Result<Option<StatefulSet>, Error> {
    let sets: Api<StatefulSet> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let name = cluster.name.group(cluster.group);
    let object = format!("StatefulSet {name}");
    let found = sets
        .get_opt(&name)
        .await
        .map_err(Error::kube("reading", object))?;
    Ok(found.filter(|set| {
        let mut owners = set.owner_references().iter();
        owners.any(|owner| owner.uid == cluster.uid)
    }))
}

/// Reads the objects that have this cluster's names, and records those with another owner.
async fn children(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &mut Observed,
) -> Result<(), Error> {
    for (kind, name) in build::names(cluster) {
        if kind == Kind::PodMonitor && !observed.pod_monitors {
            continue;
        }
        let api: Api<DynamicObject> =
            Api::namespaced_with(ctx.client.clone(), &cluster.namespace, &kind.resource());
        let object = format!("{kind:?} {name}");
        let live = match api.get_opt(&name).await {
            Ok(Some(live)) => live,
            Ok(None) => continue,
            // A custom role need not cover kinds that are switched off.
            Err(kube::Error::Api(status)) if status.code == 403 && !kind.is_wanted(cluster) => {
                continue;
            }
            Err(error) => return Err(Error::kube("reading", object)(error)),
        };
        let ours = live
            .owner_references()
            .iter()
            .any(|owner| owner.uid == cluster.uid);
        // Left by `kubectl delete --cascade=orphan` or a restore. Applying it sets the owner.
        let orphan =
            live.owner_references().is_empty() && labels::belong_to(live.labels(), &cluster.name);
        observed.orphans |= orphan;
        if !ours && !orphan {
            // An object of a disabled kind causes no conflict.
            if kind.is_wanted(cluster) {
                observed.foreign.push(object);
            }
            continue;
        }
        let live = serde_json::to_value(live)?;
        if kind == Kind::StatefulSet {
            observed.statefulset = Some(serde_json::from_value::<StatefulSet>(live.clone())?);
        }
        observed.live.insert((kind, name), live);
    }
    Ok(())
}

/// Lists pods before claims. A claim is created before its pod, so a pod without one has lost it.
async fn pods_and_claims(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &mut Observed,
) -> Result<(), Error> {
    let group = cluster.group;
    let selector = labels::text(&labels::group_selector(&cluster.name, group));
    let params = ListParams::default().labels(&selector);
    let pods: Api<Pod> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    for pod in pods
        .list(&params)
        .await
        .map_err(Error::kube("listing", "pods"))?
    {
        let name = pod.name_any();
        let Some(ordinal) = cluster.name.ordinal_of_pod(group, &name) else {
            continue;
        };
        // Pods of a deleted FlowerCluster of this name respond until they terminate, and report
        // volumes that may be deleted with them.
        let identified = observed.status.cluster_id.is_some();
        if !identified && is_of_another(&pod, observed.statefulset.as_ref()) {
            observed.foreign.push(format!("Pod {name}"));
            continue;
        }
        observed.pods.insert(ordinal, PodView::of(&pod));
        observed.pod_objects.insert(ordinal, pod);
    }
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(ctx.client.clone(), &cluster.namespace);
    add_claims(&claims, &params, cluster, observed).await?;
    // A pod mounts its claim by name. A manually created claim, such as one from a volume snapshot,
    // has no labels and is missing from the list.
    let wanted = (0..cluster.replicas).chain(observed.pods.keys().copied());
    let unlabelled: BTreeSet<Ordinal> = wanted
        .filter(|ordinal| !observed.claims.contains_key(ordinal))
        .collect();
    for ordinal in unlabelled {
        let name = cluster.name.claim(group, ordinal);
        let params = ListParams::default().fields(&format!("metadata.name={name}"));
        add_claims(&claims, &params, cluster, observed).await?;
    }
    Ok(())
}

/// Whether the pod belongs to another StatefulSet.
fn is_of_another(pod: &Pod, ours: Option<&StatefulSet>) -> bool {
    let ours = ours.and_then(|set| set.metadata.uid.as_ref());
    let mut owners = pod.owner_references().iter();
    owners.any(|owner| owner.controller == Some(true) && Some(&owner.uid) != ours)
}

async fn add_claims(
    claims: &Api<PersistentVolumeClaim>,
    params: &ListParams,
    cluster: &ValidatedCluster,
    observed: &mut Observed,
) -> Result<(), Error> {
    for claim in claims
        .list(params)
        .await
        .map_err(Error::kube("listing", "persistentvolumeclaims"))?
    {
        let name = claim.name_any();
        if let Some(ordinal) = cluster.name.ordinal_of_claim(cluster.group, &name) {
            observed.claims.insert(ordinal, ClaimView::of(&claim));
        }
    }
    Ok(())
}

pub(super) async fn secret(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    name: &str,
) -> Result<Option<Secret>, Error> {
    let secrets: Api<Secret> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    secrets
        .get_opt(name)
        .await
        .map_err(Error::kube("reading", format!("Secret {name}")))
}

/// Reads the TLS Secret, under the same ownership rules as the other children.
async fn pki(ctx: &Ctx, cluster: &ValidatedCluster, observed: &mut Observed) -> Result<(), Error> {
    let name = cluster.name.pki_secret();
    let Some(secret) = secret(ctx, cluster, &name).await? else {
        return Ok(());
    };
    let owners = secret.owner_references();
    let orphan = owners.is_empty() && labels::belong_to(secret.labels(), &cluster.name);
    if orphan || owners.iter().any(|owner| owner.uid == cluster.uid) {
        observed.orphans |= orphan;
        observed.pki = Pki::read(&secret);
        observed.pki_secret = Some(secret.metadata);
    } else if cluster.tls.is_some() {
        observed.foreign.push(format!("Secret {name}"));
    }
    Ok(())
}

/// An admin client for the cluster's pods; `None` without usable tokens.
fn connect(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<Arc<dyn AdminTransport>> {
    let AuthView::Present(tokens) = &observed.auth else {
        return None;
    };
    Some(ctx.connect.connect(tokens, trust(cluster, observed)))
}

fn trust(cluster: &ValidatedCluster, observed: &Observed) -> Option<Trust> {
    Some(Trust {
        ca_bundle: observed.pki.as_ref()?.identity.ca_bundle.clone(),
        server_name: cluster.name.server_name(&cluster.namespace),
    })
}

/// An admin client and the endpoint of one pod.
pub(super) fn reach(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    ordinal: Ordinal,
) -> Option<(Arc<dyn AdminTransport>, Endpoint)> {
    connect(ctx, cluster, observed).zip(observed.pods.get(&ordinal)?.endpoint())
}

fn auth(secret: Option<&Secret>) -> AuthView {
    let Some(secret) = secret else {
        return AuthView::Missing;
    };
    let tokens = |key: &str| {
        let bytes = secret.data.as_ref().and_then(|data| data.get(key));
        let text = bytes.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned());
        flower_api::tokens::parse(&text.unwrap_or_default())
    };
    for key in ["client", "admin", "peer"] {
        if let Err(why) = tokens(key) {
            return AuthView::Invalid(format!("key '{key}' {why}"));
        }
    }
    AuthView::Present(tokens("admin").unwrap_or_default())
}

async fn app(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<(AppView, Option<String>), Error> {
    let Some(app) = cluster.app_to_deploy() else {
        return Ok((AppView::Unmanaged, None));
    };
    let from = &app.bundle.config_map_key_ref;
    let maps: Api<ConfigMap> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let map = maps
        .get_opt(&from.name)
        .await
        .map_err(Error::kube("reading", format!("ConfigMap {}", from.name)))?;
    let source = match bundle::source(map, from) {
        Ok(source) => source,
        Err((reason, message)) => return Ok((AppView::Unusable { reason, message }, None)),
    };
    let hash = hex::encode(Sha256::digest(source.as_bytes()));
    let refused = ctx
        .refusal(&cluster.uid, &hash)
        .filter(|why| !(app.accept_expiry && why.contains(ACCEPT_EXPIRY)))
        .filter(|why| !(app.accept_unmigrated && why.contains(ACCEPT_UNMIGRATED)))
        .filter(|why| !(app.allow_partial && why.starts_with(PARTITIONS_REJECTED)));
    // A decompressed bundle can take megabytes, so it is kept only if it may be deployed.
    let deployable = RaftView::of(&cluster.name, cluster.group, observed).is_ok_and(|view| {
        view.deployment.as_ref() != Some(&hash) || view.managed_by != cluster.app_manager()
    });
    let keep = deployable || source.len() as u64 <= CONFIG_MAP_BUNDLE_BYTES;
    Ok((AppView::Bundle { hash, refused }, keep.then_some(source)))
}

/// Fetches reports concurrently from all pods with an address, each with its own timeout. Also
/// returns whether any pod rejected all tokens.
async fn nodes(
    ctx: &Ctx,
    admin: &dyn AdminTransport,
    cluster: &ValidatedCluster,
    pods: &BTreeMap<Ordinal, PodView>,
) -> (BTreeMap<Ordinal, NodeView>, bool) {
    let requests = pods.iter().filter_map(|(ordinal, pod)| {
        let endpoint = pod.endpoint()?;
        let name = cluster.name.pod(cluster.group, *ordinal);
        Some(async move {
            let request = requests::GetReport.send(admin, &endpoint, &());
            let response = tokio::time::timeout(ctx.settings.report_timeout, request).await;
            let locked_out = matches!(
                &response,
                Ok(Err(error)) if error.code() == Some(wire::code::UNAUTHENTICATED)
            );
            let view = match response {
                // The address may have been reassigned to another pod, whose report must be
                // ignored.
                Ok(Ok(report)) if report.identity.name != name => NodeView::Unreachable {
                    why: format!(
                        "its address belongs to another pod, {}",
                        report.identity.name
                    ),
                },
                Ok(Ok(report)) => NodeView::Reported(Box::new(report)),
                Ok(Err(error)) => NodeView::Unreachable {
                    // The kubelet's waiting reason is more informative than a refused connection.
                    why: pod.waiting.clone().unwrap_or_else(|| error.to_string()),
                },
                Err(_) => NodeView::Unreachable {
                    why: format!(
                        "no response within {} ms",
                        ctx.settings.report_timeout.as_millis()
                    ),
                },
            };
            ((*ordinal, view), locked_out)
        })
    });
    let (nodes, locked_out): (_, Vec<bool>) = join_all(requests).await.into_iter().unzip();
    (nodes, locked_out.contains(&true))
}

/// A pod's admin endpoint. Uses the IP address, because headless Service DNS may lag behind the
/// pod.
pub fn endpoint(ip: &str) -> Endpoint {
    let host = if ip.contains(':') {
        format!("[{ip}]")
    } else {
        ip.to_owned()
    };
    Endpoint(format!("http://{host}:{}", ports::ADMIN))
}

async fn pod_monitors(ctx: &Ctx) -> Result<bool, Error> {
    if let Some((at, known)) = *ctx.pod_monitors.lock()
        && at.elapsed().as_secs() < DISCOVERY_SECONDS
    {
        return Ok(known);
    }
    let group = Kind::PodMonitor.gvk();
    let listed: Result<APIResourceList, kube::Error> = ctx
        .client
        .list_api_group_resources(&group.api_version())
        .await;
    let exists = match listed {
        Ok(list) => list.resources.iter().any(|one| one.kind == group.kind),
        // For an unknown API group, the server responds with plain text instead of a Status with a
        // reason.
        Err(kube::Error::Api(status)) if status.code == 404 => false,
        Err(error) => {
            return Err(Error::kube("discovering", "the API group of PodMonitor")(
                error,
            ));
        }
    };
    *ctx.pod_monitors.lock() = Some((Instant::now(), exists));
    Ok(exists)
}

/// The live object of a manifest.
pub fn live<'a>(observed: &'a Observed, manifest: &build::Manifest) -> Option<&'a Value> {
    observed.live.get(&(manifest.kind, manifest.name.clone()))
}

/// Whether the node, or one that it asked, runs a release without the requested feature.
pub(crate) fn is_unsupported(error: &AdminError) -> bool {
    let AdminError::Refused(problem) = error else {
        return false;
    };
    problem.code == wire::code::NOT_FOUND || problem.detail.contains("run the same release")
}
