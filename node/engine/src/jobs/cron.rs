//! Cron schedules. The next run is kept in a metadata record and not in a row, so that a new
//! cluster with a schedule still counts as empty for an import.

use bytes::Bytes;
use flower_api::{
    jobs::{Declaration, Job},
    schedule::{BadSchedule, Fields, Schedule},
};
use serde_json::json;

use crate::ViewError;

pub(super) fn decode(record: Option<Bytes>) -> Result<Option<Job>, ViewError> {
    let job = record
        .map(|bytes| serde_json::from_slice(&bytes))
        .transpose();
    job.map_err(|why| ViewError(format!("a cron record is corrupt: {why}")))
}

/// Whether the previous run used all its attempts.
pub(super) fn has_failed(run: &Job) -> bool {
    run.error.is_some() && run.attempts == 0
}

pub(super) fn run_at(due_at: Option<u64>, now_ms: u64) -> Job {
    Job {
        payload: Some(json!({ "scheduledAt": due_at })),
        created_at: now_ms,
        due_at,
        ..Job::default()
    }
}

/// The first occurrence after `after_ms`.
pub(super) fn next(declaration: &Declaration, after_ms: u64) -> Result<u64, String> {
    let expression = declaration.schedule.as_deref().unwrap_or_default();
    let no_date = || format!("the schedule '{expression}' matches no date");
    let schedule = Schedule::parse(expression, Fields::FiveOrSix).map_err(|why| match why {
        BadSchedule::NoDate => no_date(),
        BadSchedule::Invalid(why) => format!(
            "invalid schedule '{expression:.256}' ({why}); expected \
             '[second] minute hour day month weekday', as in '0 3 * * *'"
        ),
    })?;
    let zone = declaration.time_zone.as_deref().unwrap_or("UTC");
    let schedule = schedule.in_zone(zone).ok_or_else(|| {
        format!("unknown time zone '{zone:.64}'; use an IANA name such as 'Europe/Paris'")
    })?;
    schedule.next(after_ms).ok_or_else(no_date)
}
