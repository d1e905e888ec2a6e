//! Waiting for long work, which may outlast a restart of the node or an election.

use std::time::{Duration, Instant};

use flower_api::{
    admin::AdminError,
    wire::{Outcome, Problem, code},
};

use crate::{Failure, print};

/// How long a node or a group may fail to respond.
const OUTAGE_LIMIT: Duration = Duration::from_secs(120);
/// The least time between the attempts during an outage.
const OUTAGE_PAUSE: Duration = Duration::from_millis(250);

/// Whether a restart, an election or a move could explain an error. A load balancer's own error page
/// is garbled.
pub(crate) fn is_transient(error: &AdminError) -> bool {
    !matches!(error, AdminError::Refused(problem) if !may_pass(problem))
}

/// Like [`is_transient`], for a refusal.
pub(crate) fn may_pass(problem: &Problem) -> bool {
    ![code::BUDGET, code::SUPERSEDED].contains(&&*problem.code)
        && (problem.retryable || problem.outcome == Outcome::Unknown)
}

/// Repeats an idempotent request for as long as `limit`, or `reach` while the node is unreachable.
pub(crate) async fn retrying<T, F: Future<Output = Result<T, AdminError>>>(
    reach: Duration,
    limit: Duration,
    request: impl Fn() -> F,
) -> Result<T, AdminError> {
    let start = Instant::now();
    loop {
        let result = request().await;
        let limit = match &result {
            Err(AdminError::Refused(problem)) if may_pass(problem) => limit,
            Err(error) if is_transient(error) => reach,
            _ => return result,
        };
        if start.elapsed() + OUTAGE_PAUSE >= limit {
            return result;
        }
        tokio::time::sleep(OUTAGE_PAUSE).await;
    }
}

/// Pauses, and then repeats a request that has already succeeded once, until it does so again.
pub(crate) async fn again<T, E: Into<Failure>>(
    pause: Duration,
    request: impl AsyncFn() -> Result<T, E>,
) -> Result<T, Failure> {
    tokio::time::sleep(pause).await;
    let mut failing_since = None;
    loop {
        let failure = match request().await.map_err(Into::into) {
            Err(failure) if failure.is_transient => failure,
            result => return result,
        };
        match failing_since {
            Some(since) if Instant::now() >= since + OUTAGE_LIMIT => return Err(failure),
            Some(_) => {}
            None => {
                failing_since = Some(Instant::now());
                let message = failure.into_message();
                let why = message.lines().next().unwrap_or_default();
                print::error_line(format_args!("retrying: {why}"));
            }
        }
        tokio::time::sleep(pause.max(OUTAGE_PAUSE)).await;
    }
}
