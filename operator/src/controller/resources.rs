//! One controller for each of the four resources.

pub mod backups;
pub(super) mod clusters;
pub mod partitions;
mod restores;

/// Maximum number of objects reconciled concurrently.
const CONCURRENCY: u16 = 8;
