//! Estimates of the disk space that snapshots and new members need. Pure.

use flower_api::{
    limits::{self, GIB, MIB},
    report::Disk,
};

use super::Facts;
use crate::{
    controller::observe::observed::{Observed, retained_log_bytes},
    names::Ordinal,
};

/// File bytes per stored byte after installing a snapshot; measured at up to 2.8.
const SEEDED_RATIO: u64 = 3;

/// Size of a state file installed from a snapshot; `None` if no member reports.
fn seeded_bytes(facts: Facts<'_>) -> Option<u64> {
    let members = facts
        .observed
        .reports()
        .filter(|(_, report)| report.configuration.is_some());
    members
        .map(|(_, report)| report.disk_bytes()[0].min(SEEDED_RATIO * report.footprint.stored_bytes))
        .max()
}

/// Whether a new volume of this size holds the state, the log and twice the reserve.
pub(super) fn fits(facts: Facts<'_>, volume_bytes: u64) -> Option<bool> {
    let reserve = (volume_bytes / 20).clamp(64 * MIB, GIB);
    Some(
        seeded_bytes(facts)? + facts.cluster.snapshot_after_log_bytes + 2 * reserve <= volume_bytes,
    )
}

/// A node sends no snapshot with less than 1.5 times its reserve free.
pub(super) fn can_send(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    facts.observed.report(ordinal).is_some_and(|report| {
        report.disk.free_bytes + retained_log_bytes(report) >= report.disk.reserve_bytes / 2 * 3
    })
}

/// Whether a node has room for a second copy of the state, and for the writes meanwhile. If the
/// nodes do not report that size, only a known lack of room counts.
pub(super) fn can_receive(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let observed = facts.observed;
    let Some(file_bytes) = snapshot_file_bytes(observed) else {
        let needed = seeded_bytes(facts).unwrap_or(0);
        return facts
            .disk(ordinal)
            .is_none_or(|disk| disk.free_bytes >= needed + disk.reserve_bytes);
    };
    let disk = observed
        .disk(ordinal)
        .or_else(|| estimate_disk(observed, ordinal));
    disk.is_some_and(|disk| disk.free_bytes >= file_bytes + disk.reserve_bytes / 2 * 3)
}

/// The volume of a silent node, assuming that it uses as much of its claim as the fullest peer.
fn estimate_disk(observed: &Observed, ordinal: Ordinal) -> Option<Disk> {
    let size = |ordinal| observed.claims.get(&ordinal)?.capacity_bytes();
    let used_bytes = observed
        .disks()
        .filter_map(|(peer, disk)| Some(size(peer)?.saturating_sub(disk.free_bytes)))
        .max()?;
    let capacity_bytes = size(ordinal)?;
    Some(Disk {
        capacity_bytes,
        free_bytes: capacity_bytes.saturating_sub(used_bytes),
        reserve_bytes: limits::reserve(capacity_bytes),
    })
}

/// The file that a snapshot of the newest state becomes; `None` for nodes that do not report it.
fn snapshot_file_bytes(observed: &Observed) -> Option<u64> {
    let reports = observed.reports().map(|(_, report)| report);
    let newest = reports.max_by_key(|report| (report.quorum_lease, report.positions.applied))?;
    Some(newest.catch_up.as_ref()?.snapshot_file_bytes)
}

/// A node's space for a snapshot beside its state.
#[derive(Debug, Clone, Copy)]
pub(in crate::controller) struct SnapshotSpace {
    /// Including the reserve.
    pub needed_bytes: u64,
    /// Including what a snapshot in transit has taken.
    pub free_bytes: u64,
    pub is_receiving: bool,
}

impl SnapshotSpace {
    pub fn of(observed: &Observed, ordinal: Ordinal) -> Option<Self> {
        let report = observed.report(ordinal)?;
        let disk = observed.disk(ordinal)?;
        let estimate = snapshot_file_bytes(observed).map(|bytes| bytes + disk.reserve_bytes);
        let refusal = observed.snapshot_refusal(ordinal);
        let mut followers = observed.reports().flat_map(|(_, leader)| &leader.followers);
        let is_receiving = followers.any(|lag| {
            Some(lag.member) == report.identity.member
                && lag.image.is_some_and(|image| image.sent_bytes > 0)
        });
        let beside_state = disk.capacity_bytes.saturating_sub(report.disk_bytes()[0]);
        Some(Self {
            needed_bytes: estimate.max(refusal.map(|refusal| refusal.needed_bytes))?,
            free_bytes: match is_receiving {
                true => disk.free_bytes.max(beside_state),
                false => disk.free_bytes,
            },
            is_receiving,
        })
    }

    pub fn missing_bytes(self) -> u64 {
        self.needed_bytes.saturating_sub(self.free_bytes)
    }
}
