//! Kept snapshots, the second store, and the conditions `SnapshotsKept` and `BackupCopied`. Pure.

use flower_api::backup::{self, kept::KeptStatus};

use super::{Inputs, backup::time};
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    crd::{
        FlowerClusterStatus,
        kept::{CopyStatus, KeptSnapshots},
    },
};

/// The lag from which the copy counts as behind.
const MAX_LAG_SECONDS: u64 = 300;

pub(super) fn update(status: &mut FlowerClusterStatus, all: &[Inputs<'_>]) {
    let Inputs {
        cluster, plan, now, ..
    } = all[0];
    // A refused or paused spec says nothing about the settings that the pods run with.
    let had = |type_: Type| (status.conditions.iter()).any(|one| one.type_ == type_.as_str());
    let (keeps, copies) = match &cluster.backup {
        _ if !plan.apply => (had(Type::SnapshotsKept), had(Type::BackupCopied)),
        Some(backup) => (backup.keep.is_some(), backup.copy.is_some()),
        None => (false, false),
    };
    let (mut kept, mut copied) = (None, Vec::new());
    for (group, inputs) in status.groups.iter_mut().zip(all) {
        let Some(archive) = &mut group.backup else {
            continue;
        };
        // A new leader knows nothing until it has read the store, so the last values stay.
        let report = inputs.leader_report().and_then(|one| one.backup.as_ref());
        let new = report.and_then(|one| kept_snapshots(one.kept.as_ref()?, archive.kept.as_ref()));
        archive.kept = (new.or(archive.kept.take())).filter(|one| keeps || one.count > 0);
        kept = kept.or(archive.kept.clone());
        let new = report.and_then(|one| copy(one.copy.as_ref()?, archive.copy.as_ref()));
        archive.copy = new.or(archive.copy.take()).filter(|_| copies);
        let (reason, message) = copy_reason(archive.copy.as_ref());
        copied.push(match reason {
            Reason::Copied => (reason, message),
            _ => (reason, inputs.cluster.qualify(&message)),
        });
    }
    let rank =
        |(reason, _): &(Reason, String)| (*reason == Reason::Copied, *reason != Reason::CopyFailed);
    let copied = copied.into_iter().min_by_key(rank).filter(|_| copies);
    let kept = (keeps || kept.is_some()).then(|| keep_reason(kept));
    for (type_, finding) in [(Type::SnapshotsKept, kept), (Type::BackupCopied, copied)] {
        let Some((reason, message)) = finding else {
            conditions::unset(&mut status.conditions, type_);
            continue;
        };
        let wanted = DesiredCondition {
            type_,
            status: matches!(reason, Reason::Kept | Reason::Copied),
            reason,
            message,
        };
        conditions::set(&mut status.conditions, wanted, cluster.generation, now);
    }
}

fn kept_snapshots(report: &KeptStatus, old: Option<&KeptSnapshots>) -> Option<KeptSnapshots> {
    let error = report.error.clone();
    match report.snapshots {
        Some(count) => Some(KeptSnapshots {
            count,
            oldest: report.oldest_ms.map(time),
            newest: report.newest_ms.map(time),
            error,
        }),
        None => error.is_some().then(|| KeptSnapshots {
            error,
            ..old.cloned().unwrap_or_default()
        }),
    }
}

fn copy(report: &backup::CopyStatus, old: Option<&CopyStatus>) -> Option<CopyStatus> {
    let is_known = report.copied_to_ms.is_some() && report.pending_snapshots.is_some();
    // Every change of the status triggers a reconciliation.
    let lag_seconds = report.lag_ms / 60_000 * 60;
    let is_worth_reporting = is_known || report.error.is_some() || lag_seconds > 0 || old.is_none();
    is_worth_reporting.then(|| CopyStatus {
        lag_seconds,
        pending_snapshots: report.pending_snapshots.unwrap_or(0),
        restorable: report.copied_to_ms.is_some(),
        error: report.error.clone(),
    })
}

fn keep_reason(kept: Option<KeptSnapshots>) -> (Reason, String) {
    match kept {
        None => (
            Reason::KeepPending,
            "group 0 has not reported its kept snapshots yet".into(),
        ),
        Some(KeptSnapshots {
            error: Some(why), ..
        }) => (Reason::KeepFailed, why),
        Some(KeptSnapshots {
            oldest: Some(oldest),
            count,
            ..
        }) => (
            Reason::Kept,
            format!("kept snapshots: {count}, since {oldest}"),
        ),
        Some(_) => (
            Reason::Kept,
            "the first snapshot is kept at midnight UTC".into(),
        ),
    }
}

fn copy_reason(copy: Option<&CopyStatus>) -> (Reason, String) {
    match copy {
        Some(CopyStatus {
            error: Some(why), ..
        }) => (Reason::CopyFailed, why.clone()),
        Some(copy) if copy.restorable && copy.lag_seconds < MAX_LAG_SECONDS => (
            Reason::Copied,
            "the second store receives the archive".into(),
        ),
        Some(copy) if copy.restorable => {
            let minutes = copy.lag_seconds / 60;
            (
                Reason::CopyBehind,
                format!("the second store is {minutes} minutes behind"),
            )
        }
        _ => (
            Reason::CopyBehind,
            "the second store has no complete snapshot yet".into(),
        ),
    }
}
