//! The Raft log and state machine, and their maintenance.

mod backlog;
pub(crate) mod log;
pub mod recent;
pub mod space;
pub(crate) mod state;
pub(crate) mod votes;
