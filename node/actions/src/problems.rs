//! The errors of actions.

use flower_api::{
    errors,
    wire::{Problem, code},
};
use flower_engine::js::action::Failed;

/// Marks the error of an action that may have had effects, so that no client repeats it unasked.
pub(crate) fn started(mut problem: Box<Problem>) -> Box<Problem> {
    (problem.retryable, problem.outcome) = (false, flower_api::wire::Outcome::Unknown);
    problem
}

pub(crate) fn stopping() -> Box<Problem> {
    let detail = "the node stopped while the action was running; it may have had some effects";
    started(Box::new(
        errors::INTERNAL
            .titled("Action interrupted")
            .problem(detail),
    ))
}

pub(crate) fn timed_out(name: &str, limit_ms: u64, awaited: Option<String>) -> Box<Problem> {
    let awaited = awaited
        .map(|what| format!(" while it waited for {what}"))
        .unwrap_or_default();
    let detail = format!(
        "{name} exceeded its timeoutMs of {limit_ms}{awaited}; it may have had some effects"
    );
    started(Box::new(errors::ACTION_TIMEOUT.problem(detail)))
}

/// The failure of an action for a reason that only the logs may show.
pub(crate) fn broken(name: &str, why: String) -> Failed {
    let detail =
        format!("{name} failed; find this request id with `flower logs --failed` to see the error");
    let problem = Box::new(errors::INTERNAL.problem(detail));
    Failed {
        problem,
        thrown: Some(why),
    }
}

/// Rewords the errors of a worker, which assume a transaction and say that nothing was written.
pub(crate) fn interrupted(name: &str, limit_ms: u64, mut problem: Box<Problem>) -> Box<Problem> {
    let what = match &*problem.code {
        code::BUDGET => {
            problem.setting = Some("FLOWER_LIMIT_WALL_MS".into());
            format!("exceeded the time limit of {limit_ms} ms for computing without waiting")
        }
        code::TIMEOUT => "timed out while it waited for a thread".to_owned(),
        _ => return problem,
    };
    problem.detail =
        format!("{name} {what}; its earlier mutations and fetches, if any, have taken effect");
    problem
}
