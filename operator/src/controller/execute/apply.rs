//! Writes the objects that differ from their manifests, in a fixed order, and makes no decisions. A
//! reconciliation that finds no difference sends no write.

use k8s_openapi::{
    ByteString,
    api::core::v1::{PersistentVolumeClaim, Pod, Secret},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api,
    api::{
        DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions,
        ValidationDirective,
    },
};
use rand::{RngExt, distr::Alphanumeric};
use serde_json::{Value, json};

use super::metadata;
use crate::{
    amount,
    context::Ctx,
    controller::{
        build::{Kind, Manifest},
        observe::{
            live,
            observed::{AuthView, Observed},
            raft_view::RaftView,
        },
        validate::ValidatedCluster,
    },
    crd::WhenDeleted,
    error::Error,
    failpoint, labels,
    names::Ordinal,
};

/// Applies every manifest that differs from its live object.
///
/// # Errors
/// If a Kubernetes API request fails. Earlier writes are not undone.
pub async fn apply(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    manifests: &[Manifest],
) -> Result<u32, Error> {
    let mut writes = 0;
    if cluster.is_first_group() && cluster.generate_auth && observed.auth == AuthView::Missing {
        generate_auth(ctx, cluster).await?;
        writes += 1;
    }
    for manifest in manifests {
        let before = live(observed, manifest);
        if before.is_some_and(|before| in_place(&manifest.object, before)) {
            continue;
        }
        let api: Api<DynamicObject> = Api::namespaced_with(
            ctx.client.clone(),
            &cluster.namespace,
            &manifest.kind.resource(),
        );
        let mut params = PatchParams::apply(labels::MANAGER).force();
        // The server would otherwise silently drop unknown fields.
        params.field_validation = Some(ValidationDirective::Strict);
        let object = format!("{:?} {}", manifest.kind, manifest.name);
        tracing::info!(%object, new = before.is_none(), "applying");
        api.patch(&manifest.name, &params, &Patch::Apply(&manifest.object))
            .await
            .map_err(Error::kube("applying", object))?;
        writes += 1;
        if manifest.kind == Kind::StatefulSet
            && replicas(Some(&manifest.object)) != replicas(before)
        {
            failpoint::reach("scale");
        }
    }
    Ok(writes)
}

fn replicas(object: Option<&Value>) -> Option<i64> {
    object?.pointer("/spec/replicas")?.as_i64()
}

/// Deletes the optional objects that the spec has switched off.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn prune(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    manifests: &[Manifest],
) -> Result<u32, Error> {
    let mut writes = 0;
    for ((kind, name), live) in &observed.live {
        if !kind.is_wanted(cluster) && !manifests.iter().any(|one| one.kind == *kind) {
            writes += delete(ctx, cluster, *kind, name, live).await?;
        }
    }
    Ok(writes)
}

pub(in crate::controller) async fn delete(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    kind: Kind,
    name: &str,
    live: &Value,
) -> Result<u32, Error> {
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &cluster.namespace, &kind.resource());
    let uid = live.pointer("/metadata/uid").and_then(Value::as_str);
    let params = DeleteParams {
        preconditions: Some(Preconditions {
            uid: uid.map(str::to_owned),
            resource_version: None,
        }),
        ..DeleteParams::default()
    };
    match api.delete(name, &params).await {
        Ok(_) => Ok(1),
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(0),
        Err(error) => Err(Error::kube("deleting", format!("{kind:?} {name}"))(error)),
    }
}

/// Creates the token Secret, once. With `volumeClaims.whenDeleted: Delete` it is deleted with the
/// FlowerCluster. Otherwise it is retained like the volumes, whose members use its peer token.
async fn generate_auth(ctx: &Ctx, cluster: &ValidatedCluster) -> Result<(), Error> {
    let data = ["client", "admin", "peer"].map(|key| {
        let token: String = rand::rng()
            .sample_iter(Alphanumeric)
            .take(40)
            .map(char::from)
            .collect();
        (key.to_owned(), ByteString(token.into_bytes()))
    });
    let mut secret = Secret {
        data: Some(data.into_iter().collect()),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    };
    secret.metadata.name = Some(cluster.auth_secret.clone());
    let mut common = cluster.common.for_retained(&secret.metadata);
    common.labels.extend(labels::object(&cluster.name));
    secret.metadata.labels = Some(common.labels);
    secret.metadata.annotations = Some(common.annotations);
    if cluster.when_deleted == WhenDeleted::Delete {
        secret.metadata.owner_references = Some(vec![cluster.owner()]);
    }
    let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    match api.create(&PostParams::default(), &secret).await {
        Ok(_) => Ok(()),
        // Created concurrently; the next reconciliation reads it.
        Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
        Err(error) => Err(Error::kube(
            "creating",
            format!("Secret {}", cluster.auth_secret),
        )(error)),
    }
}

/// Updates the pods' role labels, which the leader Service selects on. One rejected patch does not
/// stop the others.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn roles(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
    view: &RaftView,
) -> Result<u32, Error> {
    let pods: Api<Pod> = Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let mut writes = 0;
    let mut refused = None;
    for (ordinal, pod) in &observed.pods {
        let role = role(observed, view, *ordinal);
        if pod.terminating || pod.role.as_deref() == Some(role) {
            continue;
        }
        let name = cluster.name.pod(cluster.group, *ordinal);
        // The uid keeps a new pod of the same name from getting the label.
        let patch = json!({ "metadata": { "uid": pod.uid, "labels": { labels::ROLE: role } } });
        let params = PatchParams {
            field_manager: Some(labels::MANAGER.to_owned()),
            ..PatchParams::default()
        };
        match pods.patch(&name, &params, &Patch::Merge(&patch)).await {
            Ok(_) => writes += 1,
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {}
            Err(error) => note(
                &mut refused,
                Error::kube("labelling", format!("Pod {name}"))(error),
            )?,
        }
    }
    refused.map_or(Ok(writes), Err)
}

/// Records the API server's first rejection, so that the caller can continue. Other errors are
/// returned.
pub(in crate::controller) fn note(refused: &mut Option<Error>, error: Error) -> Result<(), Error> {
    if error.objection().is_none() {
        return Err(error);
    }
    refused.get_or_insert(error);
    Ok(())
}

fn role(observed: &Observed, view: &RaftView, ordinal: Ordinal) -> &'static str {
    match observed.member(ordinal) {
        Some(id) if id == view.leader => "leader",
        Some(id) if view.voters().contains(&id) => "follower",
        Some(id) if view.configuration.members.contains_key(&id) => "learner",
        // An unreachable pod keeps the role `follower`, but loses the role `leader`.
        None if observed
            .pods
            .get(&ordinal)
            .and_then(|pod| pod.role.as_deref())
            == Some("follower") =>
        {
            "follower"
        }
        _ => "none",
    }
}

/// Adds or removes the FlowerCluster as owner of its claims and generated Secret, according to
/// `volumeClaims.whenDeleted`.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn claim_owners(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<u32, Error> {
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(ctx.client.clone(), &cluster.namespace);
    let mut writes = 0;
    let mut refused = None;
    for (ordinal, claim) in &observed.claims {
        let Some(owners) = changed_owners(cluster, &claim.owners).filter(|_| !claim.terminating)
        else {
            continue;
        };
        let name = cluster.name.claim(cluster.group, *ordinal);
        // A manually created claim has no labels, and needs them for listings to find it.
        let labels = labels::group_object(&cluster.name, cluster.group);
        let patch = json!({
            "metadata": { "uid": claim.uid, "labels": labels, "ownerReferences": owners }
        });
        let params = PatchParams {
            field_manager: Some(labels::MANAGER.to_owned()),
            ..PatchParams::default()
        };
        match claims.patch(&name, &params, &Patch::Merge(&patch)).await {
            Ok(_) => writes += 1,
            Err(kube::Error::Api(status)) if status.is_not_found() => {}
            Err(error) => note(
                &mut refused,
                Error::kube("setting the owner of", format!("claim {name}"))(error),
            )?,
        }
    }
    // A Secret that the spec names is the user's, even if it was generated once.
    if let Some(secret) = &observed.generated_secret
        && (cluster.generate_auth || cluster.when_deleted == WhenDeleted::Retain)
        && let Some(owners) = changed_owners(
            cluster,
            secret.owner_references.as_deref().unwrap_or_default(),
        )
    {
        let changes = json!({ "ownerReferences": owners });
        metadata::patch(ctx, cluster, "Secret", secret, changes).await?;
        writes += 1;
    }
    refused.map_or(Ok(writes), Err)
}

/// The owners that `whenDeleted` calls for, if they differ from `current`.
fn changed_owners(
    cluster: &ValidatedCluster,
    current: &[OwnerReference],
) -> Option<Vec<OwnerReference>> {
    let mut owners = current.to_vec();
    owners.retain(|owner| owner.uid != cluster.uid);
    if cluster.when_deleted == WhenDeleted::Delete {
        owners.push(OwnerReference {
            controller: None,
            ..cluster.owner()
        });
    }
    (owners.len() != current.len()).then_some(owners)
}

/// Removes the owner reference from claims if `volumeClaims.whenDeleted` is `Retain`, and never
/// adds one. For reconciliations that change nothing else: a user who sets `Retain` and deletes the
/// FlowerCluster must not lose the volumes because another field is invalid.
///
/// # Errors
/// If a Kubernetes API request fails.
pub async fn release_claims(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<u32, Error> {
    match cluster.when_deleted {
        WhenDeleted::Retain => claim_owners(ctx, cluster, observed).await,
        WhenDeleted::Delete => Ok(0),
    }
}

/// Whether the live object was applied from this manifest and still has all its fields.
pub fn in_place(wanted: &Value, live: &Value) -> bool {
    let hash = |object: &Value| {
        object
            .get("metadata")
            .and_then(|metadata| metadata.get("annotations"))
            .and_then(|annotations| annotations.get(labels::APPLIED_HASH))
            .cloned()
    };
    hash(wanted) == hash(live) && within(wanted, live)
}

/// Whether `live` contains all of `wanted`. Extra fields are server defaults or belong to other
/// managers. Quantities are compared by value.
fn within(wanted: &Value, live: &Value) -> bool {
    match (wanted, live) {
        (Value::Object(wanted), Value::Object(live)) => wanted.iter().all(|(key, value)| {
            live.get(key)
                .map_or_else(|| is_nothing(value), |found| within(value, found))
        }),
        (Value::Array(wanted), Value::Array(live)) => {
            let named = wanted.iter().all(|one| one.get("name").is_some());
            if named && !wanted.is_empty() {
                return wanted.iter().all(|one| {
                    let mut found = live
                        .iter()
                        .filter(|other| other.get("name") == one.get("name"));
                    found.any(|other| within(one, other))
                });
            }
            wanted.len() == live.len() && wanted.iter().zip(live).all(|(a, b)| within(a, b))
        }
        (Value::String(wanted), Value::String(live)) => amount::same(wanted, live),
        _ => wanted == live,
    }
}

/// Whether this is an empty value that the server omits.
fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(map) => map.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_live_object_matches_if_it_contains_the_manifest() {
        let wanted = json!({
            "metadata": { "annotations": { labels::APPLIED_HASH: "1" } },
            "spec": { "memory": "1024Mi", "list": [{ "name": "a", "v": 1 }], "plain": [1, 2] },
        });
        let with = |edit: fn(&mut Value)| {
            let mut live = wanted.clone();
            live["metadata"]["uid"] = json!("x");
            live["spec"]["memory"] = json!("1Gi");
            live["spec"]["list"] =
                json!([{ "name": "b" }, { "name": "a", "v": 1, "default": true }]);
            edit(&mut live);
            live
        };
        for (case, edit, expected) in [
            ("more fields", (|_: &mut Value| {}) as fn(&mut Value), true),
            (
                "another manifest",
                |live| live["metadata"]["annotations"][labels::APPLIED_HASH] = json!("2"),
                false,
            ),
            (
                "a changed field",
                |live| live["spec"]["memory"] = json!("2Gi"),
                false,
            ),
            (
                "a changed item",
                |live| live["spec"]["list"][1]["v"] = json!(2),
                false,
            ),
            (
                "a longer plain list",
                |live| live["spec"]["plain"] = json!([1, 2, 3]),
                false,
            ),
            ("a lost field", |live| live["spec"] = json!({}), false),
        ] {
            assert_eq!(in_place(&wanted, &with(edit)), expected, "{case}");
        }
    }
}
