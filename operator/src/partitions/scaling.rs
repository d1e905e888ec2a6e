//! Carries out group autoscaling, and empties the groups that are being removed. The FlowerCluster
//! controller creates and deletes the groups themselves.

use std::time::Duration;

use flower_api::partitions::code;
use tokio::time::Instant;

use super::{
    act::Actor,
    autoscale::Decision,
    declared::{Cluster, Declared},
    drain,
    listing::Listing,
    objects::Objects,
};
use crate::{conditions::Reason, error::Error};

/// How long one reconciliation keeps starting moves from the same list.
const DRAIN_ROUND: Duration = Duration::from_secs(10);

/// Records a decision in the status, unless the live object has another number of groups by now.
pub(super) async fn apply(
    objects: &Objects,
    cluster: &Cluster,
    decision: Decision,
) -> Result<(), Error> {
    let Decision { groups, why } = decision;
    if objects
        .update_scaling(cluster, |scaling| {
            (scaling.groups, scaling.blocked) = (Some(groups), None)
        })
        .await?
    {
        let note = format!(
            "changing the number of groups from {} to {groups}, because {why}",
            cluster.groups
        );
        tracing::info!("{note}");
        let subject = objects.subject(cluster);
        objects
            .ctx
            .events
            .normal(&subject, Reason::Autoscaled, &note)
            .await;
    }
    Ok(())
}

/// Moves partitions out of the surplus groups, one at a time. Returns whether any has moved.
pub(super) async fn drain(
    actor: Actor<'_>,
    declared: &Declared,
    listing: &Listing,
) -> Result<bool, Error> {
    let cluster = actor.cluster;
    let Some(plan) = drain::plan(declared, listing, cluster.groups) else {
        return Ok(false);
    };
    // Sizes in the reason keep changing, and each write of the status starts a reconciliation.
    let words = |text: &String| text.replace(|one: char| one.is_ascii_digit() || one == '.', "");
    let blocked = plan.as_ref().err();
    if blocked.map(words) != cluster.blocked.as_ref().map(words) {
        let update = actor
            .objects
            .update_scaling(cluster, |scaling| scaling.blocked = blocked.cloned());
        update.await?;
    }
    if listing.partitions.values().any(|found| found.moving) {
        return Ok(false);
    }
    let (started, mut moved) = (Instant::now(), false);
    for step in plan.unwrap_or_default() {
        let result = actor.shift(Reason::Moving, &step).await;
        moved |= result.is_ok();
        if started.elapsed() >= DRAIN_ROUND
            || result.is_err_and(|error| error.code() == Some(code::MOVING))
        {
            break;
        }
    }
    Ok(moved)
}
