//! How a polled request has ended. Its response has the status 200 even if the work has failed.

use crate::{
    backup::{Job, Phase, standby::FollowerStatus},
    files::Outcome,
    partitions::{RestorePhase, RestoreReport, Shrunk},
};

/// The state of polled work.
#[derive(Clone, Copy)]
pub enum Ending {
    /// It has succeeded.
    Ok,
    /// The client has to ask again.
    Running,
    /// It has ended with an error.
    Failed,
}

/// That of a backup or a restore of a group.
pub fn of_job(job: &Job) -> Ending {
    match job.phase {
        Phase::Running => Ending::Running,
        Phase::Completed => Ending::Ok,
        Phase::Failed => Ending::Failed,
    }
}

/// That of a partition's restore.
pub fn of_restore(report: &RestoreReport) -> Ending {
    match report.restore.phase {
        RestorePhase::Preparing | RestorePhase::Swapping | RestorePhase::Undoing => Ending::Running,
        RestorePhase::Completed | RestorePhase::Undone => Ending::Ok,
        RestorePhase::Failed | RestorePhase::Cancelled => Ending::Failed,
    }
}

/// That of the cancellation of a partition's restore.
pub fn of_cancellation(report: &RestoreReport) -> Ending {
    match report.restore.phase {
        RestorePhase::Cancelled => Ending::Ok,
        _ => Ending::Failed,
    }
}

/// That of a check or a sweep of the file store.
pub fn of_files(outcome: &Outcome) -> Ending {
    match outcome.done {
        false => Ending::Running,
        true if outcome.missing == 0 && outcome.errors.is_empty() => Ending::Ok,
        true => Ending::Failed,
    }
}

/// Following goes on until a promotion has found the point at which to stop.
pub fn of_follower(status: &FollowerStatus) -> Ending {
    match (&status.error, &status.cut) {
        (Some(_), _) => Ending::Failed,
        (None, Some(_)) => Ending::Ok,
        (None, None) => Ending::Running,
    }
}

/// That of the removal of groups.
pub fn of_shrink(shrunk: &Shrunk) -> Ending {
    match shrunk.waiting {
        Some(_) => Ending::Running,
        None => Ending::Ok,
    }
}
