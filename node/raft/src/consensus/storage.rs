//! The Raft log and state machine, and their maintenance.

mod backlog;
mod checkpoints;
pub(super) mod log;
mod measure;
pub mod recent;
pub(crate) mod retained;
pub(super) mod scrub;
pub mod space;
pub(super) mod state;
pub mod unarchived;
pub(super) mod upkeep;
pub(super) mod volume;
