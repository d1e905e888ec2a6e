//! Decides when `spec.autoscaling.groups` adds or removes a group. Losing this state only restarts
//! the waiting times. Pure.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use tokio::time::Instant;

use super::{declared::Declared, drain, listing::Listing, rebalance::window, space::Space};
use crate::{controller::status::footprint::short, crd::autoscaling::GroupScaling};

/// A group is removed only if the others would be this far below their targets, so that it is not
/// needed again soon.
const SCALE_DOWN_SHARE: f64 = 0.7;

/// A new number of groups.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decision {
    pub groups: u32,
    /// The reason, for the event.
    pub why: String,
}

impl Decision {
    /// Whether the groups that stay can take the partitions of the others.
    pub fn can_drain(&self, declared: &Declared, listing: &Listing, space: &Space) -> bool {
        drain::plan(declared, listing, space, self.groups).is_some_and(|plan| plan.is_ok())
    }
}

/// The number of groups that the measurements have suggested, and since when.
#[derive(Default)]
pub(super) struct Autoscaler(Option<(u32, Instant)>);

impl Autoscaler {
    /// Takes a measurement. `listing` is absent while the cluster does not respond.
    pub fn next(
        &mut self,
        declared: &Declared,
        listing: Option<&Listing>,
        now: Instant,
        time: Timestamp,
    ) -> Option<Decision> {
        let suggested = self.0.take();
        let cluster = declared
            .cluster
            .as_ref()
            .filter(|one| one.accepts_changes())?;
        let (policy, current) = (cluster.autoscaling.as_ref()?, cluster.groups);
        // A cluster that is being restored must first get the groups of its source.
        if !cluster.running || (!cluster.ready && cluster.chosen_groups.is_none()) {
            return None;
        }
        if !(policy.min..=policy.max).contains(&current) {
            return Some(Decision {
                groups: current.max(policy.min).min(policy.max),
                why: "it is outside the bounds of spec.autoscaling.groups".to_owned(),
            });
        }
        if let Some(why) = cluster
            .blocked
            .as_ref()
            .filter(|_| cluster.is_shrinking() && current < policy.max)
        {
            return Some(Decision {
                groups: current + 1,
                why: format!("the removal is blocked: {why}"),
            });
        }
        let listing =
            listing.filter(|one| one.unavailable.is_empty() && cluster.registered == current)?;
        let decision = suggest(policy, listing, cluster.volume_bytes?, current)?;
        let since = suggested
            .filter(|(groups, _)| *groups == decision.groups)
            .map_or(now, |(_, since)| since);
        self.0 = Some((decision.groups, since));
        let grows = decision.groups > current;
        let wait = if grows {
            policy.scale_up_seconds
        } else {
            policy.scale_down_seconds
        };
        let mut windows = cluster.rebalancing.iter().flat_map(|spec| &spec.window);
        let is_due = cluster.ready && now - since >= Duration::from_secs(wait.into());
        let can_drain = || decision.can_drain(declared, listing, &Space::default());
        (is_due && (grows || (windows.all(|one| window::is_open(one, time)) && can_drain())))
            .then_some(decision)
    }
}

/// One group more or fewer, if the usage calls for it.
fn suggest(
    policy: &GroupScaling,
    listing: &Listing,
    volume: u64,
    current: u32,
) -> Option<Decision> {
    let targets = [
        volume as f64 * f64::from(policy.target_volume_percent) / 100.0,
        f64::from(policy.target_cpu_percent) / 100.0,
    ];
    // A partition cannot be split, so none needs more than one group.
    let (mut totals, mut needs) = ([0.0; 2], [0.0_f64; 2]);
    for found in listing.partitions.values() {
        let usage = [found.usage?.stored_bytes? as f64, found.usage?.cpu_cores];
        for at in 0..2 {
            totals[at] += usage[at];
            needs[at] += (usage[at] / targets[at]).min(1.0);
        }
    }
    let [bytes, most_bytes] = [totals[0], targets[0]].map(|bytes| short(bytes as i64));
    let stores = format!("store {bytes} (target: {most_bytes} per group)");
    let uses = format!(
        "use {:.2} CPU cores (target: {:.2} per group)",
        totals[1], targets[1]
    );
    let need = needs[0].max(needs[1]);
    let (groups, why) = if need > f64::from(current) {
        (
            current + 1,
            if needs[0] >= needs[1] { stores } else { uses },
        )
    } else if need < SCALE_DOWN_SHARE * f64::from(current - 1) {
        (current - 1, format!("only {stores} and {uses}"))
    } else {
        return None;
    };
    let why = format!("the partitions {why}");
    (policy.min..=policy.max)
        .contains(&groups)
        .then_some(Decision { groups, why })
}
