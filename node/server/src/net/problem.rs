//! Errors that several layers report about a request.

use flower_api::wire::{Problem, code};

pub(crate) fn malformed(detail: impl Into<String>) -> Box<Problem> {
    let title = "Malformed request";
    Box::new(Problem::new(400, code::MALFORMED, title, detail))
}
