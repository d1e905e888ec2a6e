//! Snapshot transfers.

pub(super) mod catch_up;
pub(super) mod receive;
pub(super) mod transfer;
