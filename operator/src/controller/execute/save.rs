//! Saves a FlowerCluster's status.

use kube::{Api, ResourceExt, api::PostParams};

use crate::{
    context::Ctx,
    crd::{FlowerCluster, FlowerClusterStatus},
    error::Error,
    failpoint, labels,
};

/// Changes the status ahead of the write that ends a reconciliation. Writes only a difference.
pub(in crate::controller) async fn update(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    change: impl FnOnce(&mut FlowerClusterStatus),
) -> Result<(), Error> {
    let old = object.status.clone().unwrap_or_default();
    let mut new = old.clone();
    change(&mut new);
    if new != old {
        object.status = Some(new);
        *object = write(ctx, object).await?;
    }
    Ok(())
}

/// Writes the object's status, conditional on its resourceVersion.
///
/// # Errors
/// On a write conflict, or if the API server rejects the update.
pub async fn write(ctx: &Ctx, object: &FlowerCluster) -> Result<FlowerCluster, Error> {
    let namespace = object.namespace().unwrap_or_default();
    let name = object.name_any();
    let api: Api<FlowerCluster> = Api::namespaced(ctx.client.clone(), &namespace);
    let params = PostParams {
        field_manager: Some(format!("{}-status", labels::MANAGER)),
        ..PostParams::default()
    };
    let saved = api
        .replace_status(&name, &params, object)
        .await
        .map_err(Error::kube(
            "writing the status of",
            format!("FlowerCluster {namespace}/{name}"),
        ))?;
    failpoint::reach("status-save");
    Ok(saved)
}
