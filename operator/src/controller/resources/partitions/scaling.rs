//! Carries out group autoscaling, and empties the groups that are being removed. The FlowerCluster
//! controller creates and deletes the groups themselves.

use std::time::Duration;

use flower_api::partitions::code;
use tokio::time::Instant;

use super::{
    act::Actor,
    autoscale::Decision,
    client::lack_of_space,
    declared::{Cluster, Declared},
    drain,
    objects::Objects,
    space::Space,
};
use crate::{conditions::Reason, error::Error};

/// How long one reconciliation keeps starting moves from the same list.
const DRAIN_ROUND: Duration = Duration::from_secs(10);
/// The pause after a move for which the nodes found no room.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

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

/// Empties the surplus groups.
#[derive(Default)]
pub(super) struct Drain {
    /// Why the nodes found no room for the last move, and when.
    refusal: Option<(String, Instant)>,
}

impl Drain {
    /// Moves partitions one at a time. Returns whether any has moved.
    pub async fn step(&mut self, actor: Actor<'_>, declared: &Declared) -> Result<bool, Error> {
        let (cluster, listing) = (actor.cluster, actor.listing);
        let is_moving = listing.partitions.values().any(|found| found.moving);
        // A partial copy would count twice.
        let space = match is_moving {
            true => Space::default(),
            false => actor.space().await?,
        };
        let Some(plan) = drain::plan(declared, listing, &space, cluster.groups) else {
            return Ok(false);
        };
        self.refusal
            .take_if(|_| plan.as_ref().is_ok_and(Vec::is_empty));
        let refusal = self.refusal.as_ref();
        let blocked = plan.as_ref().err().or(refusal.map(|(why, _)| why));
        // Sizes in the reason keep changing, and each write of the status starts a reconciliation.
        let words =
            |text: &String| text.replace(|one: char| one.is_ascii_digit() || one == '.', "");
        if blocked.map(words) != cluster.blocked.as_ref().map(words) {
            let update = actor
                .objects
                .update_scaling(cluster, |scaling| scaling.blocked = blocked.cloned());
            update.await?;
        }
        if is_moving || refusal.is_some_and(|(_, at)| at.elapsed() < REFUSAL_PAUSE) {
            return Ok(false);
        }
        let (started, mut moved) = (Instant::now(), false);
        for step in plan.unwrap_or_default() {
            let result = actor.shift(Reason::Moving, &step).await;
            moved |= result.is_ok();
            let error = result.err();
            let refusal = error.as_ref().and_then(lack_of_space);
            self.refusal = refusal.map(|why| (why.to_owned(), Instant::now()));
            if started.elapsed() >= DRAIN_ROUND
                || self.refusal.is_some()
                || error.is_some_and(|error| error.code() == Some(code::MOVING))
            {
                break;
            }
        }
        Ok(moved)
    }
}
