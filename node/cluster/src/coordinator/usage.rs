//! Collects the usage of a group's partitions, for the partition list.

use flower_runtime::net::peers::Origin;

use crate::{
    coordinator::Coordinator,
    protocol::{
        messages::{Load, Loads},
        requests::OWN_LOADS,
    },
};

pub(crate) fn own_loads(cluster: &Coordinator) -> Loads {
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
pub(crate) async fn group_loads(cluster: &Coordinator, origin: &Origin) -> Loads {
    let responses = cluster.ask_members(&OWN_LOADS.of(()), origin).await;
    let mut loads = own_loads(cluster);
    for (name, load) in responses.into_iter().flatten() {
        let sum = loads.entry(name).or_default();
        *sum = Load(sum.0 + load.0, sum.1 + load.1, sum.2 + load.2);
    }
    loads
}
