//! The nodes' partition list, with one entry per partition. Pure.

use std::collections::BTreeMap;

use flower_api::{
    ids::{GroupId, PartitionId},
    partitions::{PartitionState, Quota, TenantList, Usage},
};

/// An existing partition.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::controller) struct ListedPartition {
    /// The group that serves it, which during a move is the source.
    pub group: GroupId,
    pub moving: bool,
    /// It has an application.
    pub deployed: bool,
    pub quota: Quota,
    /// Absent if its group runs a release without quotas.
    pub usage: Option<Usage>,
}

/// The partial copy of a partition in the destination of its move.
#[derive(Debug)]
pub(in crate::controller) struct Incoming {
    pub partition: String,
    pub group: GroupId,
    pub copied_bytes: u64,
}

/// The partitions of one cluster at one moment.
#[derive(Debug, Default)]
pub(in crate::controller) struct Listing {
    /// By name, with `_`.
    pub partitions: BTreeMap<String, ListedPartition>,
    /// The groups whose partitions are missing.
    pub unavailable: Vec<GroupId>,
    pub incoming: Vec<Incoming>,
}

impl Listing {
    pub fn of(list: TenantList) -> Self {
        let mut partitions = BTreeMap::new();
        let mut incoming = Vec::new();
        for row in list.partitions {
            let moving = match row.partition.state {
                PartitionState::Active => false,
                PartitionState::Outgoing | PartitionState::Frozen => true,
                PartitionState::Incoming => {
                    incoming.push(Incoming {
                        partition: row.partition.name.0,
                        group: row.partition.group,
                        copied_bytes: row.usage.and_then(|one| one.stored_bytes).unwrap_or(0),
                    });
                    continue;
                }
                PartitionState::Removing => continue,
            };
            let found = ListedPartition {
                group: row.partition.group,
                moving,
                deployed: row.partition.deployment.is_some(),
                quota: row.quota.unwrap_or_default(),
                usage: row.usage,
            };
            // At the end of a move, both groups list the partition.
            let entry = partitions.entry(row.partition.name.0).or_insert(found);
            if moving {
                *entry = found;
            }
        }
        Self {
            partitions,
            unavailable: list.unavailable,
            incoming,
        }
    }

    /// Whether the cluster has an application.
    pub fn has_application(&self) -> bool {
        let root = self.partitions.get(PartitionId::ROOT);
        root.is_some_and(|root| root.deployed)
    }
}
