//! State shared by queries and watches.

pub mod cache;
mod dependencies;
mod doorkeeper;
pub mod evaluation;
pub mod hub;
mod index;
pub mod key;
pub(crate) mod read_sets;
pub mod registry;
