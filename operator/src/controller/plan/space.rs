//! Estimates of the disk space that snapshots and new members need. Pure.

use flower_api::limits::{GIB, MIB};

use super::Facts;
use crate::names::Ordinal;

/// File bytes per stored byte after installing a snapshot; measured at up to 2.8.
const SEEDED_RATIO: u64 = 3;

/// Size of a state file installed from a snapshot; `None` if no member reports.
fn seeded_bytes(facts: Facts<'_>) -> Option<u64> {
    let members = facts
        .observed
        .reports()
        .filter(|(_, report)| report.configuration.is_some());
    members
        .map(|(_, report)| &report.footprint)
        .map(|used| used.state_file_bytes.min(SEEDED_RATIO * used.stored_bytes))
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
    facts
        .observed
        .report(ordinal)
        .is_some_and(|report| report.disk.free_bytes >= report.disk.reserve_bytes / 2 * 3)
}

/// False if the node is known to lack room for a second copy of the state.
pub(super) fn can_receive(facts: Facts<'_>, ordinal: Ordinal) -> bool {
    let needed = seeded_bytes(facts).unwrap_or(0);
    facts
        .disk(ordinal)
        .is_none_or(|disk| disk.free_bytes >= needed + disk.reserve_bytes)
}
