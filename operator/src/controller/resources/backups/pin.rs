//! `spec.keepFor` of a FlowerBackup. Group 0 pins the state at the time of the last group's
//! snapshot. The pin lives in the store, so it does not depend on the object.

use flower_api::{
    backup::{
        Phase,
        kept::{PinSnapshot, parse_period},
    },
    request::Request,
    requests,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::{
    context::Ctx,
    controller::{
        execute::restore::percent,
        observe::{self, groups::Group},
        status::backup::time,
    },
    crd::{
        backup::{BackupPhase, FlowerBackup, FlowerBackupSpec, FlowerBackupStatus},
        kept::PinStatus,
    },
};

fn unix_ms(time: &str) -> u64 {
    let time = time.parse::<Timestamp>().unwrap_or_default();
    time.as_millisecond().unsigned_abs()
}

/// Whether the spec asks for a longer pin than the status shows.
pub(super) fn is_wanted(spec: &FlowerBackupSpec, status: &FlowerBackupStatus) -> bool {
    let Some(period) = &spec.keep_for else {
        return false;
    };
    let pin = status.pin.as_ref();
    let pinned_ms =
        pin.and_then(|pin| unix_ms(pin.until.as_ref()?).checked_sub(unix_ms(&pin.time)));
    Some(parse_period(period).unwrap_or(u64::MAX)) > pinned_ms
}

/// Fixes the time of the state, once every group has its snapshot.
pub(super) fn begin(status: &mut FlowerBackupStatus) {
    let time = status.groups.iter().map(|one| one.time.clone()).max();
    status.pin.get_or_insert(PinStatus {
        time: time.unwrap_or_default(),
        until: None,
    });
    status.phase = BackupPhase::Running;
}

/// Starts or polls the pinning, updates the phase and returns the message.
pub(super) async fn advance(
    ctx: &Ctx,
    backup: &FlowerBackup,
    status: &mut FlowerBackupStatus,
    first: &Group,
) -> Option<String> {
    let period = backup.spec.keep_for.as_deref();
    let keep_ms = match period
        .filter(|_| is_wanted(&backup.spec, status))
        .map(parse_period)
    {
        Some(Ok(ms)) => ms,
        Some(Err(why)) => {
            status.phase = BackupPhase::Pending;
            return Some(format!("spec.keepFor is invalid: {why}"));
        }
        None => {
            status.phase = BackupPhase::Completed;
            return None;
        }
    };
    status.phase = BackupPhase::Running;
    let pin = status.pin.as_mut()?;
    let time_ms = unix_ms(&pin.time);
    let call = PinSnapshot {
        name: backup.name_any(),
        time_ms: Some(time_ms),
        keep_ms,
    };
    let view = first.view.as_ref().filter(|view| view.formed);
    let leader = view
        .and_then(|view| observe::reach(ctx, &first.cluster, &first.observed, view.leader_ordinal));
    let Some((admin, at)) = leader else {
        return Some("waiting for the leader of group 0 to pin the snapshots".to_owned());
    };
    let job = match requests::PinSnapshot.send(&*admin, &at, &call).await {
        Ok(job) => job,
        Err(why) => return Some(format!("waiting to pin the snapshots: {why}")),
    };
    match job.phase {
        Phase::Running => Some(format!("pinning the snapshots: {}%", percent(&job))),
        Phase::Completed => {
            pin.until = Some(time(time_ms + keep_ms));
            status.phase = BackupPhase::Completed;
            None
        }
        Phase::Failed => {
            status.phase = BackupPhase::Failed;
            Some(format!(
                "cannot pin the snapshots: {}",
                job.error.unwrap_or_default()
            ))
        }
    }
}
