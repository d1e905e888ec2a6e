//! Checks the host, and puts the programs that the tests need into a cache.

pub mod cargo;
pub mod debian;
pub mod folders;
pub mod host;
pub mod programs;
pub mod state;
pub mod step;
