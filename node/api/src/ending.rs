//! How a polled request has ended. Its response has the status 200 even if the work has failed.

use crate::{
    backup::{Job, Phase, standby::FollowerStatus},
    files::Outcome,
    partitions::{RestorePhase, RestoreReport, Shrunk},
};

#[derive(Clone, Copy)]
pub enum Ending {
    Ok,
    Running,
    Failed,
}

pub fn of_job(job: &Job) -> Ending {
    match job.phase {
        Phase::Running => Ending::Running,
        Phase::Completed => Ending::Ok,
        Phase::Failed => Ending::Failed,
    }
}

pub fn of_restore(report: &RestoreReport) -> Ending {
    match report.restore.phase {
        RestorePhase::Preparing | RestorePhase::Swapping | RestorePhase::Undoing => Ending::Running,
        RestorePhase::Completed | RestorePhase::Undone => Ending::Ok,
        RestorePhase::Failed | RestorePhase::Cancelled => Ending::Failed,
    }
}

pub fn of_cancellation(report: &RestoreReport) -> Ending {
    match report.restore.phase {
        RestorePhase::Cancelled => Ending::Ok,
        _ => Ending::Failed,
    }
}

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

pub fn of_shrink(shrunk: &Shrunk) -> Ending {
    match shrunk.waiting {
        Some(_) => Ending::Running,
        None => Ending::Ok,
    }
}
