//! Manual recovery from quorum loss.

pub(super) mod asking;
pub(super) mod recover;
pub(super) mod revive;
