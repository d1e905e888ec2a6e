//! Errors of calls that a worker could not start or finish.

use flower_api::{errors, wire::Problem};
use flower_engine::ViewError;
use flower_runtime::{env::Tasks, net::problem::damaged};

use super::LOAD_FACTOR;

pub(super) fn over_budget(wall_ms: u64) -> Problem {
    errors::BUDGET
        .problem(format!(
            "the function exceeded the time limit of {wall_ms} ms; nothing was written"
        ))
        .setting("FLOWER_LIMIT_WALL_MS")
}

pub(super) fn page_too_slow(wall_ms: u64) -> Problem {
    errors::BUDGET
        .problem(format!(
            "a batch over stored data exceeded the time limit of {wall_ms} ms; nothing was \
             written"
        ))
        .setting("FLOWER_LIMIT_WALL_MS")
}

pub(super) fn load_too_slow(wall_ms: u64) -> Problem {
    errors::BAD_BUNDLE
        .problem(format!(
            "loading the bundle took longer than {wall_ms} ms ({LOAD_FACTOR} times the call \
             limit); the active application is unchanged. Do less work at the top level of the \
             module"
        ))
        .setting("FLOWER_LIMIT_WALL_MS")
}

/// The error for a call that never started because loading timed out.
pub(super) fn not_loaded(wall_ms: u64) -> Problem {
    errors::BUDGET
        .problem(format!(
            "loading the bundle took longer than {wall_ms} ms ({LOAD_FACTOR} times the call \
             limit); nothing was written"
        ))
        .setting("FLOWER_LIMIT_WALL_MS")
}

/// No worker became available before the call's deadline.
pub(crate) fn no_worker() -> Problem {
    errors::TIMEOUT
        .problem(
            "timed out waiting for a JavaScript worker; nothing was applied. Retry, or configure \
         more workers",
        )
        .retryable()
        .setting("FLOWER_WORKERS")
}

/// The call's deadline passed while it waited for the disk.
pub(super) fn disk_too_slow() -> Problem {
    let detail = "timed out waiting for the disk or a CPU; nothing was applied. Retry, read fewer \
                  rows, or give the node more memory, a faster volume or more CPU";
    errors::TIMEOUT.problem(detail).retryable()
}

pub(super) fn overloaded(queue: usize) -> Problem {
    errors::OVERLOADED
        .problem(format!(
            "{queue} calls are already waiting for a worker; retry shortly"
        ))
        .retryable()
        .setting("FLOWER_LIMIT_QUEUE")
}

pub(super) fn internal(detail: impl Into<String>) -> Problem {
    errors::INTERNAL.problem(detail)
}

pub(super) fn panicked() -> Problem {
    internal("internal error during evaluation; see the node's log")
}

pub(super) fn stopping() -> Problem {
    let detail = "this node is shutting down; use another node";
    errors::NOT_READY.problem(detail).retryable()
}

pub(super) fn share_used(queued: usize) -> Problem {
    let detail = format!(
        "this partition or user has used its share of the query queue ({queued} queries are \
         waiting); retry shortly"
    );
    let problem = errors::OVERLOADED.problem(detail);
    problem.retryable().setting("FLOWER_LIMIT_QUEUE")
}

/// The error for a call while no application is deployed.
pub fn no_application() -> Problem {
    errors::NO_APPLICATION
        .problem(
            "no application is deployed: run 'flower deploy <bundle>', or set 'app' in the \
         FlowerCluster",
        )
        .retryable()
}

/// The error for a failed read of the state. Unless the file is damaged, the node stops.
pub fn unreadable(tasks: &Tasks, error: &ViewError) -> Box<Problem> {
    let Err(fatal) = tasks.tolerate(error) else {
        return damaged(tasks, error);
    };
    tasks.fail(fatal);
    let detail = "this node cannot read its state and is stopping; use another node";
    Box::new(errors::INTERNAL.problem(detail))
}
