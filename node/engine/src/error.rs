//! Errors of calls and of reading the state.

use flower_api::wire::Problem;

/// Why a call has no result. Nothing was written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CallError {
    /// The call was rejected: `invalid-args`, `unknown-function`, `budget`, `too-large`, `timeout`
    /// (the deadline passed; nothing was applied), or `internal` (the function threw).
    #[error("{0}")]
    Refused(Problem),
    /// The function threw a declared fault: code `fault:<name>`. With an idempotency key it
    /// becomes a receipt.
    #[error("{0}")]
    Fault(Problem),
    /// The state cannot be read.
    #[error(transparent)]
    Storage(#[from] ViewError),
}

/// The state could not be read because of a disk failure or corruption. It is never the caller's
/// fault, and it stops the node.
#[derive(Debug, Clone, thiserror::Error)]
#[error("could not read the database state: {0}")]
pub struct ViewError(pub String);

/// Why a value cannot be stored. The text is for the application's author.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Misfit {
    /// It exceeds a fixed limit, which the caller's data can cause.
    #[error("{0}")]
    TooLarge(String),
    /// It has the wrong form.
    #[error("{0}")]
    Invalid(String),
}

impl From<Misfit> for String {
    fn from(misfit: Misfit) -> Self {
        misfit.to_string()
    }
}
