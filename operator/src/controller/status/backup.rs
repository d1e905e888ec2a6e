//! The recoverable windows and the conditions `Archiving` and `BackupVerified`. Pure.

use flower_api::backup::{BackupStatus, MAX_WINDOWS};
use k8s_openapi::jiff::Timestamp;

use super::{Inputs, footprint::INTERVAL_SECONDS, keys};
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    controller::{
        build::mounts::{BACKUP_VARIABLE, sets},
        plan::hibernation,
    },
    crd::{
        FlowerClusterStatus,
        backup::{ArchiveStatus, RecoverableWindow, TimeRange},
    },
};

/// The reasons that a condition prefers when groups differ.
const FAILURES: [Reason; 3] = [
    Reason::ArchivingFailed,
    Reason::BackupKeyMissing,
    Reason::DrillFailed,
];

/// RFC 3339 with a fixed width, so that times can be compared as text.
pub(crate) fn time(unix_ms: u64) -> String {
    format!(
        "{:.3}",
        Timestamp::from_millisecond(unix_ms as i64).unwrap_or_default()
    )
}

pub(super) fn update(status: &mut FlowerClusterStatus, all: &[Inputs<'_>]) {
    let Inputs {
        cluster, plan, now, ..
    } = all[0];
    // A refused or paused spec says nothing about the settings that the pods run with.
    let has = |type_: Type| {
        status
            .conditions
            .iter()
            .any(|one| one.type_ == type_.as_str())
    };
    let (enabled, drills) = match &cluster.backup {
        _ if !plan.apply => (has(Type::Archiving), has(Type::BackupVerified)),
        Some(backup) => (true, backup.drill_schedule.is_some()),
        None => (false, false),
    };
    let due = status
        .backup
        .as_ref()
        .and_then(|window| window.recoverable_to.parse::<Timestamp>().ok())
        .is_none_or(|to| now.as_second() - to.as_second() >= INTERVAL_SECONDS);
    for (group, inputs) in status.groups.iter_mut().zip(all) {
        let old = group.backup.take().unwrap_or_default();
        let report = inputs
            .leader_report()
            .and_then(|report| report.backup.as_ref());
        group.backup = enabled.then(|| archive(old, report, due));
    }
    let archives: Vec<&ArchiveStatus> = status
        .groups
        .iter()
        .filter_map(|one| one.backup.as_ref())
        .collect();
    status.backup = window(&archives);
    let drills = drills || archives.iter().any(|one| one.last_drill_at.is_some());
    for (type_, shown) in [(Type::Archiving, enabled), (Type::BackupVerified, drills)] {
        let each = all
            .iter()
            .zip(&archives)
            .map(|(inputs, archive)| condition(type_, inputs, archive));
        let failed = |one: &DesiredCondition| FAILURES.contains(&one.reason);
        match each
            .min_by_key(|one| (one.status, !failed(one)))
            .filter(|_| shown)
        {
            Some(worst) => conditions::set(&mut status.conditions, worst, cluster.generation, now),
            None => conditions::unset(&mut status.conditions, type_),
        }
    }
}

/// The end of the window moves constantly, so on its own it is updated only when `due`.
fn archive(old: ArchiveStatus, report: Option<&BackupStatus>, due: bool) -> ArchiveStatus {
    let Some(report) = report else { return old };
    let encryption = keys::of_group(old.encryption.as_ref(), report);
    // A new leader knows nothing until it has read the store.
    let Some(window) = report.window else {
        return ArchiveStatus {
            error: report.error.clone().or(old.error),
            encryption,
            ..old
        };
    };
    let recoverable_from = Some(time(window.earliest_ms));
    let earlier = report
        .windows
        .split_last()
        .map_or(&[][..], |(_, earlier)| earlier);
    let earlier_windows = Vec::from_iter(earlier.iter().map(|window| TimeRange {
        from: time(window.earliest_ms),
        to: time(window.latest_ms),
    }));
    let mut new = ArchiveStatus {
        recoverable_from,
        earlier_windows,
        recoverable_to: old.recoverable_to.clone(),
        kept: old.kept.clone(),
        copy: old.copy.clone(),
        last_snapshot_at: report.last_snapshot.as_ref().map(|one| time(one.at_ms)),
        last_drill_at: report.last_drill.as_ref().map(|one| time(one.at_ms)),
        drill_error: report.last_drill.as_ref().and_then(|one| one.error.clone()),
        error: report.error.clone(),
        encryption,
    };
    if due || new != old {
        new.recoverable_to = Some(time(window.latest_ms));
    }
    new
}

/// A group's windows, oldest first.
fn windows(archive: &ArchiveStatus) -> Vec<TimeRange> {
    let latest = (archive.recoverable_from.clone()).zip(archive.recoverable_to.clone());
    let latest = latest.map(|(from, to)| TimeRange { from, to });
    let earlier = archive.earlier_windows.iter().cloned();
    earlier.chain(latest).collect()
}

/// The intersection of the groups' windows.
fn window(archives: &[&ArchiveStatus]) -> Option<RecoverableWindow> {
    let intersect = |ours: Vec<TimeRange>, theirs: Vec<TimeRange>| {
        let pairs = ours
            .iter()
            .flat_map(|one| theirs.iter().map(move |other| (one, other)));
        let overlaps = pairs.map(|(one, other)| TimeRange {
            from: one.from.clone().max(other.from.clone()),
            to: one.to.clone().min(other.to.clone()),
        });
        overlaps.filter(|range| range.from <= range.to).collect()
    };
    let mut all = archives.iter().map(|one| windows(one)).reduce(intersect)?;
    all.drain(..all.len().saturating_sub(MAX_WINDOWS));
    let latest = all.pop()?;
    Some(RecoverableWindow {
        recoverable_from: latest.from,
        recoverable_to: latest.to,
        earlier_windows: all,
        encryption: keys::of_cluster(archives),
    })
}

/// A note for each gap between a group's windows that `old` does not show.
pub(crate) fn new_gaps(old: &FlowerClusterStatus, new: &FlowerClusterStatus) -> Vec<String> {
    let mut notes = Vec::new();
    for group in &new.groups {
        let before = old.groups.iter().find(|one| one.group == group.group);
        let before = before.and_then(|one| one.backup.as_ref());
        let known = before.map_or(&[][..], |archive| &archive.earlier_windows);
        for pair in group
            .backup
            .as_ref()
            .map(windows)
            .unwrap_or_default()
            .windows(2)
        {
            let (start, end) = (&pair[0].to, &pair[1].from);
            if known.iter().all(|window| window.to != *start) {
                notes.push(format!(
                    "group {} cannot be restored to a time between {start} and {end}, because its archive lacks that part of the log",
                    group.group
                ));
            }
        }
    }
    notes
}

fn is_copying_files(inputs: &Inputs<'_>) -> bool {
    let backup = inputs.leader_report().and_then(|one| one.backup.as_ref());
    backup.is_some_and(|backup| backup.copying_files)
}

fn condition(type_: Type, inputs: &Inputs<'_>, archive: &ArchiveStatus) -> DesiredCondition {
    let (reason, message) = if type_ == Type::Archiving {
        match (&archive.error, &archive.last_snapshot_at) {
            _ if hibernation::is_active(inputs.cluster, inputs.observed) => {
                (Reason::Hibernated, "the cluster is hibernated")
            }
            (Some(error), _) if archive.encryption.as_ref().is_some_and(|one| one.blocked) => {
                (Reason::BackupKeyMissing, error.as_str())
            }
            (Some(error), _) => (Reason::ArchivingFailed, error.as_str()),
            (None, None)
                if !(inputs.observed.pod_specs()).all(|pod| sets(pod, BACKUP_VARIABLE)) =>
            {
                (
                    Reason::WaitingForSnapshot,
                    "the pods have yet to restart with spec.backup",
                )
            }
            (None, None) => (
                Reason::WaitingForSnapshot,
                "the first snapshot is not complete yet",
            ),
            _ if inputs.view.is_none() => (Reason::NoLeader, "archiving needs a leader"),
            _ if is_copying_files(inputs) => (
                Reason::CopyingFiles,
                "the first copy of the uploaded files is not complete yet",
            ),
            (None, Some(_)) => (Reason::Archived, "snapshots and the log are being archived"),
        }
    } else {
        match (&archive.drill_error, &archive.last_drill_at) {
            (Some(error), _) => (Reason::DrillFailed, error.as_str()),
            (None, None) => (Reason::WaitingForDrill, "no restore drill has finished yet"),
            (None, Some(_)) => (Reason::DrillPassed, "the latest restore drill passed"),
        }
    };
    let status = matches!(reason, Reason::Archived | Reason::DrillPassed);
    DesiredCondition {
        type_,
        status,
        reason,
        message: if status {
            message.to_owned()
        } else {
            inputs.cluster.qualify(message)
        },
    }
}
