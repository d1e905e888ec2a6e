//! Sends the planner's requests that concern the whole cluster, and makes no decisions.

use flower_api::{
    admin::AdminError,
    backup::{Job, TakeBackup, moved::MarkMoved},
    growth::PredictGrowth,
    partitions::{CanaryList, InspectCanaries, Shrink, StartCanaries},
    request::Request,
    requests,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Api;

use super::{
    act, app_expiry, apply,
    converge::objection,
    leader::{Leader, stage},
    restore,
};
use crate::{
    conditions::Reason,
    context::Ctx,
    controller::{
        build::Kind,
        observe::{self, groups::Group},
        plan::cluster::{ClusterRequest, ClusterState, Inspection},
    },
    crd::{FlowerCluster, WhenDeleted},
    error::Error,
};

/// Records the response in `state`.
pub(in crate::controller) async fn send(
    ctx: &Ctx,
    state: &mut ClusterState,
    request: ClusterRequest,
) -> Result<(), Error> {
    let (first, responses) = (&state.groups[0], &mut state.responses);
    let leader = Leader::of(ctx, &state.object, first);
    match request {
        ClusterRequest::Shrink(groups) => {
            let fence = leader.fence.clone();
            responses.shrink = Some(
                leader
                    .post(requests::Shrink, Shrink { fence, groups })
                    .await,
            );
        }
        ClusterRequest::DeleteGroups => {
            let deleted = async {
                for group in state.removed.iter().rev() {
                    delete_objects(ctx, group).await?;
                }
                Ok(())
            };
            responses.deletion = Some(objection(deleted.await)?.map_or(Ok(()), Err));
        }
        ClusterRequest::InspectCanaries(names) => {
            responses.inspection = Some(inspect(&leader, &names).await);
        }
        ClusterRequest::StartCanaries(partitions) => {
            let source = first.observed.bundle.clone();
            let call = StartCanaries {
                fence: leader.fence.clone(),
                partitions,
                source: source.ok_or(Error::Incomplete("the bundle"))?,
                partial: (first.cluster.app.as_ref()).is_some_and(|app| app.allow_partial),
            };
            let start = async {
                app_expiry::check(&stage(ctx, &state.object, first)).await?;
                leader.post(requests::StartCanaries, call).await
            };
            responses.start = Some(start.await);
        }
        ClusterRequest::StopCanaries => {
            let stopped = leader.post(requests::StopCanaries, ()).await;
            responses.stop = Some(stopped.map(drop));
        }
        ClusterRequest::PredictGrowth => {
            let source = first.observed.bundle.clone().unwrap_or_default();
            let predicted = leader.post(requests::PredictGrowth, PredictGrowth { source });
            responses.growth = Some(predicted.await);
        }
        ClusterRequest::BackUp(name) => {
            let request = |group| back_up(ctx, group, name.clone());
            responses.backups = Some(join_all(state.groups.iter().map(request)).await);
        }
        ClusterRequest::MarkMoved(calls) => {
            let requests = (calls.iter())
                .map(|(index, call)| mark_moved(ctx, &state.object, &state.groups[*index], call));
            join_all(Vec::from_iter(requests)).await;
            responses.has_marked = true;
        }
        ClusterRequest::ListStores => {
            responses.stores = Some(observe::archives::of_standby(ctx, first).await);
        }
        ClusterRequest::Follow(promotion) => {
            let request = |group| restore::follow(ctx, group, promotion);
            responses.followers = Some(join_all(state.groups.iter().map(request)).await);
        }
    }
    Ok(())
}

/// A failure is only a warning.
async fn mark_moved(ctx: &Ctx, object: &FlowerCluster, group: &Group, call: &MarkMoved) {
    let leader = (group.view.as_ref())
        .and_then(|view| observe::reach(ctx, &group.cluster, &group.observed, view.leader_ordinal));
    let Some((admin, at)) = leader else { return };
    let Err(error) = requests::MarkMoved.send(&*admin, &at, call).await else {
        return;
    };
    let why = error.to_string();
    let note = match call.moved {
        Some(_) => format!(
            "cannot mark the archive that this cluster leaves, so do not promote a standby that still follows it: {why:.700}"
        ),
        None => format!(
            "cannot clear the mark of a move from the archive, so its standbys stay cut off: {why:.700}"
        ),
    };
    ctx.events
        .warning(object, Reason::MaintenanceFailed, &note)
        .await;
}

/// Asks for the canaries one by one if they cannot all be inspected.
async fn inspect(leader: &Leader, names: &[String]) -> Inspection {
    let (partitions, error) = match list(leader, names).await {
        Ok(list) => (list.partitions, None),
        Err(error) if names.len() == 1 => (Vec::new(), Some(error)),
        Err(error) => {
            let lists = join_all(names.chunks(1).map(|one| list(leader, one))).await;
            let found = lists.into_iter().flatten().flat_map(|list| list.partitions);
            (found.collect(), Some(error))
        }
    };
    Inspection { partitions, error }
}

async fn list(leader: &Leader, names: &[String]) -> Result<CanaryList, AdminError> {
    let partitions = names.to_vec();
    let call = InspectCanaries { partitions };
    leader.post(requests::InspectCanaries, call).await
}

async fn delete_objects(ctx: &Ctx, group: &Group) -> Result<(), Error> {
    let (cluster, observed) = (&group.cluster, &group.observed);
    let is_running = observed.statefulset.is_some() || !observed.pods.is_empty();
    // Stopping members need their Services to hand over and to archive their last entries.
    for ((kind, name), live) in &observed.live {
        if *kind == Kind::StatefulSet || !is_running {
            apply::delete(ctx, cluster, *kind, name, live).await?;
        }
    }
    if cluster.when_deleted == WhenDeleted::Retain {
        return apply::release_claims(ctx, cluster, observed)
            .await
            .map(drop);
    }
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(ctx.client.clone(), &cluster.namespace);
    for (ordinal, claim) in &observed.claims {
        if !is_running && !claim.terminating {
            let name = cluster.name.claim(cluster.group, *ordinal);
            let deleted = claims.delete(&name, &act::only(&claim.uid)).await;
            deleted.map_err(Error::kube("deleting", format!("claim {name}")))?;
        }
    }
    Ok(())
}

/// Starts or polls a group's snapshot. The error is a reason to wait.
pub(in crate::controller) async fn back_up(
    ctx: &Ctx,
    group: &Group,
    name: String,
) -> Result<Job, String> {
    let (admin, at) = group
        .view
        .as_ref()
        .filter(|view| view.formed)
        .and_then(|view| observe::reach(ctx, &group.cluster, &group.observed, view.leader_ordinal))
        .ok_or("waiting for a leader")?;
    let call = TakeBackup {
        name,
        verify: false,
    };
    requests::TakeBackup
        .send(&*admin, &at, &call)
        .await
        .map_err(|error| error.to_string())
}
