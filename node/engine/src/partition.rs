//! Partitions: isolated databases that share a group's tables, log and revision counter.
//!
//! The rest of the engine knows only the default partition, `_`. [`Partition::view`] presents any
//! partition as if it were `_`, and [`Partition::patch`] and [`Partition::reads`] translate the
//! results back into stored keys.

pub mod canary;
pub mod catalog;
pub mod catch_up;
mod command;
pub mod flag;
mod keys;
mod lifecycle;
mod names;
pub mod quota;
mod records;
pub mod removal;
pub mod restore;
pub mod restored;
mod rollout;
mod successor;
#[cfg(test)]
mod tests;
mod view;

pub use crate::data::partition::Partition;
pub use command::{Change, Command, Floor, execute};
pub use keys::{metadata_owner, owner_of};
pub use records::{Cursor, Records};
pub use rollout::{bundles_in_use, is_outdated, shared_bundles};
pub use successor::Successor;

pub use crate::deploy::walk::rows_from;
pub use names::{Deletion, Provision, is_declared, predecessor_ms};
pub use rollout::is_bundle_in_use;
