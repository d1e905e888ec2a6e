//! Errors that several layers report about a request.

use flower_api::{internal::errors, wire::Problem};

pub fn malformed(detail: impl Into<String>) -> Box<Problem> {
    Box::new(errors::MALFORMED.problem(detail))
}

/// The error for a call that has read a damaged part of the state file.
pub fn damaged(error: &flower_engine::ViewError) -> Box<Problem> {
    let detail = format!(
        "{}. Use another node, or restore a backup if this is the only one",
        error.0
    );
    Box::new(errors::STORAGE_DAMAGED.problem(detail))
}
