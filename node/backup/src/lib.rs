//! Backups of a group: archiving, retention, copies, drills, restores and standbys.
//!
//! It uses `flower-group` and the crates below that. [`objects`] is the client of object stores,
//! which the file store shares.
//!
//! ```text
//! leader:   log ──► segments ──┐                ┌──► retention, kept backups, copies
//!                              ├──► the archive ┤
//!           state ──► snapshot ┘                └──► plan ──► restore, drill
//! standby:  the archive ──► reader ──► decide ──► its own log
//! ```
//!
//! All progress is recorded in the archive, so a new leader continues where the last one stopped.

#[macro_use]
extern crate flower_runtime;

pub mod archive;
pub mod backups;
pub mod copy;
pub mod kept;
mod leader;
pub mod objects;
pub mod restore;
pub mod standby;
#[cfg(test)]
mod tests;

pub use archive::encryption::read_keys;
pub use archive::job::Tracker;
pub use backups::Backups;
pub use backups::files::{FileArchive, FileListing, FileSource};
pub use backups::partition::Archived;
pub use backups::restore::Mode;
pub use kept::files::KeptFiles;
pub use restore::rejoin_timeline;
