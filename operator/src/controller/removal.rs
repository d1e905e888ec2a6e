//! Removes the groups beyond the wanted number. The FlowerPartition controller moves their
//! partitions away; this module closes them first, unregisters them, and deletes their objects.

use flower_api::{
    ids::GroupId,
    partitions::{Shrink, Shrunk, path},
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Api;

use super::{
    act, apply,
    build::Kind,
    converge::objection,
    groups::Group,
    leader::{Leader, is_unsupported},
    observe::{self, observed::Observed},
    pass::{Mode, Next},
    plan::{Hold, removal},
    status,
    validate::ValidatedCluster,
};
use crate::{
    conditions::Reason,
    context::Ctx,
    crd::{FlowerCluster, WhenDeleted},
    error::Error,
};

pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    groups: &mut [Group],
    mode: Mode,
) -> Result<Next, Error> {
    let registered = groups[0]
        .observed
        .topology
        .registered
        .as_ref()
        .map(Vec::len);
    if let Some(count) = registered.filter(|count| *count > groups.len()) {
        // The status has been lost or is outdated.
        return adopt(ctx, object, count).await;
    }
    let wanted = object.wanted_groups();
    let formed = removal::to_register(groups, wanted);
    for group in groups.iter_mut() {
        group.observed.topology.formed = formed;
    }
    let is_surplus = groups.len() > wanted as usize;
    if !is_surplus {
        status::update(ctx, object, |status| status.scaling.blocked = None).await?;
    }
    if groups.iter().any(Group::is_frozen) {
        return Ok(Next::Go(None));
    }
    let scaling = object.status.clone().unwrap_or_default().scaling;
    let deletes = !scaling.removed_groups.is_empty();
    if !deletes && !removal::needs_request(groups, wanted) {
        return Ok(Next::Go(
            is_surplus.then(|| removal::draining(groups, wanted, scaling.blocked)),
        ));
    }
    if mode == Mode::Check {
        return Ok(Next::Again);
    }
    let Some(leader) = Leader::of(ctx, object, &groups[0]).filter(|_| registered.is_some()) else {
        return Ok(waiting("waiting for group 0 to have a leader"));
    };
    if deletes {
        return delete_groups(ctx, object, &groups[0].cluster, &scaling.removed_groups).await;
    }
    shrink(ctx, object, groups, &leader).await
}

/// Closes, opens and unregisters groups, and records those whose objects can be deleted.
async fn shrink(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    groups: &[Group],
    leader: &Leader,
) -> Result<Next, Error> {
    let wanted = object.wanted_groups();
    let registered = groups[0]
        .observed
        .topology
        .registered
        .as_ref()
        .map(Vec::len);
    let restored = groups[0].observed.status.restored_groups.unsigned_abs();
    let call = Shrink {
        fence: leader.fence.clone(),
        groups: wanted,
    };
    let shrunk: Shrunk = match leader.post(path::SHRINK, call).await {
        Ok(shrunk) => shrunk,
        // Groups that were added by mistake can go, even under a release that cannot unregister any.
        Err(error)
            if is_unsupported(&error)
                && registered <= Some(wanted as usize)
                && restored <= wanted =>
        {
            Shrunk {
                groups: wanted,
                waiting: None,
            }
        }
        Err(error) if is_unsupported(&error) => {
            let message = "the running version cannot remove groups; upgrade spec.image, or raise spec.groups again";
            return Ok(Next::Go(Some(Hold::new(Reason::UpgradeRequired, message))));
        }
        Err(error) => return Ok(waiting(&error.to_string())),
    };
    let remaining = match removal::remaining(groups, wanted.max(shrunk.groups)) {
        Ok(remaining) if remaining < groups.len() => remaining,
        Ok(_) => return Ok(shrunk.waiting.map_or(Next::Go(None), |why| waiting(&why))),
        Err(why) => return Ok(waiting(&why)),
    };
    status::update(ctx, object, |status| {
        let removed = status.groups.drain(remaining..).map(|one| one.group);
        status.scaling.removed_groups = removed.collect();
        status.restored_groups = status.restored_groups.min(remaining as i32);
    })
    .await?;
    Ok(Next::Again)
}

fn waiting(why: &str) -> Next {
    let message = format!("changing the number of groups: {why}");
    Next::Go(Some(Hold::new(Reason::RemovingGroups, message)))
}

/// Makes the status list `count` groups, so that all of them are managed.
async fn adopt(ctx: &Ctx, object: &mut FlowerCluster, count: usize) -> Result<Next, Error> {
    status::update(ctx, object, |status| {
        status
            .scaling
            .removed_groups
            .retain(|group| group.0 as usize >= count);
        for group in (0..count as u32).map(GroupId) {
            status.group_mut(group);
        }
    })
    .await?;
    Ok(Next::Again)
}

/// Deletes the objects of groups that group 0's leader has just reported as unregistered.
async fn delete_groups(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    first: &ValidatedCluster,
    removed: &[GroupId],
) -> Result<Next, Error> {
    let mut unfinished = None;
    for group in removed.iter().copied().rev() {
        let cluster = ValidatedCluster {
            group,
            groups: group.0 + 1,
            app: None,
            ..first.clone()
        };
        let status = object.status.clone().unwrap_or_default();
        let observed = observe::observe(ctx, &cluster, status).await?;
        if removal::holds_partitions(&observed) {
            return adopt(ctx, object, cluster.groups as usize).await;
        }
        match delete_objects(ctx, &cluster, &observed).await {
            Ok(true) => {}
            Ok(false) => unfinished = Some(group),
            // A refusal must not keep the other groups from being repaired.
            refused => return objection(refused).map(Next::Go),
        }
    }
    if let Some(group) = unfinished {
        return Ok(waiting(&format!(
            "the pods of group {group} are being deleted"
        )));
    }
    status::update(ctx, object, |status| status.scaling.removed_groups.clear()).await?;
    let claims = match first.when_deleted {
        WhenDeleted::Retain => "kept",
        WhenDeleted::Delete => "deleted",
    };
    for group in removed {
        let note = format!("removed the empty group {group}; its claims were {claims}");
        ctx.events.normal(object, Reason::GroupRemoved, &note).await;
    }
    Ok(Next::Again)
}

/// Returns whether nothing is left to delete.
async fn delete_objects(
    ctx: &Ctx,
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Result<bool, Error> {
    let is_running = observed.statefulset.is_some() || !observed.pods.is_empty();
    // Stopping members need their Services to hand over and to archive their last entries.
    for ((kind, name), live) in &observed.live {
        if *kind == Kind::StatefulSet || !is_running {
            apply::delete(ctx, cluster, *kind, name, live).await?;
        }
    }
    if cluster.when_deleted == WhenDeleted::Retain {
        apply::release_claims(ctx, cluster, observed).await?;
        return Ok(!is_running && observed.live.is_empty());
    }
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(ctx.client.clone(), &cluster.namespace);
    for (ordinal, claim) in observed
        .claims
        .iter()
        .filter(|(_, one)| !is_running && !one.terminating)
    {
        let name = cluster.name.claim(cluster.group, *ordinal);
        let deleted = claims.delete(&name, &act::only(&claim.uid)).await;
        deleted.map_err(Error::kube("deleting", format!("claim {name}")))?;
    }
    Ok(!is_running && observed.live.is_empty() && observed.claims.is_empty())
}
