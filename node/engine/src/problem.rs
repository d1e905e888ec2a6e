//! Constructors for the errors that evaluations return to clients.

use flower_api::{
    errors,
    wire::{Problem, code},
};

use crate::{error::CallError, limits::Limits};

const DERIVED_LIMIT: &str = "A derived value exceeded a limit";
const VALUE_LIMIT: &str = "A value is too large";

/// A budget is exhausted. The error names it, its limit and the setting that raises it.
pub(crate) fn budget(limits: &Limits, what: &str, limit: u64, setting: &'static str) -> CallError {
    let who = match limits.call_gas {
        None => "call",
        Some(_) => "backfill",
    };
    let title = format!("The {who} exceeded a limit");
    let detail = format!("the {who} exceeded its budget for {what} (limit {limit})");
    CallError::Refused(
        errors::BUDGET
            .titled(&title)
            .problem(detail)
            .setting(setting),
    )
}

/// Adds the cell being evaluated to a budget error. The caller may have written a single row and
/// not know which values are derived from it.
pub(crate) fn while_evaluating(error: CallError, cell: &str) -> CallError {
    match error {
        CallError::Refused(mut problem) if problem.code == code::BUDGET => {
            problem.detail += &format!(" while evaluating {cell}");
            CallError::Refused(problem)
        }
        error => error,
    }
}

/// A derived value exceeded a limit, which failed the call that read it.
pub(crate) fn derived_limit(message: &str, setting: &str) -> CallError {
    CallError::Refused(
        errors::BUDGET
            .titled(DERIVED_LIMIT)
            .problem(message)
            .setting(setting),
    )
}

/// Whether its detail is the message of an exception, which the application may have written.
pub(crate) fn quotes_exception(problem: &Problem) -> bool {
    match &*problem.code {
        code::DERIVED_REJECTED
        | code::UNIQUE_VIOLATION
        | code::ROW_REFERENCED
        | code::MISSING_ROW => true,
        code::BUDGET => problem.title == DERIVED_LIMIT,
        code::TOO_LARGE => problem.title == VALUE_LIMIT,
        _ => false,
    }
}

/// A value exceeds its size limit.
pub(crate) fn too_large(what: &str, bytes: u64, limit: u64, setting: &str) -> CallError {
    let detail = format!("{what} has {bytes} bytes; the limit is {limit}");
    CallError::Refused(errors::TOO_LARGE.problem(detail).setting(setting))
}

/// A value exceeds a fixed limit, and the handler did not catch the error.
pub(crate) fn value_too_large(detail: String) -> CallError {
    CallError::Refused(errors::TOO_LARGE.titled(VALUE_LIMIT).problem(detail))
}

/// The node has denied memory to a mutation's writes.
pub(crate) fn no_write_memory() -> CallError {
    let detail = "this node has no memory for another large write; retry shortly";
    CallError::Refused(errors::OVERLOADED.problem(detail).retryable())
}

/// A fault is too large for its receipt. No setting raises this limit.
pub(crate) fn fault_too_large(what: &str, bytes: u64, limit: u64) -> CallError {
    let detail = format!(
        "{what} has {bytes} bytes of JSON; the limit is {limit}, because a fault is kept in a receipt"
    );
    CallError::Refused(errors::TOO_LARGE.problem(detail))
}

/// The arguments do not match the function's declaration.
pub(crate) fn invalid_args(detail: impl Into<String>) -> Problem {
    errors::INVALID_ARGS
        .titled("Invalid arguments")
        .problem(detail)
}

/// The application failed.
pub(crate) fn internal(detail: impl Into<String>) -> Problem {
    errors::INTERNAL
        .titled("The function failed")
        .problem(detail)
}

/// A write violated a unique index, and the handler did not catch the error.
pub(crate) fn unique_violation(detail: String) -> CallError {
    CallError::Refused(errors::UNIQUE_VIOLATION.problem(detail))
}

/// A row with `onDelete: "restrict"` prevented a deletion, and the handler did not catch the error.
pub(crate) fn row_referenced(detail: String) -> CallError {
    CallError::Refused(errors::ROW_REFERENCED.problem(detail))
}

/// A write named a row that does not exist, and the handler did not catch the error.
pub(crate) fn missing_row(detail: String) -> CallError {
    CallError::Refused(errors::MISSING_ROW.problem(detail))
}

/// A derived value that rejects mutations has an error. `fault` is its code and data, if it is one.
pub(crate) fn derived_rejected(detail: String, fault: Option<serde_json::Value>) -> CallError {
    let mut problem = errors::DERIVED_REJECTED.problem(detail);
    problem.data = fault;
    CallError::Refused(problem)
}

/// A derived value failed during a backfill.
pub(crate) fn derived_failed(detail: impl Into<String>) -> CallError {
    CallError::Refused(
        errors::DERIVED_REJECTED
            .titled("A derived value failed on existing rows")
            .problem(detail),
    )
}

/// A backfill cannot keep up with concurrent mutations. `why` describes the pending cells.
pub(crate) fn too_many_wait(most: usize, why: &str) -> CallError {
    let detail = format!("more than {most} cells of the new derived values {why}");
    CallError::Refused(
        errors::DERIVED_REJECTED
            .titled("The backfill cannot keep up")
            .problem(detail),
    )
}

/// A derived value would depend on itself.
pub(crate) fn derived_cycle(path: &str) -> CallError {
    let detail = format!("derived values form a cycle: {path}");
    CallError::Refused(errors::DERIVED_CYCLE.problem(detail))
}

/// A dependency chain of derived values is too long.
pub(crate) fn derived_depth(most: usize, path: &str) -> CallError {
    let detail = format!("the dependency chain has more than {most} derived values: {path}");
    CallError::Refused(errors::DERIVED_DEPTH.problem(detail))
}

/// Shortens a message to at most `bytes`, and marks it if that removes anything.
pub(crate) fn truncate(text: &mut String, bytes: usize) {
    const MARKER: &str = "… (truncated)";
    if text.len() > bytes {
        text.truncate(text.floor_char_boundary(bytes - MARKER.len()));
        text.push_str(MARKER);
    }
}
