//! Items that only Flower's own crates use. They may change in any release.

pub mod expiry;
pub mod files;
pub mod periods;
