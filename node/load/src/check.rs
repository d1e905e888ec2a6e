//! Consistency checkers for a client history, one property per file. Each takes the responses that
//! clients received and describes the first violation.

pub mod age;
pub mod linear;
pub mod lists;
pub mod once;
mod order;
pub mod receipts;
pub mod registers;
pub mod revisions;
pub mod session;
pub mod snapshots;

use std::collections::BTreeSet;

use crate::history::Op;

/// The inputs for checking a finished history.
pub struct FinishedHistory<'a> {
    /// All calls.
    pub ops: &'a [Op],
    /// Serials of all traces in the final state, in order.
    pub traces: &'a [u64],
    /// Initial balance of each account.
    pub each: i64,
}

/// The first violation in the history.
pub fn find_violation(history: &FinishedHistory<'_>) -> Option<String> {
    once::find_violation(history.ops, history.traces)
        .or_else(|| receipts::find_violation(history.ops))
        .or_else(|| registers::find_violation(history.ops))
        .or_else(|| linear::find_violation(history.ops))
        .or_else(|| lists::find_violation(history.ops))
        .or_else(|| revisions::find_violation(history.ops))
        .or_else(|| session::find_violation(history.ops))
        .or_else(|| age::find_violation(history.ops))
        .or_else(|| snapshots::find_violation(history.ops, history.each))
}

/// Abbreviates a set of serials for a message.
fn few(serials: &BTreeSet<u64>) -> String {
    let shown: Vec<String> = serials.iter().take(8).map(ToString::to_string).collect();
    let more = serials.len().saturating_sub(shown.len());
    match more {
        0 => shown.join(", "),
        _ => format!("{} and {more} more", shown.join(", ")),
    }
}
