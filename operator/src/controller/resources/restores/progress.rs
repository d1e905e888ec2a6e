//! The next request for a FlowerRestore, and the meaning of its response. Pure.

use std::sync::Arc;

use flower_api::{
    admin::AdminError,
    partitions::{PartitionRestore, RestorePhase, code},
    wire,
};
use kube::ResourceExt;

use crate::{
    conditions::{self, Reason, Type, kstatus::Progress},
    controller::observe::is_unsupported,
    crd::restore::{FlowerRestore, FlowerRestoreSpec, FlowerRestoreStatus, RestoreStage},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RestoreRequest {
    Restore,
    Undo,
    Discard,
    Cancel,
}

fn has_run(status: &FlowerRestoreStatus) -> bool {
    !matches!(
        status.phase,
        RestoreStage::Pending | RestoreStage::Preparing
    )
}

/// Whether a restore that has not run is being deleted, and only a finalizer still holds it.
pub(super) fn is_withdrawn(restore: &FlowerRestore) -> bool {
    restore.metadata.deletion_timestamp.is_some() && !restore.status.as_ref().is_some_and(has_run)
}

fn is_sibling(one: &FlowerRestore, other: &FlowerRestore) -> bool {
    one.metadata.namespace == other.metadata.namespace
        && one.metadata.name != other.metadata.name
        && one.spec.cluster_name == other.spec.cluster_name
        && one.spec.partition_name == other.spec.partition_name
}

/// The restores of one partition run in the order of their creation, then of their names.
pub(super) fn wait_for_turn(
    restore: &FlowerRestore,
    all: &[Arc<FlowerRestore>],
) -> Option<Progress> {
    let order = |one: &FlowerRestore| (one.creation_timestamp(), one.name_any());
    let is_open = |one: &FlowerRestore| {
        one.status.as_ref().is_none_or(|status| {
            status.observed_generation != one.metadata.generation || !has_ended(status)
        })
    };
    let earlier = all.iter().find(|other| {
        is_sibling(restore, other)
            && is_open(other)
            && !is_withdrawn(other)
            && order(other) < order(restore)
    })?;
    Some(running(format!(
        "waiting for FlowerRestore {} of the same partition",
        earlier.name_any()
    )))
}

/// Whether `other` still offers the undo that it lost when `restore` ran.
pub(super) fn supersedes(restore: &FlowerRestore, other: &FlowerRestore) -> bool {
    let offers_undo = |status: &FlowerRestoreStatus| status.undoable && has_ended(status);
    is_sibling(restore, other) && !other.spec.undo && other.status.as_ref().is_some_and(offers_undo)
}

/// Whether a repetition of the request may succeed.
pub(super) fn is_transient(error: &AdminError) -> bool {
    match error {
        _ if is_unsupported(error) => false,
        AdminError::Refused(problem) => {
            problem.retryable || problem.outcome == wire::Outcome::Unknown
        }
        _ => true,
    }
}

pub(super) fn has_ended(status: &FlowerRestoreStatus) -> bool {
    !conditions::is_true(&status.conditions, Type::Reconciling)
}

pub(super) fn request(
    spec: &FlowerRestoreSpec,
    status: &FlowerRestoreStatus,
) -> Option<RestoreRequest> {
    match status.phase {
        RestoreStage::Failed | RestoreStage::Undone | RestoreStage::Cancelled => None,
        _ if spec.undo && !has_run(status) => Some(RestoreRequest::Cancel),
        _ if spec.undo => Some(RestoreRequest::Undo),
        RestoreStage::Completed => {
            (spec.discard_undo && status.undoable).then_some(RestoreRequest::Discard)
        }
        _ => Some(RestoreRequest::Restore),
    }
}

/// The message once nothing is left to do.
pub(super) fn result(status: &FlowerRestoreStatus) -> &'static str {
    match status.phase {
        RestoreStage::Completed if status.undoable => {
            "the partition was restored; set spec.undo to return to the replaced data"
        }
        RestoreStage::Completed => "the partition was restored, and the replaced data is gone",
        RestoreStage::Cancelled => "the restore was cancelled before it ran",
        _ => "the restore was undone",
    }
}

pub(super) fn of_phase(spec: &FlowerRestoreSpec, status: &FlowerRestoreStatus) -> Progress {
    match status.phase {
        RestoreStage::Failed => Progress::Stalled(
            Reason::RestoreFailed,
            status.message.clone().unwrap_or_default(),
        ),
        _ if request(spec, status).is_none() => Progress::Done,
        RestoreStage::Completed if !spec.undo => running("deleting the replaced data"),
        _ => running(
            "the partition is paused while its data is exchanged, and then switches to the cluster's application",
        ),
    }
}

fn running(message: impl Into<String>) -> Progress {
    Progress::Reconciling(Reason::Restoring, message.into())
}

/// Only a failed restore changes the phase. After a failed undo, the partition stays restored.
pub(super) fn fail(
    request: RestoreRequest,
    status: &mut FlowerRestoreStatus,
    why: &str,
) -> Progress {
    if request != RestoreRequest::Restore {
        return Progress::Stalled(Reason::UndoFailed, why.to_owned());
    }
    status.phase = RestoreStage::Failed;
    Progress::Stalled(Reason::RestoreFailed, why.to_owned())
}

pub(super) fn record(
    spec: &FlowerRestoreSpec,
    request: RestoreRequest,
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
        RestorePhase::Cancelled if !spec.undo => {
            let why = "a FlowerRestore with this name and time has failed or was cancelled, so this one does not run; to try again, use another name";
            return fail(request, status, why);
        }
        RestorePhase::Cancelled => RestoreStage::Cancelled,
        RestorePhase::Swapping => RestoreStage::Swapping,
        RestorePhase::Completed => RestoreStage::Completed,
        RestorePhase::Undoing => RestoreStage::Undoing,
        RestorePhase::Undone => RestoreStage::Undone,
    };
    of_phase(spec, status)
}

fn refused(
    spec: &FlowerRestoreSpec,
    request: RestoreRequest,
    error: &AdminError,
    status: &mut FlowerRestoreStatus,
) -> Progress {
    match (error.code(), request) {
        (Some(wire::code::UNKNOWN_PARTITION), RestoreRequest::Cancel) => {
            status.phase = RestoreStage::Cancelled
        }
        (Some(code::UNKNOWN_RESTORE | wire::code::UNKNOWN_PARTITION), RestoreRequest::Discard) => {
            status.undoable = false
        }
        (Some(wire::code::UNKNOWN_PARTITION), RestoreRequest::Restore) if !has_run(status) => {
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
