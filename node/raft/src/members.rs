//! Member identity and membership changes.

mod features;
pub(crate) mod membership;
pub(crate) mod plan;
pub(crate) mod rejoined;
