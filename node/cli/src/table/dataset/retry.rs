//! Repeats the reads that a move, a restore or a failover has interrupted.

use std::time::{Duration, Instant};

use flower_api::{admin::AdminError, wire::code};
use indicatif::ProgressBar;

use crate::{Failure, poll};

const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A failed attempt.
pub(in crate::table) enum Setback {
    /// The node runs another export. That may be one of our own, after a move, and take any time.
    Busy,
    Transient(Failure),
    Permanent(Failure),
}

impl From<AdminError> for Setback {
    fn from(error: AdminError) -> Self {
        match &error {
            AdminError::Refused(problem) if problem.code == code::OVERLOADED => Self::Busy,
            _ if poll::is_transient(&error) => Self::Transient(error.into()),
            _ => Self::Permanent(error.into()),
        }
    }
}

/// Starts new attempts for `timeout` after the first failure, not counting waits for a busy node.
pub(in crate::table) async fn retrying<T>(
    timeout: Duration,
    bar: &ProgressBar,
    attempt: impl AsyncFn() -> Result<T, Setback>,
) -> Result<T, Failure> {
    let mut failing_since: Option<Instant> = None;
    let mut pause = MIN_PAUSE;
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(Setback::Permanent(failure)) => return Err(failure),
            Err(Setback::Busy) => {
                failing_since = failing_since.map(|since| since + pause);
                bar.set_message("waiting for another export");
            }
            Err(Setback::Transient(failure)) => {
                if failing_since.get_or_insert_with(Instant::now).elapsed() >= timeout {
                    return Err(failure);
                }
                bar.set_message("retrying");
            }
        }
        tokio::time::sleep(pause).await;
        pause = MAX_PAUSE.min(pause * 2);
    }
}
