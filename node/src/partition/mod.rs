//! The read and write paths of a partition.

pub mod read;
pub mod write;
