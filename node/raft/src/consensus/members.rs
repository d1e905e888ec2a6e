//! Member identity and membership changes.

pub(super) mod copy;
mod features;
pub(super) mod identity;
pub(super) mod membership;
pub(super) mod plan;
