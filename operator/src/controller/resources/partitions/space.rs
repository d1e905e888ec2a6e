//! Whether moves fit on the volumes of their destinations. The nodes check each move themselves,
//! but the operator must know before it chooses one. Pure.

use std::collections::BTreeMap;

use flower_api::{
    ids::GroupId,
    partitions::{CopySize, Volume},
    report::Report,
};

use super::listing::{ListedPartition, Listing};
use crate::controller::observe::observed::retained_log_bytes;

/// The volumes of the members that responded. By default none is known, and every move fits.
#[derive(Default)]
pub(in crate::controller) struct Space {
    /// With the names of their pods.
    volumes: BTreeMap<GroupId, Vec<(String, Volume)>>,
    /// The bytes that the moves under way have yet to copy into each group.
    incoming: BTreeMap<GroupId, CopySize>,
}

impl Space {
    pub fn new(reports: &[Report], listing: &Listing) -> Self {
        let mut space = Self::default();
        for report in reports {
            let members = space.volumes.entry(report.identity.group).or_default();
            let mut volume = Volume::of(report);
            if let retained @ 1.. = retained_log_bytes(report) {
                volume.disk.free_bytes = report.disk.free_bytes + retained;
            }
            members.push((report.identity.name.clone(), volume));
        }
        for copy in &listing.incoming {
            if let Some(found) = listing.partitions.get(&copy.partition) {
                let rest = space.rest_of(found, copy.copied_bytes);
                let sum = space.incoming.entry(copy.group).or_default();
                *sum = *sum + rest;
            }
        }
        space
    }

    /// The size of a copy of a partition, without its receipts.
    pub fn size_of(&self, found: &ListedPartition) -> CopySize {
        self.rest_of(found, 0)
    }

    fn rest_of(&self, found: &ListedPartition, copied_bytes: u64) -> CopySize {
        let usage = found.usage.unwrap_or_default();
        let bytes = usage.stored_bytes.unwrap_or(0).saturating_sub(copied_bytes);
        let source = self.volumes.get(&found.group).and_then(|all| all.first());
        let source = source.map(|(_, volume)| *volume).unwrap_or_default();
        source.size_of(bytes) + CopySize::plain(usage.undo_bytes)
    }

    /// Why a group has no room for copies of this size, if so.
    pub fn shortage(&self, group: GroupId, size: CopySize) -> Option<String> {
        let size = size + self.incoming.get(&group).copied().unwrap_or_default();
        self.volumes.get(&group)?.iter().find_map(|(pod, volume)| {
            let why = volume.shortage(volume.expected_use(size))?;
            Some(format!("pod {pod} {why}"))
        })
    }
}
