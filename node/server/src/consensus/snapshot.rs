//! Snapshot transfers.

pub(super) mod catch_up;
pub(super) mod receive;
pub(crate) mod restore;
pub(super) mod transfer;
