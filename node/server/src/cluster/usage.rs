//! Collects the usage of a group's partitions, for the partition list.

use std::{collections::BTreeMap, time::Duration};

use flower_api::partitions::Usage;
use futures::future::join_all;
use serde::de::DeserializeOwned;

use super::{Coordinator, rpc::GroupRequest};
use crate::partition::write::route::{Origin, admin_address};

/// How long a silent member may delay a request that asks them all.
pub(super) const MEMBER_WAIT: Duration = Duration::from_secs(1);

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

impl Coordinator {
    pub(super) fn own_loads(&self) -> Loads {
        let all = self.group.workers.meters().activity().into_iter();
        all.map(|(name, one)| {
            let load = Load(
                one.calls_per_second as f32,
                one.cpu_cores as f32,
                one.watches,
            );
            (name, load)
        })
        .collect()
    }

    /// The admin addresses of the other members of this group.
    pub(super) fn other_members(&self) -> Vec<String> {
        let consensus = &self.group.consensus;
        let members = consensus
            .reporter()
            .summary()
            .configuration
            .map(|c| c.members);
        let above = self.group.settings.admin_above_peer;
        (members.iter().flatten())
            .filter(|(member, _)| **member != consensus.me().member)
            .filter_map(|(_, peer)| admin_address(peer, above))
            .collect()
    }

    /// The responses of those other members of this group that give one.
    pub(super) async fn ask_members<T: DeserializeOwned>(
        &self,
        request: &GroupRequest,
        origin: &Origin,
    ) -> Vec<T> {
        let others = self.other_members().into_iter();
        let origin = &Origin {
            deadline: origin.deadline.min(self.group.now() + MEMBER_WAIT),
            ..origin.clone()
        };
        let body = &self.encode(self.group.id(), request);
        let ask = |address: String| async move {
            let response = self.post(&address, body, origin).await?.ok()?;
            serde_json::from_value::<T>(response).ok()
        };
        let responses = join_all(others.map(ask).collect::<Vec<_>>()).await;
        responses.into_iter().flatten().collect()
    }

    /// The sums over the members of this group that respond.
    pub(super) async fn group_loads(&self, origin: &Origin) -> Loads {
        let responses = self
            .ask_members::<Loads>(&GroupRequest::OwnLoads, origin)
            .await;
        let mut loads = self.own_loads();
        for (name, load) in responses.into_iter().flatten() {
            let sum = loads.entry(name).or_default();
            *sum = Load(sum.0 + load.0, sum.1 + load.1, sum.2 + load.2);
        }
        loads
    }
}
