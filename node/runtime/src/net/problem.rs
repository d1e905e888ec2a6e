//! Errors that several layers report about a request.

use flower_api::{errors, wire::Problem};

use crate::env::Tasks;

/// The error for a request that cannot be understood.
pub fn malformed(detail: impl Into<String>) -> Box<Problem> {
    Box::new(errors::MALFORMED.problem(detail))
}

/// The error for a body over its limit.
pub fn too_large(what: &str, limit: u64, setting: &str) -> Box<Problem> {
    let detail = format!("{what} must not exceed {limit} bytes");
    Box::new(errors::TOO_LARGE.problem(detail).setting(setting))
}

/// The error for a call that has read a damaged part of the state file. It is retryable until
/// the node knows that no other member can serve in its place.
pub fn damaged(tasks: &Tasks, error: &flower_engine::ViewError) -> Box<Problem> {
    let detail = format!(
        "{}. Use another node, or restore a backup if this is the only one",
        error.0
    );
    let problem = errors::STORAGE_DAMAGED.problem(detail);
    Box::new(match tasks.is_last_resort() {
        true => problem,
        false => problem.retryable(),
    })
}
