//! When the snapshots of a completed FlowerBackup can no longer be restored. Pure.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;

use crate::{
    amount::duration_ms,
    crd::{FlowerCluster, backup::FlowerBackupStatus},
};

/// The longest time between two looks, since the retention can be lowered.
const MAX_PAUSE: Duration = Duration::from_hours(1);

/// How long the backup is certain to last, from a minute to an hour; `None` once it has expired.
/// Nothing expires the archive of a cluster that is gone or takes no more backups.
pub(super) fn lasts(
    status: &FlowerBackupStatus,
    cluster: Option<&FlowerCluster>,
    now: Timestamp,
) -> Option<Duration> {
    let known = cluster.and_then(|one| one.status.as_ref().zip(one.spec.backup.as_ref()));
    let Some((known, backup)) = known.filter(|(known, _)| known.cluster_id == status.cluster_id)
    else {
        return Some(MAX_PAUSE);
    };
    let unix_ms = |time: &String| time.parse().map_or(0, Timestamp::as_millisecond);
    let taken_ms = status
        .groups
        .iter()
        .map(|one| unix_ms(&one.time))
        .min()
        .unwrap_or(0);
    let pinned_ms = status.pin.as_ref().and_then(|pin| pin.until.as_ref());
    let retained_ms = taken_ms + duration_ms(&backup.retention).unwrap_or(0) as i64;
    let left_ms = pinned_ms.map_or(0, unix_ms).max(retained_ms) - now.as_millisecond();
    let has_left_window = status.groups.iter().any(|snapshot| {
        let archive = known
            .group(snapshot.group)
            .and_then(|one| one.backup.as_ref());
        let start = archive.and_then(|archive| {
            let oldest = archive.earlier_windows.first().map(|window| &window.from);
            oldest.or(archive.recoverable_from.as_ref())
        });
        start.is_some_and(|start| unix_ms(start) > unix_ms(&snapshot.time))
    });
    let left = Duration::from_millis(left_ms.max(0).unsigned_abs());
    (left_ms > 0 || !has_left_window).then(|| left.clamp(Duration::from_mins(1), MAX_PAUSE))
}
