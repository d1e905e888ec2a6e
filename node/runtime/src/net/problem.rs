//! Errors that several layers report about a request.

use flower_api::wire::{Problem, code};

pub fn malformed(detail: impl Into<String>) -> Box<Problem> {
    let title = "Malformed request";
    Box::new(Problem::new(400, code::MALFORMED, title, detail))
}

/// The error for a call that has read a damaged part of the state file.
pub fn damaged(error: &flower_engine::ViewError) -> Box<Problem> {
    let detail = format!(
        "{}. Use another node, or restore a backup if this is the only one",
        error.0
    );
    Box::new(Problem::new(
        500,
        code::STORAGE_DAMAGED,
        "Storage damaged",
        detail,
    ))
}
