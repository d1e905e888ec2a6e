//! Decides when `spec.rebalancing` moves a partition, and which ones may move. Losing this state
//! only starts a new cooldown. Pure.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use flower_api::ids::{GroupId, PartitionId};
use k8s_openapi::jiff::Timestamp;
use tokio::time::Instant;

use super::{declared::Declared, listing::Listing, space::Space};
use crate::controller::status::footprint::short;

mod choice;
pub(super) mod window;

pub(super) use choice::MOST_VOLUME_SHARE;
use choice::{Bounds, Choice, DISK, Item};

/// How long a partition stays after a move or an attempt, so that none follows a daily cycle of
/// load, and one that cannot be moved does not block the others.
const STAY: Duration = Duration::from_secs(24 * 3_600);

/// A move that the operator has chosen.
pub(super) struct Rebalance {
    pub partition: String,
    pub to: GroupId,
    /// The move and its reason, for the event.
    pub note: String,
}

/// The rebalancing state of one cluster.
pub(super) struct Rebalancer {
    /// Moving average of each partition's CPU cores.
    loads: HashMap<String, f64>,
    sampled: Instant,
    /// The last time that a partition was moving or a measurement was incomplete.
    disturbed: Instant,
    moved: HashMap<String, Instant>,
}

impl Rebalancer {
    pub fn new(now: Instant) -> Self {
        Self {
            loads: HashMap::new(),
            sampled: now,
            disturbed: now,
            moved: HashMap::new(),
        }
    }

    /// Starts a new cooldown.
    pub fn disturb(&mut self, now: Instant) {
        self.disturbed = now;
    }

    /// Takes a measurement, and returns whether a move is due if the volumes have room for it.
    pub fn is_due(
        &mut self,
        declared: &Declared,
        listing: &Listing,
        now: Instant,
        time: Timestamp,
    ) -> bool {
        let cluster = declared.cluster.as_ref();
        let Some((cluster, spec)) = cluster.and_then(|one| Some((one, one.rebalancing.as_ref()?)))
        else {
            return false;
        };
        let cooldown = Duration::from_secs(spec.cooldown_seconds.into());
        self.sample(listing, cooldown, now);
        if !listing.unavailable.is_empty() || listing.partitions.values().any(|one| one.moving) {
            self.disturb(now);
        }
        let mut window = spec.window.iter();
        let allowed = cluster.ready
            && !cluster.is_shrinking()
            && cluster.accepts_changes()
            && now - self.disturbed >= cooldown
            && window.all(|window| window::is_open(window, time));
        self.moved.retain(|_, at| now - *at < STAY);
        allowed && self.choose(declared, listing, &Space::default()).is_some()
    }

    /// The best move that fits. Its partition then stays where it is for a while.
    pub fn next(
        &mut self,
        declared: &Declared,
        listing: &Listing,
        space: &Space,
        now: Instant,
    ) -> Option<Rebalance> {
        let step = self.choose(declared, listing, space)?;
        self.moved.insert(step.partition.clone(), now);
        Some(step)
    }

    fn choose(&self, declared: &Declared, listing: &Listing, space: &Space) -> Option<Rebalance> {
        let cluster = declared.cluster.as_ref()?;
        let spec = cluster.rebalancing.as_ref()?;
        let bounds = Bounds {
            groups: cluster.registered as usize,
            volume_bytes: cluster.volume_bytes? as f64,
            threshold: f64::from(spec.threshold_percent) / 100.0,
        };
        let items = self.items(declared, listing, bounds.groups)?;
        let sizes = Vec::from_iter(listing.partitions.values().map(|one| space.size_of(one)));
        let has_space = |group: usize, item: usize| {
            space.shortage(GroupId(group as u32), sizes[item]).is_none()
        };
        let choice = choice::choose(&items, bounds, &has_space)?;
        let partition = listing.partitions.keys().nth(choice.item)?.clone();
        Some(Rebalance {
            note: explain(&partition, &items[choice.item], &choice),
            to: GroupId(choice.to as u32),
            partition,
        })
    }

    fn sample(&mut self, listing: &Listing, span: Duration, now: Instant) {
        let weight = 1.0 - (-(now - self.sampled).div_duration_f64(span)).exp();
        self.sampled = now;
        for (name, found) in &listing.partitions {
            let cores = found.usage.map_or(0.0, |usage| usage.cpu_cores);
            let average = self.loads.entry(name.clone()).or_insert(cores);
            *average += weight * (cores - *average);
        }
        self.loads
            .retain(|name, _| listing.partitions.contains_key(name));
    }

    /// The partitions in the order of the list; `None` while a size or a group is unknown.
    fn items(&self, declared: &Declared, listing: &Listing, groups: usize) -> Option<Vec<Item>> {
        let tenants = declared.tenants.values();
        let fixed: HashSet<&str> = tenants
            .filter(|tenant| tenant.spec.group.is_some() || tenant.deleting)
            .map(|tenant| tenant.partition())
            .chain([PartitionId::ROOT])
            .collect();
        let items = listing.partitions.iter().map(|(name, found)| {
            Some(Item {
                group: Some(found.group.0 as usize).filter(|group| *group < groups)?,
                usage: [found.usage?.stored_bytes? as f64, *self.loads.get(name)?],
                movable: !fixed.contains(name.as_str()) && !self.moved.contains_key(name),
            })
        });
        items.collect()
    }
}

fn explain(partition: &str, item: &Item, choice: &Choice) -> String {
    let amounts = [item.usage[choice.resource], choice.used, choice.average];
    let (verb, [own, used, average]) = if choice.resource == DISK {
        ("stores", amounts.map(|bytes| short(bytes as i64)))
    } else {
        ("uses", amounts.map(|cores| format!("{cores:.2} CPU cores")))
    };
    let (from, to) = (item.group, choice.to);
    format!(
        "moving partition '{partition}' ({own}) to group {to}, because group {from} {verb} {used} and the average is {average}"
    )
}
