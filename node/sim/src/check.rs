//! Invariant checkers for the nodes, one property per file. Each takes observations and describes
//! the first violation. `Observer` samples the nodes during a run, and `flower_load::check` checks
//! the client histories.

pub mod bounds;
pub(crate) mod callers;
pub mod derived;
pub(crate) mod indexes;
pub mod jobs;
pub mod leaders;
pub mod members;
pub mod observer;
pub mod quorum;
pub(crate) mod restores;
pub(crate) mod rows;
pub mod states;
pub(crate) mod timestamps;
