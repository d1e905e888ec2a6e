//! The next request for a FlowerRestore, and the meaning of its response. Pure.

use flower_api::{
    admin::AdminError,
    partitions::{PartitionRestore, RestorePhase, code},
    wire,
};

use crate::{
    conditions::{self, Reason, Type, kstatus::Progress},
    controller::leader::is_unsupported,
    crd::restore::{FlowerRestoreSpec, FlowerRestoreStatus, RestoreStage},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Restore,
    Undo,
    Discard,
}

pub(super) fn has_ended(status: &FlowerRestoreStatus) -> bool {
    !conditions::is_true(&status.conditions, Type::Reconciling)
}

pub(super) fn request(spec: &FlowerRestoreSpec, status: &FlowerRestoreStatus) -> Option<Request> {
    match status.phase {
        RestoreStage::Failed | RestoreStage::Undone => None,
        _ if spec.undo => Some(Request::Undo),
        RestoreStage::Completed => {
            (spec.discard_undo && status.undoable).then_some(Request::Discard)
        }
        _ => Some(Request::Restore),
    }
}

/// The message once nothing is left to do.
pub(super) fn result(status: &FlowerRestoreStatus) -> &'static str {
    match status.phase {
        RestoreStage::Completed if status.undoable => {
            "the partition was restored; set spec.undo to return to the replaced data"
        }
        RestoreStage::Completed => "the partition was restored, and the replaced data is gone",
        _ => "the restore was undone, or cancelled before it ran",
    }
}

pub(super) fn of_phase(spec: &FlowerRestoreSpec, status: &FlowerRestoreStatus) -> Progress {
    match status.phase {
        RestoreStage::Failed => Progress::Stalled(
            Reason::RestoreFailed,
            status.message.clone().unwrap_or_default(),
        ),
        _ if request(spec, status).is_none() => Progress::Done,
        RestoreStage::Completed => running("deleting the replaced data"),
        _ => running("the partition is paused while its data is exchanged"),
    }
}

fn running(message: impl Into<String>) -> Progress {
    Progress::Reconciling(Reason::Restoring, message.into())
}

/// Only a failed restore changes the phase. After a failed undo, the partition stays restored.
pub(super) fn fail(request: Request, status: &mut FlowerRestoreStatus, why: &str) -> Progress {
    if request != Request::Restore {
        return Progress::Stalled(Reason::UndoFailed, why.to_owned());
    }
    status.phase = RestoreStage::Failed;
    Progress::Stalled(Reason::RestoreFailed, why.to_owned())
}

pub(super) fn record(
    spec: &FlowerRestoreSpec,
    request: Request,
    response: Result<PartitionRestore, AdminError>,
    status: &mut FlowerRestoreStatus,
) -> Progress {
    let state = match response {
        Ok(state) => state,
        Err(error) => return refused(spec, request, &error, status),
    };
    status.undoable = state.undoable;
    if !state.warnings.is_empty() {
        status.warnings = state.warnings;
    }
    status.phase = match state.phase {
        RestorePhase::Preparing => {
            status.phase = RestoreStage::Preparing;
            let percent = (state.done_bytes * 100 / state.total_bytes.max(1)).min(99);
            return running(format!("reading the backup: {}%", percent - percent % 5));
        }
        RestorePhase::Failed => return fail(request, status, &state.error.unwrap_or_default()),
        RestorePhase::Swapping => RestoreStage::Swapping,
        RestorePhase::Completed => RestoreStage::Completed,
        RestorePhase::Undoing => RestoreStage::Undoing,
        RestorePhase::Undone => RestoreStage::Undone,
    };
    of_phase(spec, status)
}

fn refused(
    spec: &FlowerRestoreSpec,
    request: Request,
    error: &AdminError,
    status: &mut FlowerRestoreStatus,
) -> Progress {
    let has_run = !matches!(
        status.phase,
        RestoreStage::Pending | RestoreStage::Preparing
    );
    match (error.code(), request) {
        _ if is_unsupported(error) => {
            let why = "the running version cannot restore a partition; upgrade spec.image, and create this FlowerRestore again";
            return fail(request, status, why);
        }
        (Some(code::UNKNOWN_RESTORE | wire::code::UNKNOWN_PARTITION), Request::Discard) => {
            status.undoable = false
        }
        (Some(code::UNKNOWN_RESTORE | wire::code::UNKNOWN_PARTITION), Request::Undo)
            if !has_run =>
        {
            status.phase = RestoreStage::Undone
        }
        (Some(wire::code::UNKNOWN_PARTITION), Request::Restore) if !has_run => {
            let message = format!(
                "partition '{}' does not exist; correct the name, or create it empty to restore a deleted one",
                spec.partition_name
            );
            return Progress::Reconciling(Reason::PartitionMissing, message);
        }
        (Some(flower_api::backup::DISABLED), _) => {
            return fail(
                request,
                status,
                "the cluster has no backups; set its spec.backup",
            );
        }
        (
            Some(
                code::UNKNOWN_RESTORE
                | code::CONFLICT
                | wire::code::UNKNOWN_PARTITION
                | wire::code::MALFORMED,
            ),
            _,
        ) => {
            return fail(request, status, &error.to_string());
        }
        // The request may have taken effect, so only a repetition can tell.
        _ => return running(format!("{error}; retrying")),
    }
    of_phase(spec, status)
}
