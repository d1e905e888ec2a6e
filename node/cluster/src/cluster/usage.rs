//! Collects the usage of a group's partitions, for the partition list.

use std::collections::BTreeMap;

use flower_api::partitions::Usage;
use flower_group::partition::write::route::Origin;

use super::{Coordinator, requests::OWN_LOADS};

/// The load of each partition that has been active lately, by name.
pub(super) type Loads = BTreeMap<String, Load>;

/// Calls per second, CPU cores and watches. An array in JSON, to keep 20,000 of them small.
#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Load(f32, f32, u64);

impl Load {
    pub fn add_to(self, usage: &mut Usage) {
        let round = |value: f32, scale: f64| (f64::from(value) * scale).round() / scale;
        usage.calls_per_second = round(self.0, 1e3);
        usage.cpu_cores = round(self.1, 1e6);
        usage.watches = self.2;
    }
}

pub(super) fn own_loads(cluster: &Coordinator) -> Loads {
    let all = cluster.group.workers.meters().activity().into_iter();
    all.map(|(name, activity)| {
        let load = Load(
            activity.calls_per_second as f32,
            activity.cpu_cores as f32,
            activity.watches,
        );
        (name, load)
    })
    .collect()
}

/// The sums over the members of this group that respond.
pub(super) async fn group_loads(cluster: &Coordinator, origin: &Origin) -> Loads {
    let responses = cluster.ask_members(&OWN_LOADS.of(()), origin).await;
    let mut loads = own_loads(cluster);
    for (name, load) in responses.into_iter().flatten() {
        let sum = loads.entry(name).or_default();
        *sum = Load(sum.0 + load.0, sum.1 + load.1, sum.2 + load.2);
    }
    loads
}
