//! Member identity and membership changes.

pub(super) mod copy;
pub(super) mod identity;
pub(super) mod membership;
pub(super) mod plan;
