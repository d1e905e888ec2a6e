//! This node's free space, for the decisions whether a mutation, a backfill or a copy of a partition
//! fits.

use std::{collections::BTreeSet, sync::Arc};

use flower_api::{MemberId, capacity::StorageFormat, partitions::Volume, report::Disk};

use super::retained::RetainedLog;
use crate::{
    local::LocalRaft,
    storage::space::{self, Hold, Measurement, Space},
};

/// The volume that holds the data directory.
pub struct LocalVolume {
    pub(crate) local: Arc<LocalRaft>,
    pub(crate) space: Space,
    pub(crate) retained: Arc<RetainedLog>,
    /// The size at which the log is purged.
    pub(crate) usual_log_bytes: u64,
}

impl LocalVolume {
    /// Free space of the volume, as of the last second.
    pub(crate) fn disk(&self) -> Disk {
        self.space.disk()
    }

    /// The volume's used bytes without the log, whose file grows and shrinks with each compaction.
    pub fn used_beside_log(&self) -> u64 {
        self.space.used_beside_log()
    }

    /// The disk space of the state's file and of the log's, as of the last second.
    pub fn file_bytes(&self) -> [u64; 2] {
        let latest = self.space.latest();
        [latest.state_bytes, latest.log_bytes]
    }

    /// The disk space limit for a long-lived view taken now.
    pub(crate) fn hold(&self) -> Hold {
        self.space.hold()
    }

    /// On a leader, the members whose lack of disk space blocks mutations: the leader itself, or a
    /// majority of the voters. Empty while there is enough space.
    pub fn members_out_of_space(&self) -> BTreeSet<MemberId> {
        let me = self.local.me.member;
        let mut low = self.local.links.low_on_space();
        if self.space.is_low() {
            low.insert(me);
        }
        // This runs for every mutation, so look up the voters only if a member is low on space.
        if low.is_empty() {
            return low;
        }
        let metrics = self.local.metrics();
        let voters = metrics.membership_config.voter_ids().map(MemberId);
        space::without_space(me, &voters.collect(), &low)
    }

    /// On a leader, the reason to abort a backfill for lack of disk space, if any. Measures the
    /// volume again, because a backfill can write a lot within a second.
    pub async fn backfill_shortage(&self) -> Option<String> {
        let disk = space::measure_disk(&self.local.env).await;
        let disk = disk.unwrap_or_else(|| self.disk());
        let mut full = self.members_out_of_space();
        if space::is_short(&disk) {
            full.insert(self.local.me.member);
        }
        let members: Vec<String> = full.iter().map(ToString::to_string).collect();
        (!full.is_empty()).then(|| {
            format!(
                "the volumes of members {} have too little free space for the backfill (the \
                 leader has {} MiB; a backfill stops below {} MiB to leave room for \
                 mutations). Enlarge the volumes, then deploy again",
                members.join(", "),
                disk.free_bytes >> 20,
                space::least_to_build(&disk) >> 20
            )
        })
    }

    /// The volume as of the last second.
    pub fn latest(&self) -> Volume {
        self.describe(self.space.latest())
    }

    /// The volume now, because a copy can write a lot within a second.
    pub async fn measure(&self) -> Volume {
        self.describe(self.space.refresh(&self.local.env).await)
    }

    fn describe(&self, measurement: Measurement) -> Volume {
        let Measurement {
            disk,
            log_bytes,
            state_bytes,
        } = measurement;
        let view = self.local.view();
        // The allocated bytes may be several checkpoints old.
        let allocated = self.local.state.stats().allocated_bytes;
        let in_use = allocated.map_or(state_bytes, |bytes| bytes.max(view.encoded_bytes() / 2 * 3));
        let max_log_bytes = Volume::max_log_file_bytes(self.usual_log_bytes);
        // An empty file is about to become dense, unless its group predates that format.
        let is_dense = view.storage_format() != Some(StorageFormat::Plain);
        Volume {
            disk,
            file_bytes: state_bytes + log_bytes,
            reusable_bytes: state_bytes.saturating_sub(in_use)
                + self.retained.bytes_in(&measurement),
            log_growth_bytes: max_log_bytes.saturating_sub(log_bytes),
            stored_bytes: view.committed_totals().stored_bytes(),
            encoded_bytes: is_dense.then(|| view.encoded_bytes()),
        }
    }
}
