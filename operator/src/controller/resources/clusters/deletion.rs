//! The finalizer that makes the last value of `whenDeleted` count, however soon the deletion
//! follows. It only sets owner references; the garbage collector does the deleting.

use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use super::reconciliation::End;
use crate::{
    conditions::{self, Type},
    context::Ctx,
    controller::{execute::apply, observe, status::refused, validate::ValidatedCluster},
    crd::{FlowerCluster, WhenDeleted},
    error::Error,
    labels::{FINALIZER, MANAGER},
};

/// How long a deletion waits for claims that the StatefulSet controller is about to create.
const CLAIM_WAIT_SECONDS: i64 = 10;

/// Adds the finalizer if it is missing.
pub(super) async fn protect(ctx: &Ctx, object: &mut FlowerCluster) -> Result<(), Error> {
    if !has_finalizer(object, FINALIZER) {
        let mut finalizers = object.finalizers().to_vec();
        finalizers.push(FINALIZER.to_owned());
        *object = set_finalizers(ctx, object, &finalizers).await?;
    }
    Ok(())
}

/// Applies `whenDeleted` for a deleted FlowerCluster, then removes the finalizer.
pub(super) async fn finalize(ctx: &Ctx, object: &FlowerCluster) -> Result<End, Error> {
    if !has_finalizer(object, FINALIZER) {
        return Ok(End::Gone);
    }
    let groups: Vec<_> = refused::readable(object)
        .iter()
        .flat_map(ValidatedCluster::each_group)
        .collect();
    for mut cluster in groups {
        let status = object.status.clone().unwrap_or_default();
        let observed = observe::objects(ctx, &cluster, status).await?;
        // After `--cascade=orphan` the garbage collector may already have removed its finalizer.
        let orphaned = has_finalizer(object, "orphan") || observed.orphans;
        if orphaned || conditions::is_true(&observed.status.conditions, Type::StaleSpec) {
            cluster.when_deleted = WhenDeleted::Retain;
        }
        apply::claim_owners(ctx, &cluster, &observed).await?;
        let replicas = observed.statefulset_replicas().unwrap_or(0);
        let missing = (0..replicas).any(|ordinal| !observed.claims.contains_key(&ordinal));
        let deleted = object.metadata.deletion_timestamp.as_ref();
        let recent = deleted
            .is_some_and(|at| (ctx.now)().as_second() - at.0.as_second() < CLAIM_WAIT_SECONDS);
        if cluster.when_deleted == WhenDeleted::Delete && missing && recent {
            return Ok(End::Waiting);
        }
    }
    let mut finalizers = object.finalizers().to_vec();
    finalizers.retain(|one| one != FINALIZER);
    set_finalizers(ctx, object, &finalizers).await?;
    Ok(End::Gone)
}

fn has_finalizer(object: &FlowerCluster, name: &str) -> bool {
    object.finalizers().iter().any(|one| one == name)
}

/// Fails with a conflict if the object has changed since it was read.
async fn set_finalizers(
    ctx: &Ctx,
    object: &FlowerCluster,
    finalizers: &[String],
) -> Result<FlowerCluster, Error> {
    let api: Api<FlowerCluster> =
        Api::namespaced(ctx.client.clone(), &object.namespace().unwrap_or_default());
    let (name, version) = (object.name_any(), object.resource_version());
    let patch = json!({ "metadata": { "resourceVersion": version, "finalizers": finalizers } });
    api.patch(&name, &PatchParams::apply(MANAGER), &Patch::Merge(patch))
        .await
        .map_err(Error::kube(
            "updating the finalizers of",
            format!("FlowerCluster {name}"),
        ))
}
