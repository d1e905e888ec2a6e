//! The built-in mutation that cancels a call whose outcome is unknown.
//!
//! It runs under the key and the fingerprint of that call. It thus replays the call's receipt if
//! there is one, and otherwise stores a receipt that rejects any attempt that is still in transit.

use flower_api::errors;
use flower_engine::CallError;
use serde::Deserialize;
use serde_json::value::RawValue;

/// The mutation's name.
pub const NAME: &str = "__receipts.cancel";
/// The error code in the receipt.
pub const CANCELLED: &str = errors::CANCELLED.code;

/// The arguments: the call to cancel.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    /// The mutation that was called.
    pub name: String,
    /// The arguments that it was called with.
    pub args: Box<RawValue>,
}

/// The name of the mutation that these arguments cancel.
pub(super) fn target(args: &str) -> String {
    serde_json::from_str::<Target>(args).map_or_else(|_| NAME.to_owned(), |target| target.name)
}

pub(super) fn outcome() -> CallError {
    let detail = "the call with this key was cancelled before it ran; repeat it with a new key";
    CallError::Fault(errors::CANCELLED.problem(detail))
}
