//! Manual recovery from quorum loss.

pub(super) mod inquiry;
pub(super) mod recover;
pub(super) mod revive;
