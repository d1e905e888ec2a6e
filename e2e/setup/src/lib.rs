//! Installs the programs and packages that the tests need.

pub mod cargo;
pub mod debian;
pub mod folders;
pub mod programs;
pub mod step;
